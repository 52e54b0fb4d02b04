//! Switches for the rules of sagas, which prove that their tests can fail. Without the feature `inject`, all are on.

#[cfg(feature = "inject")]
use std::cell::Cell;

/// One clause of the rules in docs/sagas.md.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(not(feature = "inject"), expect(unreachable_pub, reason = "only `inject` exports it"))]
#[allow(missing_docs, reason = "that page explains them")]
pub enum Clause {
    AskIfUnknown,
    VoidIfUnknown,
    VoidAfterSuccess,
    RefuseDropping,
    TrustRefusals,
    DoubtLateRejections,
    RespectKeyLifetime,
    AbortIsFinal,
    RefuseLateCancellations,
    AskAfterCommit,
    EndRetries,
    KeepTrying,
    CancelChildren,
    WaitUntilIdle,
    UndoLastFirst,
    AskIfUndoFails,
    RepeatWithSameKey,
    RetryWithNewKey,
    HoldAfterRestore,
    DoubtAfterRestore,
    CompareMessages,
    KeepQuestions,
    ListUnknownWork,
    KeepOutcomes,
    DeletedIsUnknown,
    AskIfChildIsGone,
    MarkFailedCalls,
    MarkChangingRefusals,
    KeepPossibleLosses,
    AskUnderLostKey,
    KeepToRecord,
    MarkStepsLeftBehind,
}

impl Clause {
    #[inline]
    pub(in crate::actors) fn holds(self) -> bool {
        #[cfg(feature = "inject")]
        return REMOVED.get() != Some(self);
        #[cfg(not(feature = "inject"))]
        true
    }
}

#[cfg(feature = "inject")]
thread_local! {
    static REMOVED: Cell<Option<Clause>> = const { Cell::new(None) };
}

/// Removes one clause from the sagas on this thread, or none.
#[cfg(feature = "inject")]
pub fn remove_clause(clause: Option<Clause>) {
    REMOVED.set(clause);
}
