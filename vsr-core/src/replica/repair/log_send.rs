//! The sending side of a state transfer: answers `GetState` with entries or a snapshot chunk.

use super::lost_state::requested_snapshot;
use crate::{
    event::{Event, Ignored},
    id::{Hash, Nonce, OpNumber, ReplicaId, ViewNumber},
    log::{Log, Point},
    message::{NewState, Part},
    mutation::Mutation,
    replica::{Mode, Replica},
    snapshot::Held,
    suffix::Suffix,
};

/// Returns how much of a snapshot the sender of a `GetState` holds.
pub(crate) fn offset_of(held: Option<&Held>) -> u64 {
    held.map_or(0, |held| held.offset)
}

impl Replica {
    /// Takes a `GetState` as a sign of life and of progress (rule C17). Fails if this replica may not respond yet.
    pub(crate) fn hear_get_state(
        &mut self,
        from: usize,
        view: ViewNumber,
        after: OpNumber,
        offset: u64,
    ) -> Result<(), Ignored> {
        self.observe(Event::GetStateReceived { from: self.id_of(from), view, after });
        // A response names this replica's view, which must survive a crash (rule F1).
        if self.durability.view() < self.view {
            return Err(Ignored::NotDurable);
        }

        if view == self.view && !self.mutated(Mutation::AskingIsNoAnswer) {
            // Requests to other replicas count too: a stuck backup repeats the same request to all of them.
            self.heard_question(from, after, offset);
        }
        Ok(())
    }

    /// Answers a state request. Committed entries are final and always served. Uncommitted entries are served
    /// only from exactly the requested view (rule P5).
    pub(crate) fn on_get_state(
        &mut self,
        from: usize,
        view: ViewNumber,
        after: OpNumber,
        hash: Hash,
        nonce: Nonce,
        held: Option<&Held>,
    ) -> Result<(), Ignored> {
        self.hear_get_state(from, view, after, offset_of(held))?;
        let normal = view == self.view && self.serves_its_view();

        if view == self.view {
            self.remind_if_behind(from, after);
        }
        let to = self.id_of(from);

        // A repeated request must not restart an answer that is still on its way (rule W2).
        if self.feed_covers(to, (view, nonce), after, held) {
            return Ok(());
        }

        let part = match self.piece_for(to, (after, hash), held) {
            Some(piece) => {
                let op = piece.header.op;
                let offset = piece.offset;
                self.observe(Event::PieceSent { to, op, offset });
                Part::Snapshot(piece)
            }
            None => Part::Entries(self.entries_for(to, after, hash, normal)?),
        };

        let start_op = self.start_op;
        let commit = self.commit;
        self.send_state(to, NewState { view, nonce, normal, start_op, commit, part });
        Ok(())
    }

    pub(crate) fn entries_for(
        &mut self,
        to: ReplicaId,
        after: OpNumber,
        hash: Hash,
        normal: bool,
    ) -> Result<Suffix, Ignored> {
        if requested_snapshot((after, hash)).is_some() {
            return Err(Ignored::NothingNew);
        }

        let (log, start) = self.log_behind(after, hash).ok_or(Ignored::ChainBroken)?;
        // Outside the requested view, the uncommitted entries may differ from that view's (rule
        // D4).
        let until = if normal { self.log.op() } else { self.commit };
        let suffix = log.suffix(start, until, self.first_part_bytes_max(to));
        if !normal && suffix.entries.is_empty() {
            return Err(Ignored::NothingNew);
        }

        self.observe(Event::NewStateSent { to, after, op: suffix.op() });
        self.keep_for(to, after, None);
        Ok(suffix)
    }

    /// Returns the log that continues one which ends at `after`, and that point in it.
    pub(crate) fn log_behind(&self, after: OpNumber, hash: Hash) -> Option<(&Log, Point)> {
        let start = (after >= self.log.base()).then(|| self.log.point_at(after)).flatten();

        // The hash proves that the receiver's log is a prefix of this one (rule D7).
        let any_hash = self.mutated(Mutation::AnswerAnyHash);
        let start =
            start.filter(|point| point.hash == hash || any_hash).map(|start| (&self.log, start));
        start.or_else(|| self.trimmed_log(after, hash))
    }

    /// Whether the replica is normal in its view and has made that durable, so it may serve the view's log.
    pub(crate) fn serves_its_view(&self) -> bool {
        match &self.mode {
            Mode::Primary(primary) => primary.announced,
            Mode::Backup(_) => self.durability.log_view() == Some(self.view),
            _ => false,
        }
    }
}
