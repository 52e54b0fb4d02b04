//! Executes the operations of a [`Group`](super::group::Group) at the primary. Each result also carries what
//! the handlers did, which the model follows when the result is committed.

use super::group::{Action, Status, Submitted};
use crate::{prng::mix, subject::RESULT_MARK};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use vsr_actor::{
    Commit, Payload, PayloadError,
    actors::inject::{self, Fork, Handling, Input},
    encoding::{
        on_disk::ReadError,
        results::{ExecutionBudget, Executor, Lent},
    },
};
use vsr_core::Work;

/// One logged operation.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Outcome {
    /// `None` for a tick, and for a leading part.
    pub(super) submitted: Option<Submitted>,
    /// The result of the actor layer, or a part of it. Empty for a disturbance.
    pub(super) bytes: Vec<u8>,
    pub(super) handlings: Vec<Handling>,
    pub(super) tail: Tail,
}

/// How many calls a primary that is cut off has in flight.
const TAIL_CALLS: usize = 4;

/// The results of a primary that was cut off. Its successor uses their op numbers again.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Tail(pub(super) Vec<Uncommitted>);

#[derive(Serialize, Deserialize)]
pub(super) struct Uncommitted {
    /// The op number, the time, the seed and the version.
    context: (u64, u64, u64, u32),
    pub(super) bytes: Vec<u8>,
    pub(super) handlings: Vec<Handling>,
}

impl Uncommitted {
    pub(super) fn context(&self, any: &Commit) -> Commit {
        let mut commit = *any;
        (commit.op.0, commit.timestamp, commit.seed, commit.version) = self.context;
        commit
    }
}

impl Outcome {
    fn to_logged(&self) -> Vec<u8> {
        let mut bytes = vec![RESULT_MARK];
        self.encode(&mut bytes);
        bytes
    }

    pub(super) fn from_logged(bytes: &[u8]) -> Result<Self, PayloadError> {
        Self::decode(Bytes::copy_from_slice(bytes.get(1..).unwrap_or_default()))
    }
}

/// It knows nothing of restores. The results behind one do not fit the restored state, so they are ignored
/// and the primary starts over.
pub(super) struct Primary {
    pub(super) status: Status,
    pub(super) fork: Fork,
    /// The latest calls, without their idempotency keys.
    pub(super) calls: Vec<Input>,
}

impl Primary {
    /// Repeats the latest calls on a fork whose results are not logged.
    fn cut_off(&mut self, committed: &Lent, mut commit: Commit) -> Result<Tail, ReadError> {
        let mut fork = self.fork.cut_off();
        let results = self.calls.iter().map(|call| {
            (commit.op.0, commit.seed) = (commit.op.0 + 1, mix(commit.seed));
            let execute = || fork.execute(committed, &commit, Some(call), usize::MAX);
            let (bytes, handlings) = inject::observed(commit.seed, 0, execute);
            let context = (commit.op.0, commit.timestamp, commit.seed, commit.version);
            Ok(Uncommitted { context, bytes: bytes?.concat(), handlings })
        });
        results.collect::<Result<_, _>>().map(Tail)
    }
}

impl Executor for Primary {
    fn execute(
        &mut self,
        work: &mut Work,
        committed: Lent,
        _: &ExecutionBudget,
    ) -> Result<(), ReadError> {
        let Some(item) = work.next_request() else { return Ok(()) };
        let commit = self.status.begin(&Commit::of_work(work, &item));
        let submitted =
            commit.request.map(|_| Submitted::decode(item.operation).expect("a client encoded it"));
        let mut outcome = Outcome::default();
        let input = match submitted.as_ref().map(|it| (&it.action, self.status.ignores(it))) {
            None => Some(None),
            Some((Action::Actors(input), false)) => Some(Some(input)),
            Some((Action::CutOff, false)) => {
                outcome.tail = self.cut_off(&committed, commit)?;
                None
            }
            Some((action, is_ignored)) => {
                self.status.disturb((!is_ignored).then_some(action));
                None
            }
        };
        if let Some(Some(Input::Call { to, message, .. })) = input {
            self.calls.drain(..self.calls.len().saturating_sub(TAIL_CALLS - 1));
            self.calls.push(Input::Call {
                to: to.clone(),
                message: message.clone(),
                idempotency: None,
            });
        }
        if let Some(input) = input {
            let part_bytes = if mix(commit.seed).is_multiple_of(8) { 100 } else { usize::MAX };
            let execute = || self.fork.execute(&committed, &commit, input, part_bytes);
            let (parts, handlings) =
                inject::observed(commit.seed, self.status.panics_per_mille, execute);
            let mut parts = parts?;
            (outcome.bytes, outcome.handlings) = (parts.pop().unwrap_or_default(), handlings);
            for bytes in parts {
                work.push_part(&Outcome { bytes, ..Outcome::default() }.to_logged());
            }
        }
        work.push_result(&Outcome { submitted, ..outcome }.to_logged());
        Ok(())
    }
}
