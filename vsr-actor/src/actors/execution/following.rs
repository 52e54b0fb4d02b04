//! Records what a feed needs beside the events: whether a type had actors before its first one, and its deletions.

use super::engine::Engine;
use crate::actors::{model::ActorId, results::Step};

impl Engine<'_> {
    /// Makes a type record its deletions, because a feed asks for them.
    pub(super) fn follow(&mut self, type_name: &str) {
        if !self.fork.head.followed.contains_key(type_name) && self.can_follow(type_name) {
            self.emit(&Step::Follow(type_name, None));
        }
    }

    /// Call this before an actor that has published is stored.
    pub(super) fn begin_events(&mut self, type_name: &str) {
        let has_published = self.fork.head.followed.get(type_name).is_some_and(Option::is_some);
        if !has_published && self.can_follow(type_name) {
            let has_actors =
                self.committed.has_actors(type_name) || self.fork.overlay.has_actors(type_name);
            self.emit(&Step::Follow(type_name, Some(has_actors)));
        }
    }

    /// Workflows are left out, because each publishes its end, and expires in the ordinary course of things.
    fn can_follow(&self, type_name: &str) -> bool {
        self.fork.head.format.records_deletions()
            && !self.fork.head.workflows.contains_key(type_name)
    }

    /// A deletion is stored as an event without bytes, which no value is encoded as.
    pub(super) fn announce_deletion(&mut self, actor: &ActorId) {
        if self.fork.head.followed.contains_key(&actor.type_name) {
            self.emit(&Step::Event(&[]));
            #[cfg(feature = "inject")]
            crate::actors::handler::journal::announces_deletion(self.fork.head.history.head());
        }
    }
}
