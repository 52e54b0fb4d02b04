//! Makes the stored [indexes](crate::actors::state::indexes) those of this binary. The same pass applies a changed
//! retention to the workflows that have ended.

use super::{RESULT_BYTES, engine::Engine};
use crate::{
    actors::{
        ActorId,
        bugs::Bug,
        reads::catalog::list_entries,
        results::Step,
        state::{PASS_INTERVAL, record::ActorRecord},
        workflows::wake_for_retention,
    },
    util::panics::caught,
};
use std::time::Duration;
use vsr_disk::ReadError;

/// How long one tick continues a pass. Calls wait meanwhile.
const PASS_TIME: Duration = Duration::from_millis(4);

impl Engine<'_> {
    /// Announces this binary's definitions. That happens in a primary's first result, before any write.
    pub(super) fn define_indexes(&mut self) {
        self.emit(&Step::DefineIndexes(Box::new(self.fork.catalog.definitions.clone())));
        for name in Vec::from_iter(self.fork.head.indexes.passes.keys().cloned()) {
            if !self.committed.has_actors(&name) || Bug::SkipIndexPass.is_planted() {
                self.emit(&Step::IndexPass(&name, None, 0));
            }
        }
    }

    /// Visits up to `count` actors. Those that are not committed yet have this binary's entries already.
    pub(super) fn continue_pass(&mut self, count: u64) -> Result<(), ReadError> {
        // Timers and queued messages cause more ticks than the pass asks for.
        let is_due = self.commit.timestamp >= self.fork.pass_due && !self.slice.holds_deliveries;
        let first = self.fork.head.indexes.passes.first_key_value().filter(|_| is_due);
        let Some((type_name, after)) = first.map(|(name, pass)| (name.clone(), pass.after.clone())) else {
            return Ok(());
        };
        self.fork.pass_due = self.commit.timestamp + PASS_INTERVAL;
        let listing = self.committed.actor_keys(type_name.clone(), after, count as usize);
        let (keys, has_more) = self.slice.reading(|| listing.wait())?;
        let (is_over, bytes_max) =
            (self.slice.timer(PASS_TIME), self.fork.buffers.result.len() + RESULT_BYTES);
        for (key, visited) in keys.iter().zip(1..) {
            self.visit(&ActorId { key: key.clone(), type_name: type_name.clone() })?;
            if has_more && visited == keys.len() as u64
                || self.fork.buffers.result.len() >= bytes_max
                || is_over()
            {
                self.emit(&Step::IndexPass(&type_name, Some(key), visited));
                return Ok(());
            }
        }
        self.emit(&Step::IndexPass(&type_name, None, 0));
        Ok(())
    }

    /// Corrects the entries of one actor, and leaves its state as it is stored.
    fn visit(&mut self, actor: &ActorId) -> Result<(), ReadError> {
        let Some(old) = self.record(actor)? else { return Ok(()) };
        let (mut record, mut entries, binary) = (ActorRecord::of(&old), Vec::new(), self.fork.binary);
        let indexes = self.fork.catalog.indexes_of(&actor.type_name);
        if let (false, Ok(actor_type)) = (indexes.is_empty(), (binary.find)(&actor.type_name)) {
            let entered = self.slice.enter(actor.stable_hash()).map_err(|_| "it has timed out".to_owned());
            let state = entered.and_then(|()| caught(|| (actor_type.load)(&record, binary.version)));
            list_entries(indexes, actor, state.as_deref().map_err(String::as_str), &mut entries);
        }
        if entries != record.entries {
            record.set_writer(record.writer());
            self.emit(&Step::Visited(actor.into()));
            self.write(actor, Some(&old), Some(&ActorRecord { entries: &entries, ..record }));
        }

        let retention = (binary.find)(&actor.type_name).ok().and_then(|actor_type| actor_type.retention);
        if let Some(wake) = retention.and_then(|retention| wake_for_retention(&old, retention)) {
            self.emit(&Step::Visited(actor.into()));
            self.emit(&Step::Send(actor.into(), &wake));
        }
        Ok(())
    }
}
