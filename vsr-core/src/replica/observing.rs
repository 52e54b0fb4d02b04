//! Reports events to the host. Step events, which occur for every message or operation, can be switched off.

use super::Replica;
use crate::{
    effect::Effect,
    entry::Entry,
    event::Event,
    id::{Hash, OpNumber},
};

impl Replica {
    /// Sets whether the replica reports step events, which occur for every message, turn or operation. The
    /// default is `true`.
    ///
    /// A host without observers can switch them off to save their cost. Other [`Event`]s are always reported,
    /// and the protocol is not affected.
    pub fn set_observed(&mut self, observed: bool) {
        self.observed = observed;
    }

    /// Declares that every [`Effect::Append`] is durable before the host performs the next effect, as with a
    /// log in memory. The default is `false`.
    ///
    /// The effects that depend on a write then follow it in the same turn, and the host does not report
    /// [`Input::Persisted`](crate::Input::Persisted).
    pub fn set_writes_at_once(&mut self, writes_at_once: bool) {
        self.writes_at_once = writes_at_once;
    }

    /// Returns the op-number before the first entry of the log, and the hash at that point.
    #[doc(hidden)]
    #[must_use]
    pub fn log_start(&self) -> (OpNumber, Hash) {
        let base = self.log.base();
        (base, self.log.hash_at(base).expect("the log knows where it begins"))
    }

    /// Returns the entries after `op` that the log still has, and whether each is committed. Unlike those of
    /// [`Effect::Commit`], they include registrations and reconfigurations, so they form a chain.
    #[doc(hidden)]
    pub fn log_after(&self, op: OpNumber) -> impl Iterator<Item = (&Entry, bool)> {
        let entries = self.log.entries_after(op.max(self.log.base()));
        entries.map(|entry| (entry, entry.last() <= self.commit))
    }

    /// Reports an event unconditionally.
    pub(super) fn observe(&mut self, event: Event) {
        self.out.push(Effect::Observe(event));
    }

    /// Reports an event that occurs for every message or operation, unless the host has switched those off.
    pub(super) fn observe_step(&mut self, event: Event) {
        if self.observed {
            self.observe(event);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClientId, Config, Input, Now, Origin, ReplicaId, Request, Restored};
    use alloc::{format, string::String, vec, vec::Vec};

    /// Returns the effects of a group of one, from its start to the registration of a client.
    fn effects(observed: bool) -> Vec<Effect> {
        let now = Now::default();
        let mut effects = Vec::new();
        let mut all = Vec::new();
        let config = Config::new(ReplicaId(0), vec![ReplicaId(0)]);
        let mut replica =
            Replica::start(now, config, Restored::default(), &mut effects).expect("it is new");
        replica.set_observed(observed);

        let origin = Origin::Register { client: ClientId(1) };
        for input in [Input::Timer, Input::Request(Request::new(origin, bytes::Bytes::new()))] {
            replica.step(now, input, &mut effects);
            loop {
                replica.end_turn(now, &mut effects);
                let done = core::mem::take(&mut effects);
                if done.is_empty() {
                    break;
                }
                for effect in &done {
                    if let Effect::Append(write) = effect {
                        replica.step(now, Input::Persisted(write.id), &mut effects);
                    }
                }
                all.extend(done);
            }
        }

        all
    }

    #[test]
    fn an_unobserved_replica_omits_only_the_events_of_single_steps() {
        let is_step = |effect: &Effect| {
            matches!(
                effect,
                Effect::Observe(
                    Event::Appended { .. }
                        | Event::PrepareSent { .. }
                        | Event::QuorumReached { .. }
                        | Event::CommitAdvanced { .. }
                )
            )
        };
        let lines = |effects: Vec<Effect>| -> Vec<String> {
            effects.iter().map(|effect| format!("{effect:?}")).collect()
        };

        let mut heard = effects(true);
        assert_eq!(heard.iter().filter(|effect| is_step(effect)).count(), 4);
        heard.retain(|effect| !is_step(effect));
        assert_eq!(lines(heard), lines(effects(false)));
    }
}
