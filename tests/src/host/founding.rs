//! Starts a new history on a host's disk (rule R10).

use super::Host;
use crate::disk::Fate;
use vsr_core::{Now, Remains, Restored};

/// How a history starts. Other machines are named by their position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Founding {
    /// From the replica's own data, as the successor of its group.
    Force,
    /// From the data of another machine, in a new cluster.
    Copy(usize),
    /// From the data of another machine, in the same cluster: a second restore at one address gets the
    /// cluster id of the first.
    Restore(usize),
    /// From an initial state, in the same cluster.
    Seed,
    /// From an empty disk, with itself as the only peer.
    Alone,
}

impl Host {
    /// Replaces the disk with that of a new group of one. `source` is what the disk that `founding` names
    /// holds.
    pub(crate) fn found(
        &mut self,
        now: Now,
        founding: Founding,
        mut source: Restored,
        seed: u64,
    ) -> Result<(), String> {
        (self.stopped, self.failed) = (None, None);
        match (founding, &mut source.record) {
            (Founding::Alone, _) => {
                (self.config.joins, self.config.members) = (false, vec![self.id()]);
                self.disk.wipe();
                return Ok(());
            }
            (Founding::Restore(_), Some(record)) => record.cluster.0 += 1,
            (Founding::Copy(_), _) => self.config.cluster.0 += 1,
            _ => {}
        }
        let mut remains = match founding {
            Founding::Seed => Remains::empty(&self.binary_config()),
            _ => Remains::new(source).map_err(|error| error.to_string())?,
        };
        let mut machine = self.subject.machine();
        if let Some(snapshot) = remains.snapshot() {
            let state = snapshot.state().read(0, usize::MAX).map_err(|error| error.to_string())?;
            machine.restore(&state).map_err(|violation| violation.to_string())?;
        }
        while let Some((entry, range)) = remains.next_run() {
            for index in range {
                machine.apply(&entry, index).map_err(|violation| violation.to_string())?;
            }
        }
        self.config.seed = seed;
        let state = machine.snapshot().map_err(|violation| violation.to_string())?;
        let write = remains.found(&self.binary_config(), now.unix, state);
        self.config.cluster =
            write.record.as_ref().map_or(self.config.cluster, |record| record.cluster);
        self.disk.wipe();
        self.disk.open().map_err(|failure| failure.to_string())?;
        let id = write.id;
        self.disk.submit(write);
        self.disk.complete(id);
        self.disk.end(Fate::Lost);
        Ok(())
    }
}
