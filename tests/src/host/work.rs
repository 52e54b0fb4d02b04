//! Executes the primary's requests in a group that logs results, and returns the results late.

use super::{Host, Watch};
use crate::{checkers::Violation, prng::mix};
use vsr_core::{Effect, Now, Work};

/// When a host returns the results of a work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Pace {
    /// In the turn that took the work.
    #[default]
    AtOnce,
    /// After a number of turns that follows from the work's count. Now and then the work is given up instead.
    Late,
    /// When the pace is changed.
    Manual,
}

#[derive(Debug, Default)]
pub(crate) struct Works {
    pub(crate) pace: Pace,
    /// The finished work, and how many more turns it takes.
    out: Option<(Work, u64)>,
    count: u64,
}

/// A slow work takes this many turns, which is usually longer than a timeout.
const SLOW_TURNS: u64 = 24;

impl Works {
    pub(super) fn clear(&mut self) {
        self.out = None;
    }

    /// Whether the results arrive with one of the next turns. A slow work waits for turns that have other
    /// reasons.
    pub(crate) fn are_near(&self) -> bool {
        self.pace == Pace::Late && self.out.as_ref().is_some_and(|(_, turns)| *turns < 3)
    }
}

impl Host {
    /// Counts a turn towards the work that is out, and returns its results if they are due.
    pub(super) fn return_work(&mut self, watch: &mut Watch<'_>) {
        let (Some(core), Works { pace, out, count }) = (&mut self.core, &mut self.works) else {
            return;
        };
        let Some((_, turns)) = out.as_mut().filter(|_| *pace != Pace::Manual) else { return };
        *turns = turns.saturating_sub(1);
        watch.trace.fold(*turns);
        match out.take_if(|(_, turns)| *turns == 0) {
            Some(_) if *pace == Pace::Late && mix(!*count).is_multiple_of(40) => {
                core.start_work_over()
            }
            Some((work, _)) => core.executed(work),
            None => {}
        }
    }

    /// Executes the next work. Returns whether the turn must continue.
    pub(super) fn execute(
        &mut self,
        now: Now,
        effects: &mut Vec<Effect>,
        watch: &mut Watch<'_>,
    ) -> Result<bool, Violation> {
        let Some(core) = &mut self.core else { return Ok(false) };
        if self.machine.has_ignored_result() {
            core.start_work_over();
        }
        let Some(mut work) =
            self.works.out.is_none().then(|| core.take_work(now, effects)).flatten()
        else {
            return Ok(!effects.is_empty());
        };
        self.works.count += 1;
        let draw = mix(self.works.count);
        watch.trace.fold(draw);
        let is_late = self.works.pace == Pace::Late;
        self.machine
            .execute(&mut work, if is_late && draw.is_multiple_of(4) { 1 } else { usize::MAX })?;
        watch.checkers.on_work(self.index, self.boots, now, &core.status(), work.result_count());
        if self.works.pace == Pace::AtOnce {
            core.executed(work);
            return Ok(true);
        }
        let turns =
            if is_late && (draw >> 8).is_multiple_of(32) { SLOW_TURNS } else { (draw >> 16) % 3 };
        self.works.out = Some((work, if is_late { turns } else { 0 }));
        Ok(!effects.is_empty())
    }
}
