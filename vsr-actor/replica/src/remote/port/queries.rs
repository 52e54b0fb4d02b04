//! The queries that a client port answers.

use crate::{
    Payload, Query, StateMachine,
    client::read_job::{Work, finish_read},
    encoding::on_disk::Answering,
    remote::{
        frames::FrameQueue,
        wire::{NoAnswer, REPLY_BYTES_MAX, ToClient},
    },
    util::panics::caught,
};
use bytes::Bytes;
use std::{
    any::Any,
    collections::BTreeMap,
    fmt,
    marker::PhantomData,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};
use vsr_core::{OpNumber, Refusal};

/// A set of [queries](Query), for several ports of the same state machine.
pub struct Queries<M> {
    pub(super) table: QueryTable,
    machine: PhantomData<fn(&M)>,
}

/// The decoders by name, each with the name of its type.
#[derive(Clone, Default)]
pub(super) struct QueryTable(BTreeMap<&'static str, (&'static str, Decode)>);

/// Also returns whether the query [may end the process](Query::may_end_process).
type Decode = fn(&Bytes) -> Result<(Run, bool), String>;
/// Runs a decoded query on the state machine, and encodes the answer.
type Run = Box<dyn FnOnce(&dyn Any) -> Answering<Result<Vec<u8>, String>> + Send>;

impl<M: StateMachine> Queries<M> {
    /// Creates an empty set.
    #[must_use]
    pub fn new() -> Self {
        Self { table: QueryTable::default(), machine: PhantomData }
    }

    /// Adds a query.
    ///
    /// # Panics
    /// If another query of the set has the same [`NAME`](Query::NAME).
    #[must_use]
    pub fn query<Q: Payload>(mut self) -> Self
    where
        M: Query<Q>,
    {
        self.table.insert(M::NAME, std::any::type_name::<Q>(), |bytes| {
            let query =
                Q::decode_named(bytes, 0..bytes.len()).map_err(|error| error.to_string())?;
            let may_end_process = M::may_end_process(&query);
            let run: Run = Box::new(|machine| {
                let machine: &M =
                    machine.downcast_ref().expect("a port knows replicas of its own type only");
                machine.start_query(query).map(|answer| {
                    let mut bytes = Vec::new();
                    answer.encode_named(&mut bytes).map_err(|error| error.to_string())?;
                    Ok(bytes)
                })
            });
            Ok((run, may_end_process))
        });
        self
    }
}

impl QueryTable {
    fn insert(&mut self, name: &'static str, of: &'static str, decode: Decode) {
        if let Some((other, _)) = self.0.insert(name, (of, decode)) {
            assert!(
                other == of,
                "the queries {other} and {of} are both named {name:?}: change one `NAME`"
            );
        }
    }

    pub(super) fn extend(&mut self, more: Self) {
        more.0.into_iter().for_each(|(name, (of, decode))| self.insert(name, of, decode));
    }

    /// Decodes a query, or returns why it is rejected.
    pub(super) fn decode(&self, name: &str, bytes: &Bytes) -> Result<(Run, bool), String> {
        let Some((_, decode)) = self.0.get(name) else {
            let (name, known): (String, Vec<_>) =
                (name.chars().take(100).collect(), self.0.keys().collect());
            return Err(format!(
                "the port has no query {name:?}, only {known:?}: add it with `query`"
            ));
        };
        caught(|| decode(bytes)).map_err(|panic| format!("decoding the query panicked: {panic}"))?
    }
}

/// The bytes of one connection's unanswered queries.
#[derive(Default)]
pub(super) struct QueryBudget(Arc<AtomicUsize>);

/// One query's part of the budget.
pub(super) struct Share(Arc<AtomicUsize>, usize);

impl QueryBudget {
    const BYTES_MAX: usize = 1 << 20;
    const QUERY_BYTES_MIN: usize = 512;

    /// A query of any size is admitted while the budget is not used up, so small ones cannot starve it.
    pub(super) fn take(&self, bytes: usize) -> Option<Share> {
        let bytes = bytes.max(Self::QUERY_BYTES_MIN);
        let add = |used| (used < Self::BYTES_MAX).then_some(used + bytes);
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
        Some(Share(self.0.clone(), bytes))
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

/// A query on its way through the replica.
pub(super) struct PendingQuery {
    pub(super) id: u64,
    pub(super) run: Run,
    pub(super) output: Arc<FrameQueue>,
    /// An answer is refused while more bytes than this wait for the client.
    pub(super) backlog_max: usize,
    pub(super) _share: Share,
}

impl Work for PendingQuery {
    fn is_wanted(&self) -> bool {
        !self.output.is_closed()
    }

    fn run(self: Box<Self>, machine: &dyn Any, op: OpNumber) {
        // A query can be repeated, so a slow reader does not have to be disconnected.
        if !self.output.has_room(self.backlog_max) {
            return self.refuse(Refusal::Overloaded);
        }

        let Self { id, run, output, _share: share, .. } = *self;
        finish_read(caught(|| run(machine)), move |answer| {
            let _share = share;
            let why = match answer {
                Ok(Err(_)) => NoAnswer::Refused(Refusal::Overloaded),
                Ok(Ok(Ok(answer))) if answer.len() <= REPLY_BYTES_MAX => {
                    return output.push(&ToClient::Answer { id, op }, &answer);
                }
                Ok(Ok(Ok(answer))) => NoAnswer::Rejected(format!(
                    "the answer has {} bytes, but the limit is {REPLY_BYTES_MAX}",
                    answer.len()
                )),
                Ok(Ok(Err(reason))) => NoAnswer::Rejected(shortened(reason)),
                Err(panic) => NoAnswer::Panicked(shortened(panic)),
            };
            output.push(&ToClient::NoAnswer { id, why }, &[]);
        });
    }

    fn refuse(self: Box<Self>, reason: Refusal) {
        self.output.push(&ToClient::NoAnswer { id: self.id, why: NoAnswer::Refused(reason) }, &[]);
        let _ = caught(|| drop(self));
    }
}

/// Cuts a text that may quote the user's data, so that it fits into a message.
pub(super) fn shortened(mut text: String) -> String {
    if let Some((at, _)) = text.char_indices().nth(2000) {
        text.replace_range(at.., "…");
    }
    text
}

impl<M: StateMachine> Default for Queries<M> {
    fn default() -> Self {
        Self::new()
    }
}

impl<M> Clone for Queries<M> {
    fn clone(&self) -> Self {
        Self { table: self.table.clone(), machine: PhantomData }
    }
}

impl<M> fmt::Debug for Queries<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.table.0.keys()).finish()
    }
}
