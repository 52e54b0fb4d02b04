//! Reduces a failing seed to a short scenario. The run is recorded as scenario commands, which are then
//! deleted for as long as the same property still fails.

mod edits;
mod reduce;
mod script;

use crate::disk::Switches;
use crate::{
    checkers::Violation,
    scenario::{self, replay},
    simulation::{Options, Report, record},
};
use reduce::Search;
use std::fmt::Write as _;

/// A failing seed that was reduced to a scenario.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The violation that the seed produced.
    pub violation: Violation,
    /// The number of inputs that replicas processed before the violation.
    pub steps: u64,
    /// The number of commands in the recording.
    pub recorded: usize,
    /// The commands that remain after shrinking.
    pub lines: Vec<String>,
    /// The number of replays that the search ran.
    pub replays: u64,
    /// The scenario's text: a comment, the commands, and their transcript without the mutation.
    pub text: String,
}

/// The reason why a seed cannot be reduced to a scenario.
#[derive(Clone, Debug)]
pub enum Unshrunk {
    /// The seed does not fail.
    Passes,
    /// The seed violates a liveness property, which no single step causes.
    Liveness(Violation),
    /// The scenario language cannot express the run.
    Inexpressible(Violation, String),
    /// Replaying the recorded commands gives a different result.
    Differs(Violation, Option<Violation>),
}

impl std::fmt::Display for Unshrunk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Passes => write!(f, "the seed does not fail"),
            Self::Liveness(violation) => {
                write!(f, "not shrunk: a lack of progress has no single failing step ({violation})")
            }
            Self::Inexpressible(violation, what) => write!(f, "not shrunk: {what} ({violation})"),
            Self::Differs(violation, None) => {
                write!(f, "not shrunk: the replay does not fail ({violation})")
            }
            Self::Differs(violation, Some(other)) => {
                write!(
                    f,
                    "not shrunk: the replay violates {} instead ({violation})",
                    other.property
                )
            }
        }
    }
}

/// Runs a seed and reduces it to a short scenario that violates the same property. `mutation` is the name of
/// the switch set in `options`, and is used only in the scenario's comment.
///
/// # Errors
/// Returns the reason why no scenario could be made.
pub fn shrink(seed: u64, options: Options, mutation: Option<&str>) -> Result<Shrunk, Unshrunk> {
    let (report, lines) = record(seed, options, script::lines);
    let Report { violation, totals, .. } = report;
    let violation = violation.ok_or(Unshrunk::Passes)?;
    if violation.property == "J14 progress" {
        return Err(Unshrunk::Liveness(violation));
    }
    let lines = lines.map_err(|what| Unshrunk::Inexpressible(violation.clone(), what))?;
    let recorded = lines.len();
    let switches = Switches { core: options.mutations, storage: options.storage };
    let first = replay(&lines, switches);
    if first.violation.as_ref().map(|found| found.property) != Some(violation.property) {
        return Err(Unshrunk::Differs(violation, first.violation));
    }
    let mut search = Search::new(lines, violation.property, switches);
    search.shrink();
    let Search { lines, replays, .. } = search;
    let text = render(&lines, seed, &violation, mutation, totals.steps, recorded);
    Ok(Shrunk { violation, steps: totals.steps, recorded, lines, replays, text })
}

/// Reduces commands that violate `property`, in the same way as [`shrink`].
#[must_use]
pub fn reduce(
    lines: Vec<String>,
    property: &'static str,
    switches: impl Into<Switches>,
) -> Vec<String> {
    let mut search = Search::new(lines, property, switches.into());
    search.shrink();
    search.lines
}

/// The file: why, what, and the transcript of a world in which the rule is kept.
fn render(
    lines: &[String],
    seed: u64,
    violation: &Violation,
    mutation: Option<&str>,
    steps: u64,
    recorded: usize,
) -> String {
    let mut text = format!("# Seed {seed}");
    if let Some(mutation) = mutation {
        let _ = write!(text, " with {mutation}");
    }
    let _ = writeln!(text, " broke \"{}\" after {steps} steps.", violation.property);
    let _ = writeln!(text, "# {recorded} recorded commands were shrunk to {}.\n", lines.len());
    let commands = lines.join("\n") + "\n";
    let strict = text.clone() + &commands;
    // Where the rule is kept some messages do not exist.
    let lenient = text.clone() + &commands.replacen('\n', " lenient\n", 1);
    let passes = [&strict, &lenient]
        .into_iter()
        .find_map(|text| scenario::run(text, Switches::default()).ok());
    passes.unwrap_or(lenient)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{scenario::replay_world, world::World};

    /// A seed can be shrunk only if its recording does the same, whatever it is going to break. What a
    /// recording gets wrong shows as a message, a request or a write that is not there when its line comes.
    #[test]
    fn a_recording_does_what_its_seed_did() {
        let positions = |world: &World| -> Vec<_> {
            world
                .hosts
                .iter()
                .map(|host| host.status().map(|it| (it.view, it.op, it.commit)))
                .collect()
        };
        for (circumstance, seed) in [
            ("two probes with one number are under way", 6),
            ("a log in memory, whose snapshots take time", 19),
            ("programs of two versions", 44),
            ("a client is told of a second session", 46),
            ("the first founder joins again", 48),
            ("the later of two equal pieces is damaged", 63),
            ("a crash during a start", 147),
            ("a clock that began a moment ago", 229),
            ("a group of one that crashes again and again", 912_269_278),
        ] {
            let (_, (lines, recorded)) =
                record(seed, Options::default(), |configs, world, recording| {
                    (
                        script::lines(configs, world, recording).expect("scenarios can say it"),
                        positions(world),
                    )
                });
            let (replay, world) = replay_world(&lines, Switches::default());
            let skipped =
                lines.iter().enumerate().filter(|(at, _)| replay.done.binary_search(at).is_err());
            // The seed may have found nothing to rot either.
            let mut skipped = skipped
                .filter(|(_, line)| !["rot ", "zero "].iter().any(|it| line.starts_with(it)));
            assert_eq!(skipped.next(), None, "{circumstance}");
            assert_eq!(positions(&world), recorded, "{circumstance}");
        }
    }

    /// In the seed it was one of the inputs of a turn, behind the others.
    #[test]
    fn leaving_waits_for_its_turn() {
        let lines = ["cluster 3 manual-turns", "leave R0", "turn R0"];
        let [before, told, after] =
            [1, 2, 3].map(|count| replay_world(&lines[..count], Switches::default()).1.steps);
        assert!(told == before && after > before, "steps: {before}, {told}, {after}");
    }
}
