//! The user's state machine behind a trait object. This is the only code of a replica's task that is compiled
//! once for each state machine, so keep it small.

use crate::{
    Commit, Frozen, Payload, PayloadError, StateMachine,
    encoding::{self, on_disk::OnDisk, results},
    replica::replay::unordered::ReplyOrder,
    replica::types,
    util::panics::caught,
};
use bytes::Bytes;
use std::{
    any::{Any, type_name},
    collections::VecDeque,
    io,
    ops::Range,
};
use vsr_core::{Entry, Origin, Run};

/// A run of operations ends once its replies take this many bytes, because a reply may be much larger than
/// its request.
const REPLY_BYTES_MAX: usize = 64 << 10;

/// The names and constants of a state machine's type.
#[derive(Clone, Copy)]
pub(crate) struct MachineType {
    pub(crate) name: &'static str,
    pub(crate) operation_name: &'static str,
    pub(crate) event_name: Option<fn() -> &'static str>,
    pub(crate) version: u32,
    pub(crate) named_since: Option<u32>,
    pub(crate) can_log_results: bool,
    pub(crate) clones_for_snapshot: bool,
    pub(crate) has_serde_state: bool,
    pub(crate) compared_reply_bytes: usize,
    pub(crate) reply_order: fn() -> ReplyOrder,
    /// Returns why some operations or states could not be decoded.
    pub(crate) unfit: fn() -> Option<String>,
}

impl MachineType {
    pub(crate) fn of<M: StateMachine>() -> Self {
        Self {
            name: type_name::<M>(),
            operation_name: type_name::<M::Operation>(),
            event_name: M::EVENT_NAME,
            version: M::VERSION,
            named_since: M::NAMED_SINCE,
            can_log_results: M::RESULT_HOOKS.is_some(),
            clones_for_snapshot: M::CLONE_FOR_SNAPSHOT.is_some(),
            has_serde_state: M::state_type().is_some(),
            compared_reply_bytes: M::Reply::compared_bytes(),
            reply_order: ReplyOrder::of::<M>,
            unfit: types::unfit::<M>,
        }
    }

    /// Whether freezing encodes the whole state with serde.
    pub(crate) fn is_slow_to_freeze(&self) -> bool {
        !self.clones_for_snapshot && self.has_serde_state
    }
}

/// How a run of operations is applied.
#[derive(Clone, Copy)]
pub(crate) struct Mode {
    pub(super) version: u32,
    /// Whether the entries hold results instead of requests.
    pub(super) has_results: bool,
}

/// The replies to a run of operations, encoded back to back.
#[derive(Default)]
pub(crate) struct Applied {
    pub(crate) bytes: Vec<u8>,
    /// The end offset of each reply in `bytes`. A tick has an empty one.
    pub(crate) ends: Vec<usize>,
    /// Whether a result was ignored, because the primary has computed it from another state. It stays set until
    /// it is taken.
    pub(crate) has_ignored_result: bool,
}

impl Applied {
    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        if self.bytes.capacity() > 2 * REPLY_BYTES_MAX {
            self.bytes = Vec::new();
        }
        self.ends.clear();
    }
}

/// The methods of [`StateMachine`] and of its [`results::ResultHooks`]. They may panic.
pub(crate) trait AnyMachine: Send {
    fn state(&self) -> &dyn Any;
    fn state_mut(&mut self) -> &mut (dyn Any + Send);
    /// Applies at least the first operation of `range`.
    fn apply(
        &mut self,
        entry: &Entry,
        range: Range<usize>,
        mode: Mode,
        applied: &mut Applied,
    ) -> Result<(), String>;
    /// Returns the replies of the last `apply` as a `Vec<Option<Reply>>`, with `None` for a tick.
    fn replies(&mut self) -> &mut dyn Any;
    fn drop_replies(&mut self);
    fn next_tick(&self) -> Option<u64>;
    fn digest(&self) -> Option<u128>;
    fn freeze(&self, version: u32) -> Frozen;
    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<()>;
    fn enter_version(&mut self, version: u32);
    fn guarded(&mut self) -> Option<&mut dyn results::Guarded>;
    fn fork(&self) -> Box<dyn results::Executor>;
    fn share(&self) -> results::Lent;
    fn sequel(&self) -> Option<Box<dyn results::Sequel>>;
    /// Applies a result that is in no log.
    fn apply_unlogged(&mut self, commit: &Commit, result: &[u8]) -> Result<(), String>;
    fn on_disk(&mut self) -> Option<&mut dyn OnDisk>;
}

pub(crate) struct Erased<M: StateMachine> {
    pub(crate) machine: M,
    replies: Vec<Option<M::Reply>>,
    /// The next operations of the range that is being applied, decoded for [`StateMachine::prefetch`]. Empty
    /// when that range is done.
    ahead: VecDeque<M::Operation>,
}

const NO_RESULTS: &str = "only a state machine that logs results is asked";

impl<M: StateMachine> AnyMachine for Erased<M> {
    fn state(&self) -> &dyn Any {
        &self.machine
    }

    fn state_mut(&mut self) -> &mut (dyn Any + Send) {
        &mut self.machine
    }

    fn apply(
        &mut self,
        entry: &Entry,
        range: Range<usize>,
        mode: Mode,
        applied: &mut Applied,
    ) -> Result<(), String> {
        self.replies.clear();
        for index in range.clone() {
            let commit = Commit::of(entry, index).in_version(mode.version);
            let reply = if const { M::RESULT_HOOKS.is_some() } && mode.has_results {
                self.apply_result(entry.run(), (index, &range), &commit, applied)?
            } else {
                self.apply_operation(entry, index..range.end, &commit)?
            };

            if let Some(reply) = &reply {
                encoding::write_reply::<M>(reply, mode.version, &mut applied.bytes);
            }
            self.replies.push(reply);
            applied.ends.push(applied.bytes.len());

            if applied.bytes.len() >= REPLY_BYTES_MAX {
                break;
            }
        }
        Ok(())
    }

    fn replies(&mut self) -> &mut dyn Any {
        &mut self.replies
    }

    fn drop_replies(&mut self) {
        self.replies.clear();
    }

    fn next_tick(&self) -> Option<u64> {
        self.machine.next_tick()
    }

    fn digest(&self) -> Option<u128> {
        self.machine.digest()
    }

    fn freeze(&self, version: u32) -> Frozen {
        encoding::freeze(&self.machine, version)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<()> {
        encoding::restore(&mut self.machine, from)
    }

    fn enter_version(&mut self, version: u32) {
        if let Some(hooks) = M::RESULT_HOOKS {
            (hooks.enter_version)(&mut self.machine, version);
        }
    }

    fn guarded(&mut self) -> Option<&mut dyn results::Guarded> {
        Some(M::RESULT_HOOKS?.guarded?(&mut self.machine))
    }

    fn fork(&self) -> Box<dyn results::Executor> {
        (M::RESULT_HOOKS.expect(NO_RESULTS).fork)(&self.machine)
    }

    fn share(&self) -> results::Lent {
        (M::RESULT_HOOKS.expect(NO_RESULTS).lend)(&self.machine)
    }

    fn sequel(&self) -> Option<Box<dyn results::Sequel>> {
        (M::RESULT_HOOKS?.sequel)(&self.machine)
    }

    fn apply_unlogged(&mut self, commit: &Commit, result: &[u8]) -> Result<(), String> {
        (M::RESULT_HOOKS.expect(NO_RESULTS).apply)(&mut self.machine, commit, result).map(drop)
    }

    fn on_disk(&mut self) -> Option<&mut dyn OnDisk> {
        M::ON_DISK.map(|of| of(&mut self.machine))
    }
}

impl<M: StateMachine> Erased<M> {
    pub(crate) fn new(machine: M) -> Self {
        Self { machine, replies: Vec::new(), ahead: VecDeque::new() }
    }

    /// Applies the first operation of `range`.
    #[inline]
    fn apply_operation(
        &mut self,
        entry: &Entry,
        range: Range<usize>,
        commit: &Commit,
    ) -> Result<Option<M::Reply>, String> {
        let Self { machine, ahead, .. } = self;
        let run = entry.run();
        let index = range.start;

        let decoded =
            if const { M::PREFETCH > 1 } { next_ahead(machine, entry, range, ahead) } else { None };
        if commit.request.is_none() {
            machine.handle_tick(commit);
            return Ok(None);
        }

        match decoded {
            Some(operation) => Ok(Some(machine.handle_commit(commit, operation))),
            None => match read::<M>(run.body(), run.part(index)) {
                Ok(operation) => Ok(Some(machine.handle_commit(commit, operation))),
                Err(ref error) => Err(error.to_string()),
            },
        }
    }

    #[inline]
    fn apply_result(
        &mut self,
        run: &Run,
        (index, range): (usize, &Range<usize>),
        commit: &Commit,
        applied: &mut Applied,
    ) -> Result<Option<M::Reply>, String> {
        let hooks = M::RESULT_HOOKS.expect(NO_RESULTS);
        let result = |index| &run.body()[run.part(index)];
        if (index - range.start).is_multiple_of(results::PREFETCH_RESULTS) && range.end - index > 1
        {
            (hooks.prefetch)(&self.machine, &mut (index..range.end).map(result));
        }

        let outcome = (hooks.apply)(&mut self.machine, commit, result(index))?;
        applied.has_ignored_result |= matches!(outcome, results::Applied::Ignored(_));
        Ok(match outcome {
            results::Applied::Result(reply) | results::Applied::Ignored(reply) => {
                commit.request.map(|_| reply)
            }
            results::Applied::Part => None,
        })
    }
}

/// Returns the first operation of `range` if it was decoded ahead.
#[inline]
fn next_ahead<M: StateMachine>(
    machine: &M,
    entry: &Entry,
    range: Range<usize>,
    ahead: &mut VecDeque<M::Operation>,
) -> Option<M::Operation> {
    if ahead.is_empty() && range.len() > 1 {
        // Resets the ring buffer to its start, so that `make_contiguous` moves nothing.
        ahead.clear();
        // An undecodable operation fails later, after the preceding ones are applied.
        drop(caught(|| read_ahead::<M>(entry.run(), range, ahead)));
        if ahead.len() > 1 {
            // A panic is ignored: `prefetch` changes nothing, and other replicas prefetch other operations.
            drop(caught(|| machine.prefetch(ahead.make_contiguous())));
        }
    }
    ahead.pop_front()
}

/// Decodes the first operations of `range`, up to one that is not a request or cannot be decoded.
#[inline]
fn read_ahead<M: StateMachine>(run: &Run, range: Range<usize>, ahead: &mut VecDeque<M::Operation>) {
    let is_request = |index: &usize| matches!(run.origin(*index), Origin::Request { .. });
    for index in range.take(M::PREFETCH).take_while(is_request) {
        let Ok(operation) = read::<M>(run.body(), run.part(index)) else { return };
        ahead.push_back(operation);
    }
}

/// Do not inline this or follow it with `?`. The compiler would split a large operation along the fields of
/// the error that shares its memory, which stalls the CPU.
#[inline(never)]
fn read<M: StateMachine>(body: &Bytes, part: Range<usize>) -> Result<M::Operation, PayloadError> {
    encoding::read_operation::<M>(body, part)
}
