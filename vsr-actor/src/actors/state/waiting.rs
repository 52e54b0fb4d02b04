//! The actors whose messages and timers wait, so that those of all other actors need not.
//!
//! An actor begins to wait when a delivery needs an effect of a full kind, when it has too many dead letters,
//! when its code is paused, or when it is a held saga.
//! Its later messages are parked behind that one to keep their order, and its timers leave the index.

use super::{Envelope, effects::Kind, sorted::SortedMap};
use crate::actors::model::ActorId;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::collections::BTreeMap;

/// What an actor waits for. The order of the variants is part of the format.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::actors) enum Cause {
    /// Only its turn.
    Turn,
    /// Room for an effect of this kind.
    Effects(Kind),
    /// An operator.
    DeadLetters,
    /// The release of the sagas after a restore. Since format 7.
    SagaHold,
    /// The end of a pause. Since format 7.
    Pause,
    /// Room on the disks for what its timer adds. Since format 7.
    DiskSpace,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) struct Waiter {
    pub(in crate::actors) cause: Cause,
    turn: u64,
    pub(in crate::actors) messages: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) struct Parked {
    pub(in crate::actors) envelope: Envelope,
    /// When it was parked.
    pub(in crate::actors) since: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::actors) struct Waiting {
    pub(in crate::actors) actors: SortedMap<ActorId, Waiter>,
    pub(in crate::actors) messages: SortedMap<(ActorId, u64), Parked>,
    /// The size of the messages.
    pub(in crate::actors) bytes: u64,
    /// The number of actors that have messages, by type.
    mailboxes: BTreeMap<SmolStr, u64>,
    /// Numbers the turns and the messages, from 1.
    count: u64,
    /// The number and the size of the messages, by the type of their receiver.
    #[serde(skip)]
    parked: BTreeMap<SmolStr, (u64, u64)>,
    /// The actors of each cause by turn. No line is empty.
    #[serde(skip)]
    lines: BTreeMap<Cause, SortedMap<u64, ActorId>>,
}

impl Waiting {
    /// Builds the lines of a table that was just decoded.
    pub(super) fn finish_restore(&mut self) {
        for (actor, Waiter { cause, turn, .. }) in self.actors.iter() {
            self.lines.entry(cause.clone()).or_default().insert(*turn, actor.clone());
        }
        for (_, parked) in self.messages.clone().iter() {
            self.count_parked(&parked.envelope, 1);
        }
    }

    fn count_parked(&mut self, envelope: &Envelope, sign: i64) {
        let (count, bytes) = self.parked.entry(envelope.to.type_name.clone()).or_default();
        *count = count.wrapping_add_signed(sign);
        *bytes = bytes.wrapping_add_signed(sign * envelope.message.len() as i64);
    }

    /// Returns the number and the size of the messages that wait for the actors of a type.
    pub(in crate::actors) fn parked_for(&self, type_name: &str) -> (u64, u64) {
        self.parked.get(type_name).copied().unwrap_or_default()
    }

    #[inline]
    pub(in crate::actors) fn get(&self, actor: &ActorId) -> Option<&Waiter> {
        if self.lines.is_empty() { None } else { self.actors.get(actor) }
    }

    pub(in crate::actors) fn has_line(&self, cause: &Cause) -> bool {
        self.lines.contains_key(cause)
    }

    pub(in crate::actors) fn length_of(&self, cause: &Cause) -> u64 {
        self.lines.get(cause).map_or(0, SortedMap::len)
    }

    /// Returns how many actors of a type have parked messages.
    pub(in crate::actors) fn mailboxes_of(&self, type_name: &str) -> u64 {
        self.mailboxes.get(type_name).copied().unwrap_or(0)
    }

    pub(in crate::actors) fn messages_of<'a>(
        &'a self,
        actor: &'a ActorId,
    ) -> impl Iterator<Item = &'a ((ActorId, u64), Parked)> {
        self.messages
            .iter_after(Some((actor.clone(), 0)))
            .take_while(move |((to, _), _)| to == actor)
    }

    /// Returns the actor that has waited longest, of those whose cause `is_over`.
    #[inline]
    pub(in crate::actors) fn next(&self, is_over: impl Fn(&Cause) -> bool) -> Option<&ActorId> {
        let firsts = self
            .lines
            .iter()
            .filter(|(cause, _)| is_over(cause))
            .filter_map(|(_, line)| line.first());
        firsts.min().map(|(_, actor)| actor)
    }

    fn next_number(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    fn take(&mut self, actor: &ActorId) -> Option<Waiter> {
        let waiter = self.actors.remove(actor)?;
        let line = self.lines.entry(waiter.cause.clone()).or_default();
        line.remove(&waiter.turn);
        if line.len() == 0 {
            self.lines.remove(&waiter.cause);
        }
        Some(waiter)
    }

    fn put(&mut self, actor: ActorId, waiter: Waiter) {
        self.lines.entry(waiter.cause.clone()).or_default().insert(waiter.turn, actor.clone());
        self.actors.insert(actor, waiter);
    }

    /// Makes an actor wait. One that already does keeps its turn.
    pub(in crate::actors) fn wait(&mut self, actor: ActorId, cause: Cause) {
        let waiter = match self.take(&actor) {
            Some(waiter) => Waiter { cause, ..waiter },
            None => Waiter { cause, turn: self.next_number(), messages: 0 },
        };
        self.put(actor, waiter);
    }

    /// Lets the actors that wait for this cause try again.
    pub(in crate::actors) fn release(&mut self, cause: &Cause) {
        let line = self.lines.get(cause).cloned().unwrap_or_default();
        for (_, actor) in line.iter() {
            self.wait(actor.clone(), Cause::Turn);
        }
    }

    /// Keeps a message for an actor that waits.
    pub(in crate::actors) fn park(&mut self, envelope: Envelope, since: u64) {
        let key = (envelope.to.clone(), self.next_number());
        let waiter = self
            .actors
            .get_mut(&envelope.to)
            .expect("a result parks messages only for a waiting actor");
        waiter.messages += 1;
        if waiter.messages == 1 {
            *self.mailboxes.entry(envelope.to.type_name.clone()).or_default() += 1;
        }

        self.bytes += envelope.message.len() as u64;
        self.count_parked(&envelope, 1);
        self.messages.insert(key, Parked { envelope, since });
    }

    /// Ends an actor's turn, in which it may have taken its first message. It waits again if it has more.
    pub(in crate::actors) fn proceed(&mut self, actor: ActorId, takes_message: bool) {
        let Some(Waiter { mut messages, .. }) = self.take(&actor) else { return };
        if takes_message && self.remove_first_message(&actor).is_some() {
            messages -= 1;
            *self.mailboxes.entry(actor.type_name.clone()).or_default() -= u64::from(messages == 0);
        }

        if messages > 0 {
            let turn = self.next_number();
            self.put(actor, Waiter { cause: Cause::Turn, turn, messages });
        }
    }

    fn remove_first_message(&mut self, actor: &ActorId) -> Option<Parked> {
        let key = self.messages_of(actor).next().map(|(key, _)| key.clone())?;
        let parked = self.messages.remove(&key)?;
        self.bytes -= parked.envelope.message.len() as u64;
        self.count_parked(&parked.envelope, -1);
        Some(parked)
    }
}
