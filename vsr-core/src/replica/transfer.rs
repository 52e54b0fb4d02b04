//! One transfer of a log: who is asked for what, and what has arrived of it.

use crate::{
    entry::Entry,
    id::{Hash, Nonce, OpNumber, ReplicaId, Time, ViewNumber},
    log::{Log, Point},
    suffix::Suffix,
};

/// What a transfer is for. It follows from the mode of the replica and the view of the transfer, so no step has to keep it up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A backup lacks entries of its own view: they go behind its log (rule D1).
    FillGap,
    /// The primary to be completes the log that it has chosen (rule C7).
    CompleteChoice,
    /// The whole log of a view, to join it (rule D2).
    JoinView,
    /// The same, by a replica that has lost its log.
    Recover,
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct Transfer {
    /// The view whose log is wanted.
    pub(crate) view: ViewNumber,
    /// Drawn once: retries and later pieces use it again (P5).
    pub(super) nonce: Nonce,
    /// Who is asked.
    pub(super) source: ReplicaId,
    /// The last one that was asked and does not lead the view.
    pub(super) other: ReplicaId,
    pub(super) asked_at: Option<Time>,
    /// Questions for another epoch's log that brought nothing, since something came.
    pub(super) failed_attempts: usize,
    /// How far the log must reach, for what is known of it.
    pub(crate) target: OpNumber,
    /// The op at which the view started, once known.
    pub(super) start_op: Option<OpNumber>,
    /// The best commit-number of a replica that is normal in the view.
    pub(super) commit: OpNumber,
    /// What is held so far: behind the own commit-number, or behind the snapshot that has arrived.
    pub(super) staged: Suffix,
    /// Bytes of its operations.
    pub(super) bytes: u64,
    /// Ask for the log from its beginning, to compare it with what is committed here. Nobody answers about a log that only this replica has.
    pub(super) compares: bool,
}

/// What adding a piece to the staged log came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Added {
    Entries,
    Nothing,
    /// It begins beyond what is staged.
    Gap,
    /// It contradicts what is staged.
    Contradiction,
}

impl Transfer {
    /// Adds what a piece has beyond the staged log. Where the own log has the piece's base, it is by its hash the same up to there.
    pub(super) fn add(&mut self, own: &Log, piece: &Suffix) -> Added {
        let before = self.staged.op();
        if piece.base > before {
            let proven = self.staged.entries.is_empty()
                && own.hash_at(piece.base) == Some(piece.base_hash)
                && own.hash_at(before) == Some(self.staged.hash());
            if !proven {
                return Added::Gap;
            }
            own.entries_after(before).take_while(|it| it.last() <= piece.base).for_each(|it| self.push(it));
        }
        if piece.base == self.staged.op() && piece.base_hash != self.staged.hash() {
            return Added::Contradiction;
        }
        for entry in &piece.entries {
            let (op, hash) = (self.staged.op(), self.staged.hash());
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
    pub(super) fn nonce(&self) -> Nonce {
        self.nonce
    }

    /// Lets the question be due again.
    #[cfg(feature = "inject")]
    pub(super) fn asked_long_ago(&mut self) {
        self.asked_at = self.asked_at.map(|_| Time(0));
    }

    fn push(&mut self, entry: &Entry) {
        self.bytes += entry.bytes() as u64;
        self.staged.entries.push(entry.clone());
    }

    pub(super) fn restart_at(&mut self, point: Point) {
        self.bytes = 0;
        self.staged = Suffix { base: point.op, base_hash: point.hash, entries: alloc::vec::Vec::new() };
    }

    /// Whether it has the boundary that an epoch begins with, or a snapshot beyond it (rule R6).
    pub(super) fn has(&self, op: OpNumber, hash: Hash) -> bool {
        let Suffix { base, base_hash, entries } = &self.staged;
        *base > op
            || (*base, *base_hash) == (op, hash)
            || entries.iter().any(|it| (it.last(), it.hash()) == (op, hash))
    }

    /// How far the staged log reaches.
    pub(super) fn reached(&self) -> OpNumber {
        self.staged.op()
    }
}
