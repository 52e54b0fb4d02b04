//! The turns and steps of workflows, for the simulator. Each replays its whole journal.
#![allow(missing_debug_implementations, missing_docs, reason = "these items are hidden")]

use super::{
    Workflow, WorkflowContext, WorkflowError, WorkflowMessage,
    journal::Attempts,
    messages::{Control, Step, Turn, Untyped, encoded},
    replay::{Code, Replay},
    reports::given_up,
    stored::Stored,
};
use crate::actors::{
    inject::{Input, View},
    model::{ActorId, Encoded, GaveUp, workflow::WorkflowStatus},
    state::effects::PendingEffect,
};

pub const TURN: &str = crate::actors::model::workflow::TURN;

thread_local! {
    pub(super) static EVICTS: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Makes the runners on this thread drop a workflow's future before each use, as a full cache does.
pub fn evict_workflows(evicts: bool) {
    EVICTS.set(evicts);
}

/// The function of one type of workflow, and the version of its binary.
pub struct WorkflowCode {
    code: Code,
    deployed: u32,
}

impl WorkflowCode {
    pub fn new<W: Workflow, F>(
        code: impl Fn(W, WorkflowContext<W>) -> F + Send + Sync + 'static,
        deployed: u32,
    ) -> Self
    where
        F: Future<Output = Result<W::Output, WorkflowError>> + Send + 'static,
    {
        Self { code: Code::new(code), deployed }
    }

    /// Returns the message for a turn, or for a step with this output. The second value says why the code is stuck.
    pub fn run(
        &self,
        view: View<'_>,
        effect: &PendingEffect,
        output: impl FnOnce(&str) -> Result<Encoded, String>,
    ) -> (Option<Encoded>, Option<String>) {
        let stored = stored(view, &effect.actor).filter(|stored| stored.progress.is_unfinished());
        let Some(stored) = stored else { return (None, None) };

        let replay = Replay::of(&self.code, self.deployed, &effect.actor, &stored);
        let stuck = replay.as_ref().err().cloned();
        let control = match (effect.effect.decode::<Turn>(), effect.effect.decode::<Step>(), replay)
        {
            (Ok(turn), _, replay) => turn.decided(replay.map(|replay| replay.decision(&turn))),
            (_, Ok(step), Err(reason)) => Control::StepStuck(step.operation, reason),
            (_, Ok(step), Ok(_)) => {
                let gave_up = |reason| WorkflowError::GaveUp { step: effect.name().into(), reason };
                step.done(output(&step.key).map_err(gave_up), Attempts::default())
            }
            _ => unreachable!("a workflow has only turns and steps"),
        };
        (Some(control.into_message()), stuck)
    }

    pub fn give_up(effect: &PendingEffect, gave_up: GaveUp) -> Encoded {
        given_up(effect, gave_up).expect("it is an effect of a workflow").into_message()
    }
}

fn stored(View(state): View<'_>, actor: &ActorId) -> Option<Stored> {
    Stored::in_record(&state.record(actor).expect()?).ok()
}

impl View<'_> {
    /// Returns all workflows with their statuses.
    pub fn workflows(self) -> Vec<(ActorId, WorkflowStatus)> {
        let View(state) = self;
        let mut workflows = Vec::new();
        for type_name in state.head.workflows.keys() {
            for key in state.actor_keys(type_name.clone(), None, usize::MAX).expect() {
                let actor = ActorId { key, type_name: type_name.clone() };
                if let Some(stored) = stored(self, &actor)
                    && let Some(status) = stored.progress.status()
                {
                    workflows.push((actor, status));
                }
            }
        }
        workflows
    }
}

impl Input {
    /// Returns an operator's cancellation of a workflow, or else a retry.
    pub fn for_workflow(to: ActorId, cancels: bool) -> Self {
        let message: WorkflowMessage<Untyped> =
            if cancels { WorkflowMessage::Cancel } else { WorkflowMessage::Retry };
        Self::Call { to, message: encoded(&message), idempotency: None }
    }
}
