//! The state of one state transfer: which replica is asked for which log, and what has arrived.

use crate::{
    entry::Entry,
    id::{Hash, Nonce, OpNumber, ReplicaId, Time, ViewNumber},
    log::{Log, Point},
    suffix::Suffix,
};

/// What a transfer is for. It follows from the mode of the replica and the view of the transfer, so no step
/// has to keep it up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A backup appends entries that it lacks in its own view (rule D1).
    FillGap,
    /// The next primary completes the log that it has chosen (rule C7).
    CompleteChoice,
    /// A replica fetches the log of a view to join it (rule D2).
    JoinView,
    /// A replica fetches the log of a view because it has lost its own.
    Recover,
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct Transfer {
    /// The view whose log is wanted.
    pub(crate) view: ViewNumber,
    /// The nonce of all requests in this transfer, including retries (rule P5).
    pub(crate) nonce: Nonce,
    /// The replica being asked.
    pub(crate) source: ReplicaId,
    /// The last replica asked other than the view's primary.
    pub(crate) other: ReplicaId,
    pub(crate) asked_at: Option<Time>,
    /// The number of consecutive requests for another epoch's log that brought nothing.
    pub(crate) failed_attempts: usize,
    /// The op-number that the log must reach, as far as known.
    pub(crate) target: OpNumber,
    /// The op at which the view started, once known.
    pub(crate) start_op: Option<OpNumber>,
    /// The highest commit-number reported by a replica that is normal in the view.
    pub(crate) commit: OpNumber,
    /// The entries received so far. They follow the local commit-number, or the received snapshot.
    pub(crate) staged: Suffix,
    /// The size of the staged operations.
    pub(crate) bytes: u64,
    /// Whether to ask for the log from its start, to compare it with the committed entries. No replica
    /// answers a request with a hash that it does not have.
    pub(crate) compares: bool,
}

/// The result of adding entries to the staged log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Added {
    Entries,
    Nothing,
    /// The entries begin beyond what is staged.
    Gap,
    /// The entries contradict what is staged.
    Contradiction,
}

impl Transfer {
    /// Adds the entries of `piece` that extend the staged log. If the local log has the base hash of `piece`,
    /// it fills any gap up to there.
    pub(crate) fn add(&mut self, own: &Log, piece: &Suffix) -> Added {
        let before = self.staged.op();
        if piece.base > before {
            let proven = self.staged.entries.is_empty()
                && own.hash_at(piece.base) == Some(piece.base_hash)
                && own.hash_at(before) == Some(self.staged.hash());
            if !proven {
                return Added::Gap;
            }

            own.entries_after(before)
                .take_while(|entry| entry.last() <= piece.base)
                .for_each(|entry| self.push(entry));
        }

        if piece.base == self.staged.op() && piece.base_hash != self.staged.hash() {
            return Added::Contradiction;
        }

        for entry in &piece.entries {
            let op = self.staged.op();
            let hash = self.staged.hash();
            // Entries that overlap the staged log add nothing, but they can reveal that the two
            // logs differ.
            if entry.last() < op {
                let committed = entry.last() <= self.staged.base;
                if committed && own.hash_at(entry.last()).is_some_and(|own| own != entry.hash()) {
                    return Added::Contradiction;
                }
                continue;
            }
            if entry.last() == op {
                if entry.hash() != hash {
                    return Added::Contradiction;
                }
                continue;
            }
            if entry.first() != op.next() || entry.parent() != hash {
                return Added::Contradiction;
            }
            self.push(entry);
        }

        if self.staged.op() > before { Added::Entries } else { Added::Nothing }
    }

    #[cfg(feature = "inject")]
    pub(crate) fn nonce(&self) -> Nonce {
        self.nonce
    }

    /// Makes the request due for a retry.
    #[cfg(feature = "inject")]
    pub(crate) fn asked_long_ago(&mut self) {
        self.asked_at = self.asked_at.map(|_| Time(0));
    }

    fn push(&mut self, entry: &Entry) {
        self.bytes += entry.bytes() as u64;
        self.staged.entries.push(entry.clone());
    }

    /// Drops the entries that the replica does not need to enter the view. It fetches them afterwards.
    pub(crate) fn keep_what_is_needed(&mut self) {
        let Some(needed) = self.start_op.map(|start_op| start_op.max(self.target)) else { return };
        while let Some(entry) = self.staged.entries.pop_if(|entry| entry.first() > needed) {
            self.bytes -= entry.bytes() as u64;
        }
    }

    pub(crate) fn restart_at(&mut self, point: Point) {
        self.bytes = 0;
        self.staged =
            Suffix { base: point.op, base_hash: point.hash, entries: alloc::vec::Vec::new() };
    }

    /// Whether the staged log has the boundary that an epoch begins with, or follows a snapshot
    /// beyond it (rule R6).
    pub(crate) fn has(&self, op: OpNumber, hash: Hash) -> bool {
        let Suffix { base, base_hash, entries } = &self.staged;
        *base > op
            || (*base, *base_hash) == (op, hash)
            || entries.iter().any(|entry| (entry.last(), entry.hash()) == (op, hash))
    }

    /// How far the staged log reaches.
    pub(crate) fn reached(&self) -> OpNumber {
        self.staged.op()
    }
}
