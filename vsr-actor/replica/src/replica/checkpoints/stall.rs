//! Reports that the records cannot be read or written, and notices when that has passed.

use super::background_job::BackgroundJob;
use crate::{ErrorChain, StorageError};
use std::{sync::Arc, time::Duration};
use vsr_core::Time;
use vsr_disk::{EngineError, Records};

/// The pause before a failed read is repeated.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct Stall {
    pub(super) probe: BackgroundJob<()>,
    read: Option<(StorageError, Time)>,
    commit: Option<StorageError>,
}

impl Stall {
    pub(super) fn new() -> Self {
        Self { probe: BackgroundJob::new(), read: None, commit: None }
    }

    pub(super) fn reason(&self) -> Option<&StorageError> {
        self.commit.as_ref().or(self.read.as_ref().map(|(error, _)| error))
    }

    pub(super) fn have_reads_failed_for(&self, time: Duration, now: Time) -> bool {
        self.read.as_ref().is_some_and(|(_, since)| since.after(time) <= now)
    }

    pub(super) fn note_commit(&mut self, error: Option<EngineError>) {
        let error = error.map(|error| {
            StorageError::caused_by("cannot commit a checkpoint of the actors", error)
        });
        match (&self.commit, &error) {
            (None, Some(error)) => {
                tracing::error!(target: "vsr::actors", error = %ErrorChain(error), "writes will wait for the disk");
            }
            (Some(_), None) => {
                tracing::info!(target: "vsr::actors", "checkpoints are written again")
            }
            _ => {}
        }
        self.commit = error;
    }

    pub(super) fn watch_reads(&mut self, records: Option<&Arc<Records>>, now: Time) {
        self.probe.take();
        let Some((records, error)) = records.and_then(|records| Some((records, records.stall()?)))
        else {
            if self.read.take().is_some() {
                tracing::info!(target: "vsr::actors", "the actors on disk can be read again");
            }
            self.probe.due = None;
            return;
        };

        if self.read.is_none() {
            let error = StorageError::caused_by("cannot read the actors on disk", error);
            tracing::error!(target: "vsr::actors", error = %ErrorChain(&error), "the replica waits for its disk");
            self.read = Some((error, now));
        }
        self.probe.due.get_or_insert(now.after(PROBE_INTERVAL));
        if self.probe.is_due(now) {
            let records = records.clone();
            self.probe.start(move || records.probe());
        }
    }
}
