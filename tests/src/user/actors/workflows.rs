//! Runs the real code of workflows as the effects of their actors, with made-up results of steps.

use super::model::require;
use crate::{checkers::Violation, prng::Prng};
use std::collections::BTreeMap;
use vsr_actor::actors::{
    Encoded, GaveUp, PendingEffect,
    inject::{TURN, View, WorkflowCode},
};

/// Receives the key of the workflow.
pub(super) type StepOutput = dyn Fn(&mut Prng, &str) -> Result<Encoded, String>;

#[derive(Default)]
pub(super) struct Workflows {
    /// By the name of the workflow, and by whether it is that of the former binary.
    pub(super) code: BTreeMap<(&'static str, bool), WorkflowCode>,
    pub(super) steps: BTreeMap<(&'static str, &'static str), Box<StepOutput>>,
}

impl Workflows {
    /// Returns the names of the actor type and of the effect, for turns and steps.
    pub(super) fn kinds(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let turns =
            self.code.keys().filter(|(_, is_former)| !is_former).map(|(name, _)| (*name, TURN));
        turns.chain(self.steps.keys().copied())
    }

    /// Returns the code for an effect, if that is one of a workflow.
    pub(super) fn code_of(&self, effect: &PendingEffect, is_former: bool) -> Option<&WorkflowCode> {
        let chosen = self.code.iter().filter(|((name, _), _)| *name == effect.actor.type_name());
        chosen
            .filter(|((_, of_former), _)| is_former || !of_former)
            .map(|(_, code)| code)
            .next_back()
    }

    /// Returns the message for the actor. An attempt that succeeds passes the seed of the run.
    pub(super) fn outcome(
        &self,
        code: &WorkflowCode,
        (view, effect): (View<'_>, &PendingEffect),
        result: Result<u64, GaveUp>,
    ) -> Result<Option<Encoded>, Violation> {
        let (actor, name) = (&effect.actor, effect.name());
        let seed = match result {
            Ok(seed) => seed,
            Err(gave_up) => return Ok(Some(WorkflowCode::give_up(effect, gave_up))),
        };
        let (message, stuck) = code.run(view, effect, |key| {
            let output = self.steps.iter().find(|(names, _)| **names == (actor.type_name(), name));
            let (_, output) = output.unwrap_or_else(|| {
                panic!("the step {name:?} has no simulated result: add one with `ActorSimulation::step`")
            });
            output(&mut Prng::new(seed ^ vsr_core::checksum(key.as_bytes())), actor.key())
        });
        require!(stuck.is_none(), "workflow", "{actor} is stuck: {}", stuck.unwrap_or_default());
        Ok(message)
    }
}
