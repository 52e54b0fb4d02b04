//! The turns and steps of workflows, for the simulator. Each replays its whole journal.
#![allow(missing_debug_implementations, missing_docs, reason = "these items are hidden")]

use super::{
    Workflow, WorkflowContext, WorkflowError, WorkflowMessage,
    messages::Untyped,
    replay::{Code, Replay},
    reports::given_up,
};
use crate::actors::{
    inject::{Input, View},
    model::{ActorId, Encoded, GaveUp, workflow::WorkflowStatus},
    state::effects::PendingEffect,
    workflow_data::{
        control::{Command, Control, Step, Turn, encoded},
        journal::{Attempts, Entry, MILLISECOND, entries, no_value, step_key},
        question::{Choice, OperatorAnswer},
        stored::Stored,
    },
};
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};

pub const TURN: &str = crate::actors::model::workflow::TURN;

thread_local! {
    pub(super) static EVICTS: Cell<bool> = const { Cell::new(false) };
    static JOURNALS: RefCell<Option<Vec<TurnJournal>>> = const { RefCell::new(None) };
}

/// A journal as one turn has seen it.
#[derive(Clone, Serialize, Deserialize)]
pub struct TurnJournal {
    pub workflow: ActorId,
    pub run: u64,
    pub bytes: Vec<u8>,
}

/// Also returns the journals of the turns that this thread takes during `work`.
pub async fn with_turn_journals<T>(work: impl Future<Output = T>) -> (T, Vec<TurnJournal>) {
    JOURNALS.set(Some(Vec::new()));
    let output = work.await;
    (output, JOURNALS.take().unwrap_or_default())
}

pub(super) fn note_turn(workflow: &ActorId, run: u64, replay: &Replay) {
    JOURNALS.with_borrow_mut(|journals| {
        if let Some(journals) = journals {
            journals.push(TurnJournal { workflow: workflow.clone(), run, bytes: replay.journal() });
        }
    });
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
            (Ok(turn), _, replay) => turn.decided(replay.and_then(|replay| {
                replay.decision(&turn).for_format(view.0.head.format.has_sagas())
            })),
            (_, Ok(step), Err(reason)) => Control::StepStuck(step.operation, reason),
            (_, Ok(step), Ok(_)) => {
                let gave_up = |reason| WorkflowError::GaveUp { step: effect.name().into(), reason };
                step.done(output(&step.key).map_err(gave_up), Attempts::default())
            }
            _ => unreachable!("a workflow has only turns and steps"),
        };
        (Some(control.into_message()), stuck)
    }

    /// Describes what the code does next, or returns `None` if its function has not failed.
    pub fn next_undo(&self, journal: &TurnJournal) -> Result<Option<Vec<String>>, String> {
        let mut replay = Replay::new(&self.code, self.deployed, &journal.workflow, journal.run);
        replay.feed(&journal.bytes)?;

        let decision = replay.decision(&Turn {
            run: journal.run,
            turn: 0,
            from: 0,
            entries: no_value(),
            batch: u64::MAX,
            places: u64::MAX,
            bytes_max: u64::MAX,
            is_format_2: true,
            lacks_room: false,
            check: None,
            seen: 0,
        });
        let ends_with_error = matches!(decision.starts.last(), Some((_, Command::End(Err(_)))));
        if decision.cause.is_none() && !ends_with_error {
            return Ok(None);
        }

        let seed = match entries(&journal.bytes).next() {
            Some(Ok((_, Entry::Seed(seed)))) => seed,
            _ => journal.run,
        };
        let mut lines: Vec<_> = decision.stops.iter().map(|id| format!("stop {id}")).collect();
        for (label, command) in &decision.starts {
            lines.push(format!("{} {label}, {}", label.id, describe(command, &label.name, seed)));
        }
        if let Some(Ok(state)) = &decision.state {
            lines.push(format!("state {}", readable(&state.value)));
        }
        Ok(Some(lines))
    }

    pub fn give_up(effect: &PendingEffect, gave_up: GaveUp) -> Encoded {
        given_up(effect, gave_up).expect("it is an effect of a workflow").into_message()
    }
}

fn describe(command: &Command, name: &str, seed: u64) -> String {
    match command {
        Command::Step(number) => format!("key {}", step_key(seed, name, *number)),
        Command::Send(_, message) => readable(message),
        Command::End(Err(error)) => error.to_string(),
        Command::AwaitOperator(error) => format!("awaits an operator: {error}"),
        Command::AskOperator(error) => format!("asks an operator: {error}"),
        other => format!("{other:?}"),
    }
}

fn readable(mut value: &[u8]) -> String {
    rmpv::decode::read_value(&mut value).map_or_else(|_| "empty".into(), |value| value.to_string())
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
    /// Returns the answer to a saga's question, if one lets it continue.
    pub fn answer_for(view: View<'_>, to: ActorId) -> Option<Self> {
        let stored = stored(view, &to)?;
        let question = stored.safeguards.declared.question()?;
        let choices = stored.safeguards.choices(&question.doubt, view.0.head.time / MILLISECOND);
        let choice =
            [Choice::Retry, Choice::NotDone].into_iter().find(|choice| choices.contains(choice))?;

        let message =
            WorkflowMessage::<Untyped>::Answer(OperatorAnswer::new(question.number, choice));
        Some(Self::Call { to, message: encoded(&message), idempotency: None })
    }

    /// Returns an operator's cancellation of a workflow, or else a retry.
    pub fn for_workflow(to: ActorId, cancels: bool) -> Self {
        let message: WorkflowMessage<Untyped> =
            if cancels { WorkflowMessage::Cancel } else { WorkflowMessage::Retry };
        Self::Call { to, message: encoded(&message), idempotency: None }
    }
}
