//! Looks up idempotency keys, and stores late replies among them.

use super::{Committed, engine::Engine, request::Unanswered};
use crate::{
    actors::{
        handler::{failed::guarded, sites},
        model::{
            ActorId, Encoded, Failure, caller::Caller, command::Idempotency,
            limits::check_idempotency_key, outputs::ReplySlot,
        },
        results::Step,
        state::idempotency::{Stored, late_failure, scoped},
    },
    guard::Code,
};
use smol_str::SmolStr;

impl Engine<'_> {
    /// Returns the scoped key and the fingerprint of a new call. For a repeat, writes the first reply
    /// instead.
    pub(super) fn check_repeat(
        &mut self,
        to: &ActorId,
        Idempotency { key, hash }: &Idempotency,
        message: &[u8],
        caller: Caller,
        reply: &mut Vec<u8>,
    ) -> Result<Option<(SmolStr, u64)>, Unanswered> {
        check_idempotency_key(key)?;
        let now = self.commit.timestamp;
        let retention = self.fork.head.key_retention(now);
        let key = scoped(to, key);
        let compare = (self.fork.binary.find)(&to.type_name)?.compare;

        let first =
            self.fork.overlay.key(self.committed, &key, self.budget).map_err(Unanswered::Unread)?;
        let first = first
            .as_ref()
            .filter(|first| first.time.saturating_add(retention) > now && !first.has_failed());
        if first.is_none() {
            self.check_size(message)?;
            self.check_pause(to, message)?;
        }

        // At the handler's site, a repeat would fail while an equal message is overdue.
        let site = sites::of_message(Code::Message, to, message);
        self.forget_culprit();
        let compared = guarded(site, || compare(message, first.map(|first| first.hash)));
        let (fingerprint, is_repeat) = compared.map_err(|failed| {
            self.strike_culprit(to, message);
            self.refusal(failed, to)
        })?;

        // The same request may have other fields in another version. `KeyReused` would invite its caller to pay again.
        let writer = self.fork.head.writer;
        let is_caller_ahead = caller == Caller::Newer && writer.version == self.commit.version;

        match first {
            // Format 1 has stored the caller's hash.
            Some(first) if is_repeat || first.hash == *hash => {
                reply.extend_from_slice(&first.reply);
                Ok(None)
            }
            Some(first) if is_caller_ahead || first.time < writer.since => {
                Err(Failure::KeyOfOtherVersion.into())
            }
            Some(_) => Err(Failure::KeyReused.into()),
            None => {
                self.check_room_for_key(1)?;
                Ok(Some((key, fingerprint)))
            }
        }
    }

    /// Updates without a key leave half of the room to calls with one. Beyond that, their callers wait as without a queue.
    pub(super) fn check_room_for_late_reply(&self) -> Result<(), Failure> {
        self.check_room_for_key(2).map_err(|_| Failure::WorkflowBusy { needs_turn: true })
    }

    fn check_room_for_key(&self, divisor: u64) -> Result<(), Failure> {
        let now = self.commit.timestamp;
        let retention = self.fork.head.key_retention(now);
        let Committed { keys, below, is_on_disk, .. } = self.committed;
        let (limit, bytes_max) = if *is_on_disk {
            ("idempotency_disk_bytes_max", self.fork.head.disk_limits.idempotency_disk_bytes_max)
        } else {
            ("idempotency_bytes_max", self.fork.head.limits.idempotency_bytes_max)
        };

        let (_, bytes_below) =
            below.as_ref().map_or((0, 0), |layers| layers.key_usage(now, retention));
        let bytes = keys.bytes + self.fork.overlay.key_bytes + bytes_below;

        // Storing a key forgets two that have expired.
        if bytes < bytes_max / divisor || keys.has_expired(now, retention) {
            Ok(())
        } else {
            Err(Failure::overloaded(limit))
        }
    }

    #[cold]
    pub(super) fn emit_late_reply(&mut self, slot: &ReplySlot, outcome: &Result<Encoded, Failure>) {
        let reply = outcome.as_ref().map_or_else(late_failure, Encoded::clone);
        self.emit(&Step::LateReply(Box::new(slot.clone()), &reply));
        self.fork.overlay.put_key(
            self.commit.op.0,
            slot.key.clone(),
            Stored::late(slot, &reply).owned(),
        );
    }
}
