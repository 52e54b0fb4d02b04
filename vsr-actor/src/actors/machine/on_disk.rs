//! Lets the replica keep the actors on disk, and restores them from each of their forms.

use super::Actors;
use crate::{
    actors::{handler::type_list::ActorTypes, state::State},
    encoding::on_disk::{DiskStatus, Failed, OnDisk, Plan, Unsaved},
    util::entropy,
};
use std::{io::Read, sync::Arc};
use vsr_core::OpNumber;
use vsr_disk::{Checkpoint, Records, RecordsConfig, Stream};

/// Where the checkpoints of the actors go.
pub(in crate::actors) struct Disk {
    records_config: RecordsConfig,
    /// The checkpoint that the next restore reads.
    opened: Option<Arc<Checkpoint>>,
}

impl<T: ActorTypes, const VERSION: u32> Actors<T, VERSION> {
    pub(in crate::actors) fn replace_state(&mut self, from: &mut dyn Read) -> Result<(), Failed> {
        // The replica never returns to the old state, so that need not stay in memory meanwhile.
        if let Some(records) = self.records() {
            records.close();
        }
        let is_on_disk = self.state.is_on_disk;
        self.state = State { is_on_disk, ..State::default() };
        self.listed.take();

        let mut state = self.read_state(from)?;
        if state.below.is_none() {
            state.finish_restore()?;
        }
        self.state = State { is_on_disk, ..state };
        self.check_restored()
    }

    /// Reads a checkpoint, a stream of records or a plain snapshot, as its first bytes indicate.
    fn read_state(&mut self, from: &mut dyn Read) -> Result<State, Failed> {
        let mut start = Vec::new();
        from.take(Stream::MAGIC.len() as u64).read_to_end(&mut start)?;
        let from = &mut start.chain(from);

        let state = match &mut self.disk {
            Some(disk) if start == Checkpoint::MAGIC => {
                let checkpoint = match disk.opened.take() {
                    Some(opened) => opened,
                    None => Checkpoint::open(&disk.records_config, from, false)?,
                };
                State::of_checkpoint(&checkpoint)?
            }
            None if start == Checkpoint::MAGIC => return Err(NO_RECORDS.into()),
            Some(disk) if start == Stream::MAGIC => {
                State::load(Stream::read(from)?, &disk.records_config, entropy())?
            }
            None if start == Stream::MAGIC => State::read_stream(Stream::read(from)?)?,
            _ => State::read(from)?,
        };
        Ok(state)
    }
}

const NO_RECORDS: &str = "this snapshot has only the changes to actors on disk. Use a backup, or the whole data \
    directory with a `FileLog` and the feature `disk` of vsr-actor";

impl<T: ActorTypes, const VERSION: u32> OnDisk for Actors<T, VERSION> {
    fn attach(&mut self, records_config: RecordsConfig, opened: Option<Arc<Checkpoint>>) {
        self.state.is_on_disk = records_config.engine_set.directory().is_some();
        self.disk = Some(Disk { records_config, opened });
    }

    fn records(&self) -> Option<&Arc<Records>> {
        self.state.below.as_ref().map(|below| &below.records)
    }

    fn checkpoint(&mut self) -> Option<Plan> {
        // Until the switch to format 2, the previous release must be able to read every snapshot.
        let disk = self.disk.as_ref().filter(|_| self.state.has_results())?;
        Some(self.state.checkpoint(&|| Records::new(disk.records_config.clone(), entropy())))
    }

    fn release(&mut self) -> Option<Box<dyn Send>> {
        self.state.release().map(|layers| Box::new(layers) as _)
    }

    fn unsaved(&self) -> Unsaved {
        self.state.unsaved()
    }

    fn actor_count(&self) -> u64 {
        self.state.store.totals.actors.values().sum()
    }

    fn may_rewrite(&self) -> bool {
        self.state.head.format.erases()
    }

    fn erasure(&self) -> Option<u64> {
        self.state.head.erasures.last
    }

    fn erased_replies(&self) -> OpNumber {
        let head = &self.state.head;
        let position = head.erasures.replies_through;
        // A group that was seeded from another starts with low numbers again.
        OpNumber(if head.history.contains(position) { position.op } else { 0 })
    }

    fn disk_status(&mut self) -> &mut DiskStatus {
        &mut self.disk_status
    }
}
