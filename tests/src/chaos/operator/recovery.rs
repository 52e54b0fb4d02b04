//! The tasks that handle directories: rollback, wipe, restore and force.

use super::{
    NEEDS_OPERATOR, Operator, Outcome, POLL_INTERVAL, TIMEOUT,
    command::ask,
    fleet::{Process, Role, Site},
    tasks::Fate,
};
use crate::chaos::{disk, nemesis::text, replica::readiness, verify::same_place};
use std::{fs, path::PathBuf, time::Duration};
use tokio::time::{Instant, sleep, timeout};

/// The run's only backup, relative to its directory. Restoring the same file again is part of the
/// carelessness.
const BACKUP: &str = "backup";
/// How long a stray process runs beside the group. Replicas redial at least once a second.
const STRAY_FOR: Duration = Duration::from_secs(3);

/// A copy of a replica's directory.
pub(super) struct DiskCopy {
    of: Process,
    path: PathBuf,
    /// Whether the replica was the only voter at the time.
    alone: bool,
}

impl Operator {
    /// Copies the primary's directory as a snapshot of its virtual machine would, if the current operation
    /// ends with a rollback.
    pub(super) async fn copy_primary(&mut self) -> Outcome {
        let Some(copies) = &mut self.copies else { return Ok(()) };
        let primary = self.fleet.primary().await?;
        let alone =
            self.fleet.members().await?.roles().iter().filter(|(_, votes)| *votes).count() == 1;
        if let Some(earlier) = copies.iter().find(|copy| copy.of == primary)
            && (earlier.alone || (!alone && self.random.chance(500)))
        {
            return Ok(());
        }
        let path = self.fleet.root.join(self.fleet.name(primary) + ".copy");
        self.fleet.freeze(primary).await?;
        disk::copy(&self.fleet[primary].replica.data, &path).map_err(text)?;
        self.fleet.note(&format!("copy to {}", path.display()));
        self.fleet.wake(primary).await?;
        copies.retain(|copy| copy.of != primary);
        copies.push(DiskCopy { of: primary, path, alone });
        Ok(())
    }

    /// Puts one of the copies back, preferably that of the current primary.
    pub(super) async fn roll_back(&mut self) -> Outcome {
        let Some(copies) = self.copies.take() else { return Ok(()) };
        self.fleet.all_ready().await?;
        let primary = self.fleet.primary().await?;
        let usable = copies.iter().filter(|copy| self.fleet[copy.of].role == Role::Voter);
        if let Some(copy) = usable.max_by_key(|copy| (copy.alone, copy.of == primary)) {
            self.put_back(copy).await?;
        }
        copies.iter().try_for_each(|copy| fs::remove_dir_all(&copy.path)).map_err(text)
    }

    async fn put_back(&mut self, copy: &DiskCopy) -> Outcome {
        self.counts.add("rollback");
        // No protocol can keep a write that only the rolled-back replica and one other had, so all replicas
        // catch up first.
        self.write_at_any_member().await?;
        let clients = self.clients.clone();
        let paused = clients.pause().await;
        same_place(&self.fleet.voter_replicas()).await?;
        let stopped = if self.random.chance(500) { self.fleet.voters() } else { vec![copy.of] };
        for process in &stopped {
            self.fleet.kill(*process).await?;
        }
        drop(paused);
        disk::copy(&copy.path, &self.fleet[copy.of].replica.data).map_err(text)?;
        self.fleet.note(&format!("roll back to {}", copy.path.display()));
        for process in stopped.into_iter().filter(|process| !(copy.alone && *process == copy.of)) {
            self.fleet.start(process)?;
        }
        if copy.alone {
            self.start_without_its_history(copy.of).await?;
        }
        Ok(())
    }

    pub(super) async fn wipe(&mut self) -> Outcome {
        let process = self.choose_oldest_or_any();
        self.fleet.kill(process).await?;
        fs::remove_dir_all(&self.fleet[process].replica.data).map_err(text)?;
        self.fleet.note(&format!("wipe {}", self.fleet.name(process)));
        self.start_without_its_history(process).await
    }

    /// The oldest voter is the one most likely to have a founder's flags and address.
    fn choose_oldest_or_any(&mut self) -> Process {
        let voters = self.fleet.voters();
        if self.random.chance(600) { voters[0] } else { self.random.pick(&voters) }
    }

    /// Starts a member whose directory knows nothing of the other voters. It may catch up with the group.
    /// Otherwise it must not keep serving alone and must not exit as if all were well, and the operator
    /// replaces it.
    async fn start_without_its_history(&mut self, process: Process) -> Outcome {
        let name = self.fleet.name(process);
        // With `--join` and no reachable contact, the replica waits before it creates its directory.
        fs::create_dir_all(&self.fleet[process].replica.data).map_err(text)?;
        // The longer it was down, the less often the others dial it, and the longer it is alone.
        sleep(Duration::from_millis(self.random.below(2500))).await;
        self.fleet.start_without_clients(process)?;
        // Writes that no client sees: with them, its log differs from the group's.
        let writes = async {
            loop {
                ask(self.fleet[process].replica.redis, "SET stray 1").await;
                sleep(POLL_INTERVAL).await;
            }
        };
        let _ = timeout(STRAY_FOR, writes).await;
        if self.serves_outside_the_group(process).await? {
            return Err(format!(
                "{name} lost its history, and still serves beside the group after {TIMEOUT:?}"
            ));
        }
        if readiness(self.fleet[process].replica.admin).await.is_ok() {
            self.fleet.kill(process).await?;
            return self.fleet.start(process);
        }
        match self.fleet[process].replica.has_ended().map_err(text)? {
            Some(status) if status.code() != Some(NEEDS_OPERATOR) => Err(format!(
                "{name} lost its history, and exited with {status} instead of {NEEDS_OPERATOR}"
            )),
            _ => self.replace(process, Fate::Lost).await,
        }
    }

    /// Returns whether a process stays ready for the whole timeout with other members than the group's.
    pub(super) async fn serves_outside_the_group(&self, process: Process) -> Outcome<bool> {
        let deadline = Instant::now() + TIMEOUT;
        while readiness(self.fleet[process].replica.admin).await.is_ok()
            && self.fleet.members_at(process).await != Some(self.fleet.members().await?)
        {
            if Instant::now() >= deadline {
                return Ok(true);
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(false)
    }

    pub(super) async fn back_up(&self, process: Process) -> Outcome {
        let admin = self.fleet[process].replica.admin.to_string();
        match self.fleet.offline(&["backup", "--to", BACKUP, "--admin", &admin]).await? {
            (true, _) => Ok(()),
            (false, output) => Err(format!("backup failed: {output}")),
        }
    }

    /// Restores the backup into a new directory, and returns a process with the flags that `restore` prints.
    pub(super) async fn restore(&mut self, id: u32, site: Site, role: Role) -> Outcome<Process> {
        let peer = format!("{id}={}", site.peer);
        let process = self.fleet.add(id, site, vec!["--peer".to_owned(), peer.clone()], role);
        let data = self.fleet.name(process);
        let (succeeded, output) = self
            .fleet
            .offline(&["restore", "--from", BACKUP, "--data", &data, "--peer", &peer])
            .await?;
        if !succeeded {
            return Err(format!("restore failed: {output}"));
        }
        if let Some((_, rest)) = output.split_once("--cluster-id ") {
            let cluster = rest.chars().take_while(char::is_ascii_digit).collect();
            self.fleet[process].flags.extend(["--cluster-id".to_owned(), cluster]);
        }
        Ok(process)
    }

    /// The operator takes one dead replica for a dead group. The majority must not be affected.
    pub(super) async fn restore_beside_the_group(&mut self) -> Outcome {
        let member = self.choose_oldest_or_any();
        if !self.fleet.root.join(BACKUP).exists() {
            self.back_up(member).await?;
        }
        self.fleet.kill(member).await?;
        let rival =
            self.restore(self.fleet[member].id, self.fleet[member].site, Role::Retired).await?;
        self.fleet.start_without_clients(rival)?;
        sleep(STRAY_FOR).await;
        let written = self.write_at_any_member().await;
        written.map_err(|cause| format!("a restored replica stopped the group: {cause}"))?;
        self.fleet.discard(rival).await?;
        self.fleet.start(member)
    }

    pub(super) async fn force_beside_the_group(&mut self, member: Process) -> Outcome {
        self.fleet.kill(member).await?;
        let data = self.fleet.name(member);
        let mut arguments = vec!["force", "--yes", "--data", &data];
        let (flags, _) = self.fleet[member].flags.as_chunks();
        let peers = flags.iter().filter(|[name, _]| name == "--peer");
        arguments.extend(peers.flatten().map(String::as_str));
        if let (true, output) = self.fleet.offline(&arguments).await? {
            return Err(format!(
                "force succeeded on {data} although the majority is alive: {output}"
            ));
        }
        self.fleet.start(member)
    }
}
