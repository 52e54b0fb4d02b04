//! Operations with their undo actions, alone or several at once.

use super::{
    answer::{Answer, StepAnswer},
    ending::{Reversal, Scope},
    operation::{Call, Child, Operation, Step, Voidable},
    planned::{Aborted, MustFinish, Planned},
    running::{Running, Verdict},
    work::{Action, Decisive},
};
use crate::actors::{
    model::clauses::Clause,
    workflow_data::terms::{Role, Terms},
};
use futures_util::future::{BoxFuture, join, join_all, join3, join4, join5};
use serde::{Serialize, de::DeserializeOwned};

/// An operation with its undo action, for [`Saga::undoable_all`](super::Saga::undoable_all).
#[derive(Debug)]
#[must_use = "this only describes an operation: pass it to `undoable_all`"]
#[non_exhaustive]
pub struct Undoable<T> {
    work: Decisive<T>,
    action: Action<T>,
    void: Option<Action<String>>,
}

/// An [`Operation`], or a step with a [void](Step::void).
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an operation that can be undone",
    label = "pass `step(…)`, `invoke(…)`, `call(…)` or `child(…)`"
)]
pub trait UndoableOperation {
    /// Its value if it was done.
    type Done: Serialize + DeserializeOwned + Send + 'static;

    /// Adds the undo action, which receives that value.
    fn undone_by<O: Operation>(
        self,
        action: impl FnOnce(Self::Done) -> O + Send + 'static,
    ) -> Undoable<Self::Done>;
}

/// One implementation for each type gives better compile errors than one for all operations.
macro_rules! without_void {
    ($operation:ident: $($bounds:tt)+) => {
        impl<T: $($bounds)+> UndoableOperation for $operation<T> {
            type Done = <Self as Operation>::Value;

            fn undone_by<O: Operation>(
                self,
                action: impl FnOnce(Self::Done) -> O + Send + 'static,
            ) -> Undoable<Self::Done> {
                Undoable { work: self.into_work(), action: Action::new(action), void: None }
            }
        }
    };
}
without_void!(Step: StepAnswer);
without_void!(Call: Answer);
without_void!(Child: Serialize + DeserializeOwned + Send + 'static);

impl<A: StepAnswer> UndoableOperation for Voidable<A> {
    type Done = A::Value;

    fn undone_by<O: Operation>(
        self,
        action: impl FnOnce(A::Value) -> O + Send + 'static,
    ) -> Undoable<A::Value> {
        Undoable { void: Some(self.void), ..self.step.undone_by(action) }
    }
}

impl<T: Clone + Serialize + DeserializeOwned + Send + 'static> Undoable<T> {
    pub(super) fn start(self, scope: &Scope) -> Planned<'_, T> {
        let Self { work, action: Action(describe), void } = self;
        let workflow = &scope.workflow;
        let terms = Terms { has_void: void.is_some(), ..work.terms(Role::Undoable) };
        let mut running = Running::start(workflow, work, terms, None);
        let id = running.first_id;
        let guard = MustFinish(workflow);

        let verdict = Box::pin(async move {
            let verdict = running.settle().await;
            let reversal = match &verdict {
                Verdict::Done(value) => {
                    let value = value.clone();
                    Some(Reversal::Undo(Box::new(move || describe(value))))
                }
                Verdict::Unknown(_) if Clause::VoidIfUnknown.holds() => void.map(Reversal::Void),
                _ => None,
            };

            scope
                .duties()
                .reversals
                .extend(reversal.map(|reversal| (running.pending.id, reversal)));
            guard.finish();
            verdict
        });
        Planned { workflow, id, role: Role::Undoable, verdict }
    }
}

/// An [`Undoable`], or a `Vec` or a tuple of up to five of these, which may be nested.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a list of undoable operations",
    label = "pass a `Vec` or a tuple of `operation.undone_by(action)`"
)]
pub trait Undoables {
    /// Their values, in the same shape.
    type Values: Send + 'static;

    /// The future waits for all of them, even after a failure.
    #[doc(hidden)]
    fn start_all(self, scope: &Scope) -> BoxFuture<'_, Result<Self::Values, Aborted>>;
}

impl<T: Clone + Serialize + DeserializeOwned + Send + 'static> Undoables for Undoable<T> {
    type Values = T;

    fn start_all(self, scope: &Scope) -> BoxFuture<'_, Result<T, Aborted>> {
        Box::pin(self.start(scope))
    }
}

impl<U: Undoables> Undoables for Vec<U> {
    type Values = Vec<U::Values>;

    fn start_all(self, scope: &Scope) -> BoxFuture<'_, Result<Self::Values, Aborted>> {
        let running = join_all(self.into_iter().map(|part| part.start_all(scope)));
        Box::pin(async { running.await.into_iter().collect() })
    }
}

macro_rules! tuple {
    ($join:ident: $($part:ident $index:tt),+) => {
        impl<$($part: Undoables),+> Undoables for ($($part,)+) {
            type Values = ($($part::Values,)+);

            fn start_all(self, scope: &Scope) -> BoxFuture<'_, Result<Self::Values, Aborted>> {
                let running = $join($(self.$index.start_all(scope)),+);
                Box::pin(async {
                    let results = running.await;
                    Ok(($(results.$index?,)+))
                })
            }
        }
    };
}
tuple!(join: A 0, B 1);
tuple!(join3: A 0, B 1, C 2);
tuple!(join4: A 0, B 1, C 2, D 3);
tuple!(join5: A 0, B 1, C 2, D 3, E 4);
