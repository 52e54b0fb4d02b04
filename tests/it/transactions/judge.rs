//! Applies the committed log to a replica of its own, and compares that with the model after each operation.

use crate::{
    books::Books,
    contents::{Contents, letters_of_scripts},
    group::{Options, Types},
    observations,
    payouts::Payout,
    script::{Fault, Outcome},
    stage::Stage,
};
use std::fmt::Debug;
use vsr_actor::{
    Commit, StateMachine,
    actors::{
        Actors, EffectStatus,
        inject::{self, Twin, View},
        workflows::Workflow,
    },
    encoding::results::Applied,
};
use vsr_core::Origin;

#[derive(Debug)]
pub(crate) struct Violation {
    pub(crate) property: &'static str,
    pub(crate) details: String,
}

pub(crate) type Verdict<T = ()> = Result<T, Violation>;

pub(crate) fn violation(property: &'static str, details: impl ToString) -> Violation {
    Violation { property, details: details.to_string() }
}

pub(crate) fn ensure(holds: bool, property: &'static str, subject: impl Debug) -> Verdict {
    if holds { Ok(()) } else { Err(violation(property, format!("{subject:?}"))) }
}

pub(crate) fn same<T: Debug + PartialEq>(property: &'static str, found: T, expected: T) -> Verdict {
    ensure(
        found == expected,
        property,
        format_args!("found\n{found:?}\nbut the model has\n{expected:?}"),
    )
}

/// Judges the whole log, and all that clients have observed since the last call.
pub(crate) fn judge(stage: &Stage, options: &Options) -> Verdict {
    let mut judge = Judge {
        stage,
        seed: options.seed,
        books: Books::new(stage, options.effects_max),
        replica: options.initial_state(),
        twin: None,
    };

    let log = stage.notes().log.clone();
    let mut version = 0;
    for entry in log.values() {
        version = entry.decides().map_or(version, |membership| membership.version);
        for index in 0..entry.len() {
            if matches!(entry.origin(index), Origin::Request { .. } | Origin::Tick) {
                let mut commit = Commit::of(entry, index);
                commit.version = version;
                judge
                    .follow(&commit, &entry.operation(index))
                    .map_err(|found| judge.explain(found, &commit))?;
            }
        }
    }

    if version > 0 {
        stage.count("new version active");
    }

    let observed = std::mem::take(&mut stage.notes().observations);
    observed.iter().try_for_each(|observation| observations::check(observation, &judge.books))
}

type Replica = Actors<Types, 1>;

struct Judge<'a> {
    stage: &'a Stage,
    seed: u64,
    books: Books<'a>,
    replica: Replica,
    /// Takes checkpoints and backups and crashes between any two operations, and must always equal `replica`.
    twin: Option<Twin<Types, 1>>,
}

impl Judge<'_> {
    fn follow(&mut self, commit: &Commit, operation: &[u8]) -> Verdict {
        let decided = inject::decisions(&self.replica, commit, operation);
        let hooks = Replica::RESULT_HOOKS.expect("actors log results");
        let applied = (hooks.apply)(&mut self.replica, commit, operation)
            .map_err(|error| violation("log", error))?;
        let is_part = matches!(applied, Applied::Part);

        if let (Applied::Result(reply), Some((commit, decisions))) = (applied, decided) {
            let reply = inject::result_of(reply).map_err(Fault::from);
            let outcome = || -> Outcome { reply.clone().map(|bytes| inject::decoded(&bytes)) };

            // The command that sets an effect aside, or retries it, precedes all handlers of its result.
            self.count_failed_effects();
            self.books.follow(&commit, decisions, &outcome)?;
        }

        Contents::of_replica(&self.replica).check(self.books.contents_at(commit.op.0))?;
        inject::check_indexes(&self.replica, false).map_err(|error| violation("index", error))?;
        for (letter, (_, text)) in
            letters_of_scripts(View::of(&self.replica)).zip(&self.books.dead_letters)
        {
            ensure(
                letter.reason.contains(text),
                "reason of a dead letter",
                (&letter.reason, text),
            )?;
        }
        self.follow_on_disk(commit, operation, is_part)
    }

    fn count_failed_effects(&mut self) {
        let effects = View::of(&self.replica).effects();
        let turns = effects.filter(|effect| effect.actor.type_name() == Payout::NAME);
        let failed_turns =
            turns.filter(|turn| matches!(turn.status, EffectStatus::Failed(_))).count();

        self.books.failed_turns = failed_turns;
        self.books.failed_effects = self.replica.stats().failed_effects as usize - failed_turns;
    }

    fn follow_on_disk(&mut self, commit: &Commit, operation: &[u8], is_part: bool) -> Verdict {
        let failed = |error| violation("checkpoint", error);
        let Some(twin) = &mut self.twin else {
            self.twin = Some(Twin::of(&self.replica, self.seed << 32).map_err(failed)?);
            return Ok(());
        };

        let step = twin.apply(commit, operation, &self.replica).map_err(failed)?;
        if let Some(step) = step.filter(|_| is_part) {
            self.stage.count(format!("between parts: {step}"));
        }
        Ok(())
    }

    fn explain(&self, mut found: Violation, commit: &Commit) -> Violation {
        found.details += &format!("\nat op {}, after", commit.op.0);
        for message in &self.books.latest {
            found.details += &format!("\n{message:?}\n{}", self.stage.describe(message.script, 1));
        }
        found
    }
}
