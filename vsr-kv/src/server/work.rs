//! Keeps short commands that cause much work from stalling replicas.
//!
//! Work is counted in the steps of [`Store::work`]. A transaction counts each edited key once, unless it
//! contains a script or a composed command. Outside a transaction, an expensive `KEYS` or `SCAN` runs on a
//! separate thread, one at a time.
//!
//! Each port also limits the total weight of its commands in the log: writes, `TTL`, and reads that are
//! pipelined after them.
//!
//! - A command weighs its own length, plus a quarter of the stored values that it hashes or returns.
//!   `FLUSHALL` weighs 64 KiB.
//! - Commands that weigh at most 512 bytes never wait for this limit.
//! - Values below 4 KiB weigh nothing, except that each one after the first 16 of a reply counts as 4 KiB.
//! - A port knows the length of a value from its own replica and its own writes in flight. A value written
//!   through another port counts only once the local replica has applied the write. Until then, only
//!   `limits.turn_ops_max` bounds the work on it.

use super::{Backend, Freshness, ServerContext};
use crate::command::{
    ErrorText,
    draft::{TRANSACTION_STEPS_MAX, transaction_too_slow},
};
use crate::store::{Operation, Reply, Store};
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};
use std::{pin::Pin, time::Duration};
use tokio::{
    task::{JoinError, spawn_blocking},
    time::timeout,
};
use vsr_actor::{Outcome, RequestError};

/// A read with more steps runs on a separate thread.
const INLINE_STEPS_MAX: u64 = 1 << 20;
/// The limit for that thread, which all connections of a port share.
const READ_STEPS_MAX: u64 = 1 << 30;

/// Reads of one connection that weigh more together count against [`LARGE_READS_BYTES_MAX`].
const SMALL_READS_BYTES_MAX: usize = 4 << 10;
/// The weight of large reads that a port has in flight.
pub(super) const LARGE_READS_BYTES_MAX: usize = 1 << 20;
/// How long an expensive command waits for those before it.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

/// A command that goes through many keys counts as a request of this length.
pub(super) const WALK_BYTES: usize = 64 << 10;
/// The same for a command that makes the store hash a value again.
const EDIT_BYTES: usize = 4 << 10;
/// The same for an operation that copies a value: see [`Sharing`].
pub(super) const COPY_BYTES: usize = 64 << 10;
/// The same for each argument of a command, beyond the first few.
const WORD_BYTES: usize = 16;
const FREE_WORDS: usize = 32;
/// A transaction with at most this many such commands needs no estimate.
const UNCHECKED_EDITS_MAX: usize = 256;

/// Returns the length that an operation counts as among those in flight. This keeps a batch of transactions
/// from adding up to a stall.
pub(crate) fn weight(operation: &Operation) -> usize {
    let Operation::Transaction { commands, .. } = operation else {
        return operation.size()
            + extra_for_keys(operation)
            + usize::from(operation.is_walk()) * WALK_BYTES;
    };
    let keys: usize = commands.iter().map(extra_for_keys).sum();
    let walks = commands.iter().filter(|command| command.is_walk()).count();
    // One edit costs no more than it does outside a transaction.
    operation.size() + keys + walks * WALK_BYTES + edits(commands).saturating_sub(1) * EDIT_BYTES
}

/// A short key takes much longer to find than to copy.
fn extra_for_keys(command: &Operation) -> usize {
    match command {
        Operation::SetMany { pairs: words }
        | Operation::Delete { keys: words }
        | Operation::Exists { keys: words }
        | Operation::GetMany { keys: words } => words.len().saturating_sub(FREE_WORDS) * WORD_BYTES,
        _ => 0,
    }
}

fn edits(commands: &[Operation]) -> usize {
    commands.iter().filter(|command| command.edits_in_place()).count()
}

/// Returns whether a transaction of these commands could exceed [`TRANSACTION_STEPS_MAX`].
pub(super) fn needs_estimate(commands: &[Operation]) -> bool {
    let matches_keys =
        |command: &Operation| matches!(command, Operation::Keys { .. } | Operation::Scan { .. });
    commands.iter().any(matches_keys) || edits(commands) > UNCHECKED_EDITS_MAX
}

/// Tracks whether a value was requested through the log since the last `APPEND`. The reply shares the value's
/// memory, so the next `APPEND` may have to copy it.
#[derive(Debug, Default)]
pub(super) struct Sharing(AtomicBool);

impl Sharing {
    /// Notes the next operation for the log, and returns whether it may copy a value.
    pub(super) fn is_copied_by(&self, operation: &Operation) -> bool {
        match operation {
            Operation::Append { .. } => self.0.swap(false, Ordering::Relaxed),
            Operation::Get { .. }
            | Operation::GetMany { .. }
            | Operation::GetExpire { .. }
            | Operation::Set { get: true, .. } => {
                self.0.store(true, Ordering::Relaxed);
                false
            }
            Operation::Transaction { commands, .. } => {
                commands.iter().filter(|command| self.is_copied_by(command)).count() > 0
            }
            _ => false,
        }
    }
}

/// Why a command has no reply from the store.
#[derive(Clone, Debug)]
pub(super) enum Failure {
    Request(RequestError),
    Refused(ErrorText),
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        Self::Request(error)
    }
}

/// Resolves to the replies, in the order of the operations, and the op that they reflect.
pub(super) type ReadFuture =
    Pin<Box<dyn Future<Output = Result<(Vec<Reply>, u64), Failure>> + Send>>;

async fn in_time<T>(turn: impl Future<Output = T>) -> Result<T, RequestError> {
    timeout(QUEUE_TIMEOUT, turn)
        .await
        .map_err(|_| RequestError::Overloaded { waited: QUEUE_TIMEOUT })
}

/// A task ends early only together with the runtime.
fn stopped(_: JoinError) -> RequestError {
    RequestError::Stopped { outcome: Outcome::NotExecuted }
}

impl<B: Backend> ServerContext<B> {
    /// Starts reads that see the same state of the store. A walk must be alone among them.
    pub(super) fn read(
        self: &Arc<Self>,
        freshness: Freshness,
        mut reads: Vec<Operation>,
    ) -> ReadFuture {
        if let Some(walk) = reads.pop_if(|read| read.is_walk()) {
            let walk = self.clone().walk(freshness, walk);
            return Box::pin(async move { walk.await.map(|(reply, op)| (vec![reply], op)) });
        }
        let bytes: usize = reads.iter().map(weight).sum();
        let read = self.backend.read_unexpired(freshness, move |store: &Store| {
            let replies = reads.iter().map(|read| store.read(read)).collect();
            ((replies, store.op()), reads.iter().filter_map(|read| store.valid_until(read)).min())
        });
        if bytes <= SMALL_READS_BYTES_MAX {
            return Box::pin(async move { Ok(read.await?) });
        }
        // The replica answers all reads that one quorum has confirmed in one go. A task, for the same reason
        // as in `walk`.
        let shared = self.clone();
        let task = tokio::spawn(async move {
            let _room =
                in_time(shared.large_reads.acquire_many(bytes.min(LARGE_READS_BYTES_MAX) as u32))
                    .await?;
            read.await
        });
        Box::pin(async move { Ok(task.await.map_err(stopped)??) })
    }

    /// Executes `KEYS`, `SCAN` or `RANDOMKEY`. Also returns the op that the reply reflects.
    async fn walk(
        self: Arc<Self>,
        freshness: Freshness,
        walk: Operation,
    ) -> Result<(Reply, u64), Failure> {
        let cheap = walk.clone();
        let inline = self.backend.read_unexpired(freshness, move |store| {
            let reply =
                (store.work(&cheap) <= INLINE_STEPS_MAX).then(|| (store.read(&cheap), store.op()));
            (reply, store.valid_until(&cheap))
        });
        if let Some(reply) = inline.await? {
            return Ok(reply);
        }
        // In a task, because a connection whose client reads slowly does not poll this future, and must not
        // keep the lock.
        tokio::spawn(self.walk_in_background(freshness, walk)).await.map_err(stopped)?
    }

    async fn walk_in_background(
        self: Arc<Self>,
        freshness: Freshness,
        walk: Operation,
    ) -> Result<(Reply, u64), Failure> {
        // One at a time, because a view keeps replaced values in memory.
        let turn = in_time(self.walker.clone().lock_owned()).await?;
        let view = |store: &Store| (store.view(), store.valid_until(&Operation::Size));
        let view = self.backend.read_unexpired(freshness, view).await?;
        let read = spawn_blocking(move || {
            let _turn = turn;
            match view.work(&walk) {
                ..=READ_STEPS_MAX => Ok((view.read(&walk), view.op())),
                steps => Err(Failure::Refused(
                    format!(
                        "ERR matching the keys needs about {steps} steps, and the limit is {READ_STEPS_MAX}: use a shorter pattern, or SCAN"
                    )
                    .into(),
                )),
            }
        });
        read.await.map_err(stopped)?
    }

    /// Executes a transaction unless it would stall the replicas.
    pub(super) async fn execute_estimated(&self, transaction: Operation) -> Result<Reply, Failure> {
        // One at a time: a replica may apply everything that is in flight in one go.
        let _turn = in_time(self.estimated.lock()).await?;
        let transaction = Arc::new(transaction);
        let shared = transaction.clone();
        let steps =
            self.backend.read(Freshness::Linearizable, move |store| store.work(&shared)).await?;
        if steps > TRANSACTION_STEPS_MAX {
            return Err(Failure::Refused(transaction_too_slow(steps)));
        }
        Ok(self.backend.submit(Arc::unwrap_or_clone(transaction)).await?.await?)
    }
}
