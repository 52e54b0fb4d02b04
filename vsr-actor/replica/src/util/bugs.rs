//! Deliberate bugs for the simulator. Without the feature `inject`, each check of one compiles to nothing.

#[cfg(feature = "inject")]
use std::cell::Cell;

/// A deliberate bug above the protocol, which proves that a check of the simulator can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bug {
    /// The last queued message is delivered twice.
    DoubleDelivery,
    /// Queued messages do not request a tick.
    ForgetQueue,
    /// The second timer of a tick is removed without firing.
    LoseTimer,
    /// A tick also fires the timers of the next second.
    FireEarly,
    /// The feed skips the first of several events in a batch.
    SkipEvent,
    /// Effects keep running after a restore.
    RunAfterRestore,
    /// The result of an effect that has already finished is queued as well.
    DeliverSecondResult,
    /// In format 1, size limits count encoded bytes, which differ between binaries.
    LimitEncodedBytes,
    /// The primary forgets what its results wrote until they are committed.
    ForgetOverlay,
    /// A new primary continues the era of its predecessor.
    KeepEra,
    /// A queued message is delivered although earlier ones wait for its receiver.
    OvertakeWaiting,
    /// A command for one effect ends the backoff of all.
    ForgetBackoff,
    /// An actor that cannot be read from the disk counts as new.
    ReadErrorIsNewActor,
    /// A read of events leaves out those that a checkpoint has taken.
    SkipStoredEvents,
    /// A deleted actor is only removed from memory, and returns from the disk.
    ForgetDeletion,
    /// The timers that a checkpoint takes request no tick.
    ForgetStoredTimers,
    /// A new index counts as filled at once.
    SkipIndexPass,
    /// An entry stays in an index after its actor has left it.
    KeepIndexEntry,
    /// A transaction that returns `Err` keeps its changes.
    CommitRefusal,
    /// The `Err` of a transaction is not stored under its idempotency key.
    ForgetRefusalKey,
    /// A callee does not see the earlier changes of its transaction.
    InvokeStaleActor,
    /// A nested transaction that returns `Err` keeps the changes of its callees.
    KeepNestedChanges,
    /// A transaction can catch the failure of a callee.
    CatchFailure,
    /// A transaction can use an actor whose handler is running.
    AllowReentry,
    /// A transaction can invoke an actor that it has deleted.
    InvokeDeleted,
    /// The `Err` of a queued message becomes no dead letter. A timer keeps its letter, or it would fire without end.
    DropUnheardRefusal,
    /// The handlers of a transaction share no budget.
    UnlimitedTransaction,
    /// A tick fires an actor's first timer, although a transaction has cancelled the one that was due.
    FireStaleTimer,
    /// The guard knows a callee by its own message, which may differ in the next run.
    NameCalleeByMessage,
    /// Each callee has a timeout of its own.
    RestartTimeout,
    /// The outputs of a transaction are recorded actor by actor.
    EmitByActor,
    /// Reading a callee from the disk counts against the timeout.
    TimeCalleeRead,
    /// A callee that cannot be read from the disk fails its transaction.
    FailAtUnreadCallee,
    /// A transaction that changes only its callees tells a workflow that nothing has changed.
    InvocationIsNoChange,
    /// A batch of a feed may end inside a transaction.
    SplitFeedBatch,
    /// The archive gets entries that are not committed.
    ArchiveUncommitted,
    /// A restore from an archive keeps the membership of its base.
    IgnoreReconfiguration,
    /// The marker of a base is written before its parts.
    WriteMarkerFirst,
    /// Pruning also deletes the newest base that is older than the retention.
    PruneLastBase,
    /// An attempt begins without waiting for the archive to have its effect.
    SkipWaitForEffect,
    /// An attempt begins without waiting for the archive to have its announcement.
    SkipWaitAfterAnnouncement,
    /// A transaction takes the key of a workflow that has expired for free.
    StartKeptKey,
    /// A transaction takes the key of a workflow whose start is queued.
    OvertakeStart,
    /// A queued start that has started nothing becomes no dead letter.
    DropRepeatedStart,
    /// A transaction does not see that it has created or deleted an actor.
    ExistsAsBefore,
    /// A handler does not find a workflow key in its table.
    ForgetKeyTable,
}

impl Bug {
    /// Returns whether this thread has the bug.
    #[inline]
    #[must_use]
    pub fn is_planted(self) -> bool {
        #[cfg(feature = "inject")]
        return PLANTED.get() == Some(self);
        #[cfg(not(feature = "inject"))]
        false
    }
}

#[cfg(feature = "inject")]
thread_local! {
    static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// Sets the bug of this thread from now on. A handler calls this to reach the real thread that runs it.
#[cfg(feature = "inject")]
pub fn plant(bug: Option<Bug>) {
    PLANTED.set(bug);
}

/// Runs `code` with a bug in all that runs on this thread.
#[cfg(feature = "inject")]
pub fn with_bug<R>(bug: Bug, code: impl FnOnce() -> R) -> R {
    struct Reset;

    impl Drop for Reset {
        fn drop(&mut self) {
            PLANTED.set(None);
        }
    }

    PLANTED.set(Some(bug));
    let _reset = Reset;
    code()
}
