//! The tasks that create a group and change its members.

use super::{
    NEEDS_OPERATOR, Operator, Outcome, TIMEOUT,
    command::Command,
    fleet::{Process, Role, SPARE_SITES, Site},
    plan::{Origin, ResizeStep, Task, resize_steps},
};
use crate::chaos::nemesis::text;
use std::time::Duration;
use tokio::time::sleep;

/// Several heartbeat timeouts: after this time the group must know that a voter is dead.
const NOTICED_AFTER: Duration = Duration::from_secs(1);
/// How long a retired process runs after waking up, unless it exits by itself.
const FORGOTTEN_FOR: Duration = Duration::from_secs(2);

/// What happens to the old process during a replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// It is killed, and its disk is lost.
    Lost,
    /// It is killed, and a supervisor restarts it after the replacement.
    Restarted,
    /// It freezes, and resumes after the replacement.
    Frozen,
}

impl Operator {
    /// Starts the founders.
    pub(super) async fn found(&mut self, origin: Origin) -> Outcome {
        let count = if origin == Origin::Founded { self.size } else { 1 };
        let sites = self.fleet.free_sites();
        let founders = || (0..).zip(&sites[..count]);
        let flags: Vec<_> = founders()
            .flat_map(|(id, site)| ["--peer".to_owned(), format!("{id}={}", site.peer)])
            .collect();
        for (id, site) in founders() {
            let founder = self.fleet.add(id, *site, flags.clone(), Role::Voter);
            self.fleet.start(founder)?;
        }
        self.fleet.all_ready().await?;
        if origin == Origin::Restored {
            let original = self.fleet.voters()[0];
            self.back_up(original).await?;
            self.fleet.discard(original).await?;
            let restored = self.restore(0, sites[1], Role::Voter).await?;
            self.fleet.start(restored)?;
            self.fleet.ready(restored).await?;
        }
        Ok(())
    }

    /// Adds voters until the group has its size.
    pub(super) async fn grow(&mut self) -> Outcome {
        while self.fleet.voters().len() < self.size {
            let learner = self.add_learner().await?;
            self.promote(learner).await?;
        }
        self.fleet.all_ready().await
    }

    pub(super) async fn perform(&mut self, task: Task) -> Outcome {
        let chosen = self.choose_voter().await?;
        match task {
            Task::Move => {
                let site = self.free_site();
                self.relocate(chosen, site).await
            }
            Task::Swap => {
                let mut others = self.fleet.voters();
                others.retain(|process| *process != chosen);
                let other = self.random.pick(&others);
                let (first, second) = (self.fleet[chosen].site, self.fleet[other].site);
                for (process, site) in
                    [(chosen, self.free_site()), (other, first), (chosen, second)]
                {
                    self.relocate(process, site).await?;
                }
                Ok(())
            }
            Task::Replace(count) => {
                let mut candidates = self.fleet.voters();
                for _ in 0..count {
                    let old = candidates.swap_remove(self.random.index(candidates.len()));
                    let fate = self.random.pick(&[Fate::Lost, Fate::Restarted, Fate::Frozen]);
                    self.replace(old, fate).await?;
                }
                Ok(())
            }
            Task::Resize => self.resize().await,
            Task::Wipe => self.wipe().await,
            Task::Restore => self.restore_beside_the_group().await,
            Task::Force => self.force_beside_the_group(chosen).await,
            Task::PowerFailure => {
                self.fleet.kill_all().await?;
                self.fleet.voters().into_iter().try_for_each(|process| self.fleet.start(process))
            }
        }
    }

    /// Returns a random voter, with a preference for the primary.
    async fn choose_voter(&mut self) -> Outcome<Process> {
        let voters = self.fleet.voters();
        let (any, primary) = (self.random.pick(&voters), self.fleet.primary().await?);
        Ok(if self.random.chance(250) && voters.contains(&primary) { primary } else { any })
    }

    fn free_site(&mut self) -> Site {
        self.random.pick(&self.fleet.free_sites())
    }

    fn free_id(&mut self) -> u32 {
        let ids = self.fleet.free_ids();
        if self.random.chance(300) { self.random.pick(&ids) } else { ids[ids.len() - 1] }
    }

    pub(super) async fn take_voter_down(&mut self) -> Outcome {
        let voter = self.choose_voter().await?;
        self.counts.add("dead voter");
        self.fleet.kill(voter).await?;
        self.absent = Some(voter);
        sleep(NOTICED_AFTER).await;
        self.write_at_any_member().await
    }

    pub(super) async fn bring_voter_back(&mut self) -> Outcome {
        self.absent.take().map_or(Ok(()), |voter| self.fleet.start(voter))
    }

    async fn relocate(&mut self, process: Process, site: Site) -> Outcome {
        self.fleet.kill(process).await?;
        self.fleet[process].site = site;
        let command = Command::Move(self.fleet[process].id, site.peer.to_string());
        let accepted_early = self.random.chance(200) && self.attempt(&command).await?;
        self.fleet.start(process)?;
        if !accepted_early {
            self.command(&command).await?;
        }
        self.fleet.all_ready().await
    }

    /// Starts a process with an empty directory and `--join`.
    fn join(&mut self, id: u32, site: Site) -> Outcome<Process> {
        let contact = self.random.pick(&self.fleet.awake_voters());
        let flags = vec!["--join".to_owned(), self.fleet[contact].site.peer.to_string()];
        let newcomer = self.fleet.add(id, site, flags, Role::Newcomer);
        self.fleet.start(newcomer)?;
        Ok(newcomer)
    }

    async fn add_learner(&mut self) -> Outcome<Process> {
        let (id, site) = (self.free_id(), self.free_site());
        let learner = self.join(id, site)?;
        self.command(&Command::Add(id, site.peer.to_string())).await?;
        Ok(learner)
    }

    async fn promote(&mut self, learner: Process) -> Outcome {
        self.command(&Command::Promote(self.fleet[learner].id)).await?;
        self.fleet[learner].role = Role::Voter;
        Ok(())
    }

    async fn resize(&mut self) -> Outcome {
        let mut learners = Vec::new();
        // With a founder among the last voters, a rollback or a wipe can later find it alone.
        let mut candidates = self.fleet.voters();
        if self.random.chance(500) {
            candidates.remove(0);
        }
        for step in resize_steps(&mut self.random, self.size, SPARE_SITES) {
            match step {
                ResizeStep::Add(_) => learners.push(self.add_learner().await?),
                ResizeStep::Promote(number) => self.promote(learners[number]).await?,
                ResizeStep::Remove => {
                    let voter = candidates.swap_remove(self.random.index(candidates.len()));
                    self.remove(voter).await?;
                }
            }
        }
        Ok(())
    }

    async fn remove(&mut self, voter: Process) -> Outcome {
        self.command(&Command::Remove(self.fleet[voter].id)).await?;
        self.fleet[voter].role = Role::Retired;
        if self.absent.take_if(|absent| *absent == voter).is_some() {
            self.fleet.start(voter)?;
        }
        self.let_retired_process_run(voter).await
    }

    /// Gives the seat of `old` to a new process. The id and the address may change, and the operator first
    /// tries without telling the group the new address.
    pub(super) async fn replace(&mut self, old: Process, fate: Fate) -> Outcome {
        let old_id = self.fleet[old].id;
        let id = if self.random.chance(500) { old_id } else { self.free_id() };
        let keeps_site = fate == Fate::Lost && self.random.chance(500);
        let site = if keeps_site { self.fleet[old].site } else { self.free_site() };
        self.fleet[old].role = Role::Retired;
        match fate {
            Fate::Lost => self.fleet.discard(old).await?,
            Fate::Restarted => self.fleet.kill(old).await?,
            Fate::Frozen => self.fleet.freeze(old).await?,
        }
        let new = self.join(id, site)?;
        let command = Command::Replace { old: old_id, new: id };
        let skips_the_address = self.random.chance(600);
        if !(skips_the_address && self.attempt(&command).await?) {
            self.complete_replacement(new, &command).await?;
        }
        self.fleet[new].role = Role::Voter;
        self.fleet.all_ready().await?;
        if fate != Fate::Lost {
            self.counts.add("replaced process that wakes up");
            self.fleet.wake(old).await?;
            self.let_retired_process_run(old).await?;
        }
        Ok(())
    }

    /// Replaces a replica as documented: the group learns the address first.
    async fn complete_replacement(&mut self, new: Process, replace: &Command) -> Outcome {
        let (id, address) = (self.fleet[new].id, self.fleet[new].site.peer.to_string());
        let is_member = self.fleet.members().await?.get(id).is_some();
        self.command(&if is_member {
            Command::Move(id, address)
        } else {
            Command::Add(id, address)
        })
        .await?;
        self.command(replace).await
    }

    /// A retired process exits when a member tells it about its removal. It may never reach one, but it must
    /// not be ready.
    async fn let_retired_process_run(&mut self, process: Process) -> Outcome {
        let name = self.fleet.name(process);
        match self.fleet[process].replica.ended(FORGOTTEN_FOR).await.map_err(text)? {
            // The second code is for a start on a directory that already knows about the removal.
            Some(status) if matches!(status.code(), Some(0 | NEEDS_OPERATOR)) => {}
            Some(status) => return Err(format!("{name} was removed, and exited with {status}")),
            None if self.serves_outside_the_group(process).await? => {
                return Err(format!("{name} was removed, and is still ready after {TIMEOUT:?}"));
            }
            None => {}
        }
        self.fleet.discard(process).await
    }
}
