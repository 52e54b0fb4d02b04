//! Damages the files of the actors' engine. Unlike the log, they are not verified before the replica serves.

use crate::chaos::{
    disk,
    nemesis::{Nemesis, text},
    plan::Damage,
    replica::tail,
};
use std::{path::PathBuf, time::Duration};

/// How long the replica serves with damaged records, during which it must give no wrong reply.
const SERVES_FOR: Duration = Duration::from_secs(2);

impl Nemesis<'_> {
    /// Returns the directory of a replica's engines, which exists only with actors on disk.
    pub(in crate::chaos) fn records(&self, id: usize) -> PathBuf {
        self.group.replicas[id].data.join("actor-records")
    }

    /// Damages the records of a replica that is down, and brings it back as `docs/actors-on-disk.md` describes.
    pub(in crate::chaos) async fn damage_records(
        &mut self,
        id: usize,
        damage: Damage,
        chance: u64,
    ) -> Result<(), String> {
        let records = self.records(id);
        let engines = disk::entries(&records).map_err(text)?;
        let message = disk::damage_below(&records, damage, chance).map_err(text)?;
        self.replica(id).start().map_err(text)?;

        let Some(message) = message else { return self.group.ready(id).await };
        self.fault_log.damages.push(format!("replica {id}, actor records: {message}"));
        self.restart_if_it_exits(id).await?;

        // Damage that remains could stop this replica during a later fault, and cost the group its quorum.
        if engines.iter().any(|engine| engine.exists()) {
            self.fault_log.counts.add("damaged records replaced");
            self.lose_disk(id, Duration::ZERO).await
        } else {
            self.fault_log.counts.add("damaged records fetched again");
            self.group.ready(id).await
        }
    }

    async fn restart_if_it_exits(&mut self, id: usize) -> Result<(), String> {
        let replica = self.replica(id);
        let Some(status) = replica.ended(SERVES_FOR).await.map_err(text)? else { return Ok(()) };

        let log = tail(&replica.log, 12);
        if status.code() != Some(1) || log.contains("panicked") {
            return Err(format!(
                "replica {id} exited with {status} instead of reporting the damage:\n{log}"
            ));
        }

        replica.start().map_err(text)?;
        self.group.ready(id).await
    }
}
