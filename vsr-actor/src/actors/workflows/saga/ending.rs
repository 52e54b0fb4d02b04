//! What a saga does once its function has returned: its undo actions, its voids, and what follows an abort.

use super::{
    running::{Running, ask, key_of},
    work::{Action, Decisive},
};
use crate::{
    actors::{
        model::clauses::Clause,
        workflow_data::{
            question::{Doubt, QuestionKind},
            terms::{Role, Terms},
        },
        workflows::{
            WorkflowError,
            replay::{LoadedWorkflow, idle},
            stated_value::check_value,
        },
    },
    util::mix,
};
use parking_lot::{Mutex, MutexGuard};
use std::{fmt, mem, sync::Arc};
use vsr_core::checksum;

/// A saga without its type.
pub struct Scope {
    pub(super) workflow: Arc<LoadedWorkflow>,
    duties: Mutex<Duties>,
}

// Public types contain this, and programs may rely on this trait, which a lock of `parking_lot` lacks.
impl std::panic::RefUnwindSafe for Scope {}

#[derive(Default)]
pub(super) struct Duties {
    /// Each has the number of the operation that it takes back.
    pub(super) reversals: Vec<(u32, Reversal)>,
    /// The irreversible operations that were done.
    pub(super) commits: Vec<u32>,
    pub(super) after_abort: Vec<Action<WorkflowError>>,
}

pub(super) enum Reversal {
    Undo(Box<dyn FnOnce() -> Decisive<()> + Send>),
    Void(Action<String>),
}

impl Scope {
    pub(super) fn new(workflow: Arc<LoadedWorkflow>) -> Self {
        Self { workflow, duties: Mutex::default() }
    }

    pub(super) fn duties(&self) -> MutexGuard<'_, Duties> {
        self.duties.lock()
    }

    /// Rule 6. `cause` is `None` for a saga that completes.
    pub(super) async fn end(&self, cause: Option<&WorkflowError>) {
        if Clause::WaitUntilIdle.holds() {
            idle(&self.workflow).await;
        }

        let is_committed = self.workflow.lock().is_committed() && Clause::AskAfterCommit.holds();
        let undoes = cause.is_some() && !is_committed;
        let Duties { mut reversals, after_abort, .. } = mem::take(&mut *self.duties());
        reversals.retain(|(_, reversal)| {
            undoes || matches!(reversal, Reversal::Void(_)) && Clause::VoidAfterSuccess.holds()
        });
        if Clause::UndoLastFirst.holds() {
            reversals.reverse();
        }

        // Boxed, so that the future of a saga that completes stays small.
        for (id, reversal) in reversals {
            Box::pin(self.take_back(id, reversal)).await;
        }
        match cause {
            Some(cause) if is_committed => self.await_settlement(cause).await,
            Some(cause) => Box::pin(self.announce(cause, after_abort)).await,
            None => {}
        }
    }

    async fn take_back(&self, id: u32, reversal: Reversal) {
        let undone = self.workflow.lock().recorded(id);
        let key = key_of(&self.workflow, &undone);
        let work = match reversal {
            Reversal::Undo(describe) => describe(),
            Reversal::Void(Action(describe)) => describe(key.clone().unwrap_or_default()),
        };

        // The key follows from what it undoes. Its own input may have a fetched value, or be corrected by a deploy.
        let number = mix(mix(undone.number) ^ checksum(undone.signature.name.as_bytes()));
        let terms = Terms { undoes: Some(id), undone_key: key, ..work.terms(Role::Undo) };
        let mut action = Running::start(&self.workflow, work, terms, Some(number));
        self.workflow.lock().refuse_if_changed(id);
        action.settle().await;

        // The two cancel out.
        for id in [id, action.pending.id] {
            self.workflow.lock().free_child(id, self.workflow.origin.run);
        }
    }

    async fn announce(&self, cause: &WorkflowError, operations: Vec<Action<WorkflowError>>) {
        for Action(describe) in operations {
            let work = describe(cause.clone());
            let terms = work.terms(Role::Independent);
            Running::start(&self.workflow, work, terms, None).settle().await;
        }
    }

    /// Never returns, because each possible answer ends the workflow.
    async fn await_settlement(&self, cause: &WorkflowError) {
        let doubt = Doubt {
            kind: QuestionKind::AbortedAfterCommit,
            subject: None,
            text: format!("the code has aborted after the commit: {cause}"),
            error: Some(cause.clone()),
            retry_until: 0,
        };
        _ = ask(&self.workflow, doubt, check_value::<()>).await;
    }
}

impl fmt::Debug for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.workflow.origin.actor.fmt(f)
    }
}
