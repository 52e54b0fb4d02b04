//! The effects and steps that may have reached their receivers after a cut.

use super::{Follower, Step};
use crate::{
    Commit,
    actors::{
        model::{ActorId, Encoded},
        state::{ResidentState, effects::PendingEffect},
        workflow_data::control,
    },
    archive::{Base, Cut, Scanner},
};
use std::{fmt, io::Read, mem};

/// An effect or a step that was pending at some time after the cut.
#[derive(Debug)]
#[non_exhaustive]
pub struct Departure {
    /// When it was requested, in nanoseconds since the Unix epoch. `None` if format 1 has stored it.
    pub time: Option<u64>,
    /// The actor that has requested it.
    pub actor: ActorId,
    /// The name of the effect or the step.
    pub name: String,
    /// The idempotency key that its receiver sees.
    pub key: String,
    /// The value of an effect. That of a step is in its code.
    pub value: Option<Encoded>,
    /// Whether a group that is restored to the cut has it too.
    pub was_pending: bool,
}

/// Reports the effects that are pending at a cut, and then each later one.
pub struct Departures {
    follower: Follower,
    /// `None` once an operation has followed it.
    cut: Option<Cut>,
    report: Box<dyn FnMut(Departure) + Send>,
}

impl Departures {
    /// Call [`finish`](Self::finish) after the scan.
    pub fn new(cut: Cut, report: impl FnMut(Departure) + Send + 'static) -> Self {
        Self { follower: Follower::default(), cut: Some(cut), report: Box::new(report) }
    }

    /// Reports those that are pending at the cut, unless that was done.
    pub fn finish(&mut self) {
        if self.cut.take().is_some() {
            let head = &self.follower.head;
            let pending = head.effects.iter().filter_map(|effect| departure(head, effect, true));
            pending.for_each(&mut self.report);
        }
    }
}

impl Scanner for Departures {
    fn base(&mut self, _: &Base, state: &mut dyn Read) -> Result<(), String> {
        self.follower.begin(state, None).map(drop)
    }

    fn result(&mut self, commit: &Commit, operation: &[u8]) -> Result<(), String> {
        if self.cut.is_some_and(|cut| !cut.includes(commit.op.0, commit.timestamp)) {
            self.finish();
        }

        let mut requested = Vec::new();
        let mut follows_effect = false;
        self.follower.follow(commit, operation, &mut |head, _, step| {
            if mem::replace(&mut follows_effect, matches!(step, Step::Effect(..))) {
                requested.extend(head.effects.pending.last().map(|(_, effect)| effect.clone()));
            }
            Ok(())
        })?;

        // Only the end of a result shows whether the first actor of a type is a workflow.
        if self.cut.is_none() {
            let head = &self.follower.head;
            let departures = requested.iter().filter_map(|effect| departure(head, effect, false));
            departures.for_each(&mut self.report);
        }
        Ok(())
    }
}

impl fmt::Debug for Departures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Departures").field(&self.cut).finish()
    }
}

fn departure(head: &ResidentState, effect: &PendingEffect, was_pending: bool) -> Option<Departure> {
    if effect.stays_inside() {
        return None;
    }

    let is_of_workflow = head.workflows.contains_key(&effect.actor.type_name);
    let step = is_of_workflow.then(|| effect.effect.decode::<control::Step>().ok()).flatten();
    Some(Departure {
        time: effect.progress.requested_at,
        actor: effect.actor.clone(),
        name: effect.name().into(),
        value: step.is_none().then(|| effect.effect.clone()),
        key: step.map_or_else(|| effect.id.text(), |step| step.key),
        was_pending,
    })
}
