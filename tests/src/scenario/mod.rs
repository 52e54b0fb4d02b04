//! Scenarios: scripted tests in which only the listed events happen.
//!
//! A line that starts with `#` is a comment, and any other unindented line is a [command](self#commands).
//! Indented lines are the transcript of the preceding command, which `UPDATE_EXPECT=1` regenerates. `expect`
//! commands are assertions, and are never regenerated.
//!
//! # Commands
//! - `cluster 3 [unformed] [view-durable] [limit=value]…` creates the replicas R0, R1, …, by default as a
//!   formed and idle group. View-durable replicas lose their log in every crash. `clients c1 c2` registers
//!   clients.
//! - `request R0 c1 put x 1` sends a request. `retry R1 c1` resends all unanswered requests, and
//!   `resend R1 c1 2` resends request 2 even if it was answered.
//! - `read R1 c1 x`, `read R1 c1 x after 3` and `stale R1 c1 x` are reads that bypass the log. Reads are
//!   numbered per client.
//! - `deliver R0->R1 Prepare op2` delivers the oldest matching message. `*` is a wildcard, and a leading
//!   `all` selects every match. With the same selector, `duplicate` delivers a copy, `drop` loses the
//!   message, and `misroute … to R2` delivers it to the wrong replica. `forge … with view=7` delivers a copy
//!   with a changed field (cluster, group, epoch, incarnation, view, from, hash or pace). `hold` withholds
//!   current and future matches until `release`.
//! - `collide R0 c1 1 put x 9` makes a client reuse a request number for a different operation.
//! - `storage R1 manual` makes writes wait for `persist R1`, until `storage R1 automatic`.
//!   `storage R1 at-once` declares in advance that writes complete immediately. `late R1` delivers the
//!   completion of the last write from before a crash.
//! - `configure R1 window=7` and `program R1 2` (a binary that supports version 2 of the state machine) take
//!   effect at the next start. `clock R1 -10s` shifts the wall clock.
//! - `snapshots R1 manual` delays writing snapshots until `snapshots R1 automatic`. `stages R1 manual` delays
//!   storing received snapshot chunks until `stages R1 automatic`. Meanwhile, `staged R1` stores the oldest
//!   chunk, and `staged R1 failed` fails to store it. `damage R0->R1 NewState` changes a byte of the snapshot
//!   chunk in that message.
//! - `timeout R1 R2` advances each replica's clock until it times out on its primary or its backups.
//!   `heartbeat R0` triggers a heartbeat, and `tick R0 300ms` advances one clock.
//! - `crash R0`, `lose R0` (a crash that loses the log), `restart R0`, `wipe R0` and `leave R0` act on one
//!   replica. `bewitch R0` makes its state machine return wrong replies. `partition R0 | R1 R2`, `cut R0->R1`
//!   and `heal` act on links.
//! - `force R0` turns R0's data into a single-replica group at its next start. `force R2 from R0` does so on
//!   R2's disk, in another cluster. `restore R2 from R0` and `seed R2` start a new history in the same
//!   cluster. `alone R0` wipes R0 and makes it its own only peer. After these commands, only `expect` claims
//!   are checked.
//! - `crash R1 torn` truncates the first unflushed write and loses the rest. Instead of `torn`, `mangled`
//!   corrupts the first write but keeps its end mark, `reordered` loses only the first write, and `kept`
//!   keeps all.
//! - `rot R1 frame put x 1`, `zero R1 frame put x 1`, `rot R1 copy 0` (a copy of the record) and
//!   `rot R1 snapshot` cause damage that is detected at the next start. `flush-error R1` fails a flush,
//!   `full R1` fills the disk, and `room R1` frees it.
//! - `settle` delivers messages until only held ones remain. `run 2s` also advances all clocks.
//! - `expect [not] …` asserts one of the [`claims`].
//!
//! With `cluster 3 manual-snapshots pausing-snapshots`, a replica applies nothing while it writes a snapshot.
//!
//! With `cluster 3 records`, `rot R1 snapshot` damages only the state, and R1 starts with its log.
//!
//! With `cluster 3 can_log_results=yes`, the primary executes requests and logs their results, unless its
//! binary has version 1. `work R0 manual` withholds them until `work R0 automatic`, and with `late-work` they
//! arrive some turns later.
//!
//! With `cluster 3 segment_bytes=128`, the smallest window holds two small entries, and timers repeat no data. A
//! replica with `segment_bytes=0` has no flow control. `Mark`, `Segment`, `Receipt` and `Invitation` select its messages.
//!
//! Recorded runs (see [`shrink`](crate::shrink)) use finer-grained commands:
//! - `cluster 3 seed=7 manual-turns manual-storage manual-snapshots manual-stages
//!   lenient` (or `at-once-storage`) sets the replicas' random seed and disables automatic progress. Inputs
//!   wait for `turn R0`, all storages are manual, and received chunks wait for `staged R0`. Snapshots wait
//!   for `snapshot R0 5`, which writes those up to op 5, or `snapshot R0 5 failed`, which simulates a full
//!   disk. With `lenient`, a command that has nothing to act on is ignored.
//! - `deliver R0->R1 Commit #3` delivers the third matching message. `timer R0` fires the replica's timer,
//!   and `fire R0` first advances its clock to the deadline. `pass R0 12ms` advances the clock without firing
//!   a timer.
//! - `write R0` makes the oldest write durable, and `told R0` reports a completed write to the replica.
//!   `crash R0 after 3 effects` crashes it during its next turns or its next start. `crash R0 drawn 7` lets a
//!   seed decide which unflushed writes survive. `rot R0 frame-at 3` damages the frame at that position.
//! - `invoke c1 put x 1` issues a request that is lost in transit. `unheard c1` loses the reply to the
//!   client's registration. `acked c1 4` makes c1 acknowledge all replies below #4 from now on.

pub mod claims;
mod commands;
pub(crate) mod config;
pub mod crashes;
mod disks;
mod precise;
mod reads;
mod replay;
pub(crate) mod select;
pub(crate) mod stage;

#[cfg(test)]
pub(crate) use replay::replay_world;
pub use replay::{Replay, replay};

use crate::{
    checkers::{Coverage, Violation},
    diagram::About,
    disk::Switches,
};
use stage::Stage;
use std::{
    fs,
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
};

/// A failed command of a scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The line number of the command, starting at 1.
    pub line: usize,
    /// The number of commands that ran, including this one.
    pub steps: usize,
    /// The command.
    pub command: String,
    /// The cause of the failure.
    pub what: String,
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "line {}: {}: {}", self.line, self.command, self.what)
    }
}

/// Returns the directory of the project's scenarios.
#[must_use]
pub fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios")
}

/// Returns the sorted names of the scenarios in `directory`.
///
/// # Errors
/// Fails if the directory cannot be read.
pub fn names(directory: &Path) -> std::io::Result<Vec<String>> {
    let mut names = Vec::new();
    for file in fs::read_dir(directory)? {
        let path = file?.path();
        if path.extension().is_some_and(|extension| extension == "txt") {
            names.extend(path.file_stem().and_then(|stem| stem.to_str()).map(String::from));
        }
    }
    names.sort();
    Ok(names)
}

/// Runs a scenario, and returns its text with a regenerated transcript.
///
/// # Errors
/// Returns the first command that fails because of a false claim, a violated property or a panic.
pub fn run(text: &str, switches: impl Into<Switches>) -> Result<String, Failure> {
    play(text, switches.into()).map(|(output, _)| output)
}

/// Runs a scenario, and returns the marks that it hits.
///
/// # Errors
/// As for [`run`].
pub fn coverage(text: &str, switches: impl Into<Switches>) -> Result<Coverage, Failure> {
    play(text, switches.into()).map(|(_, stage)| stage.world.checkers.coverage().clone())
}

/// Runs a scenario, and returns an HTML diagram of the run up to its end or its first failure.
///
/// # Errors
/// Fails if the scenario does not create a group.
pub fn picture(title: &str, text: &str, switches: impl Into<Switches>) -> Result<String, Failure> {
    let mut stage = Stage::new(switches.into());
    stage.is_drawn = true;
    let failure = play_on(&mut stage, text).err();
    // A claim that is untrue is none of the properties, but it is what is wrong here.
    let untrue = failure.as_ref().map(|failure| Violation::new("claim", failure.to_string()));
    let violation = stage.violation.clone().or(untrue);
    let why = text.lines().take_while(|line| line.starts_with('#'));
    let why: Vec<_> = why.map(|line| line.trim_start_matches(['#', ' '])).collect();
    let about = About { title, text: &why.join(" "), violation: violation.as_ref() };
    let nothing = || Failure { line: 1, steps: 0, command: String::new(), what: "no group".into() };
    stage.world.picture(&about).ok_or_else(|| failure.unwrap_or_else(nothing))
}

fn play(text: &str, switches: Switches) -> Result<(String, Stage), Failure> {
    let mut stage = Stage::new(switches);
    play_on(&mut stage, text).map(|output| (output, stage))
}

fn play_on(stage: &mut Stage, text: &str) -> Result<String, Failure> {
    let mut output = String::new();
    let mut steps = 0;
    for (index, line) in text.lines().enumerate() {
        if line.starts_with(' ') {
            continue;
        }
        output += line;
        output.push('\n');
        if line.is_empty() {
            continue;
        }
        if let Some(why) = line.strip_prefix('#') {
            stage.world.remark(why.trim());
            continue;
        }
        steps += 1;
        if let Err(what) = guarded(stage, |stage| commands::execute(stage, line)) {
            let forgiven =
                stage.lenient && stage.violation.is_none() && !line.starts_with("expect");
            if !forgiven {
                return Err(Failure { line: index + 1, steps, command: line.into(), what });
            }
            stage.say(format!("nothing: {what}"));
        }
        for line in stage.take_transcript() {
            output += &format!("  {line}\n");
        }
    }
    Ok(output)
}

/// Does something; a panic is a broken property.
fn guarded(
    stage: &mut Stage,
    act: impl FnOnce(&mut Stage) -> Result<(), String>,
) -> Result<(), String> {
    catch_unwind(AssertUnwindSafe(|| act(stage))).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string));
        let violation = Violation::new("panic", text.unwrap_or_else(|| "not text".into()));
        let text = violation.to_string();
        stage.violation = Some(violation);
        Err(text)
    })
}

/// Runs a scenario file and checks its transcript. If `UPDATE_EXPECT` is set, rewrites the transcript
/// instead.
///
/// # Errors
/// Returns the failure, or the first line at which the transcript differs.
pub fn check(path: &Path) -> Result<(), String> {
    let text = fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?;
    let output = run(&text, Switches::default())
        .map_err(|failure| format!("{}, {failure}", path.display()))?;
    if output == text {
        return Ok(());
    }
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        return fs::write(path, output).map_err(|error| format!("{}: {error}", path.display()));
    }
    let differs = output.lines().zip(text.lines()).position(|(new, old)| new != old);
    let line = differs.unwrap_or_else(|| output.lines().count().min(text.lines().count()));
    let (new, old) =
        (output.lines().nth(line).unwrap_or("(end)"), text.lines().nth(line).unwrap_or("(end)"));
    Err(format!(
        "{}, line {}: the transcript has changed; UPDATE_EXPECT=1 accepts it\n  was {old}\n  is  {new}",
        path.display(),
        line + 1
    ))
}
