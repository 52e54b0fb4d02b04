//! Delivers membership commands in each [`Manner`], and checks every `OK` against `VSR.MEMBERS`.

use super::{
    Operator, Outcome, POLL_INTERVAL, TIMEOUT,
    command::{Command, InFlight, ask, is_ok},
    fleet::Process,
    plan::Manner,
};
use crate::{chaos::replica::readiness, resp_client::Reply};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a command is repeated if the group has the right to refuse it.
const GIVE_UP_AFTER: Duration = Duration::from_millis(1500);

impl Operator {
    /// Delivers a command that the group must accept sooner or later.
    pub(super) async fn command(&mut self, command: &Command) -> Outcome {
        if self.attempt(command).await? {
            return Ok(());
        }
        self.bring_voter_back().await?;
        self.insist(command).await
    }

    /// Delivers a command that the group may refuse, and returns whether it took effect.
    pub(super) async fn attempt(&mut self, command: &Command) -> Outcome<bool> {
        self.copy_primary().await?;
        let manner = if self.careless { Manner::draw(&mut self.random) } else { Manner::Once };
        let accepted =
            self.deliver(command, manner).await? || self.repeat(command, GIVE_UP_AFTER).await?;
        if let Some(absent) = self.absent {
            // The group worked without this voter, so it must refuse any change after which it would not.
            let problem =
                format!("{command} stopped the group while {} was down", self.fleet.name(absent));
            self.write_at_any_member().await.map_err(|cause| format!("{problem}: {cause}"))?;
        }
        Ok(accepted)
    }

    /// Repeats a command until it succeeds.
    pub(super) async fn insist(&mut self, command: &Command) -> Outcome {
        match self.repeat(command, TIMEOUT).await? {
            true => Ok(()),
            false => Err(format!("{command} did not succeed within {TIMEOUT:?}")),
        }
    }

    async fn repeat(&mut self, command: &Command, time: Duration) -> Outcome<bool> {
        let deadline = Instant::now() + time;
        loop {
            if let Some(primary) = self.fleet.current_primary().await
                && self.send(primary, command).await?
            {
                return Ok(true);
            }
            if self.has_taken_its_seat(command).await {
                return Ok(true);
            }
            if Instant::now() >= deadline {
                return Ok(false);
            }
            sleep(5 * POLL_INTERVAL).await;
        }
    }

    /// `VSR.REPLACE 2 2` is the only command that returns an error when it is repeated. Its success shows in
    /// the new process.
    async fn has_taken_its_seat(&self, command: &Command) -> bool {
        let Command::Replace { old, new } = command else { return false };
        let successor =
            self.fleet.awake_members().into_iter().find(|it| self.fleet[*it].id == *new);
        match successor {
            Some(successor) if old == new => {
                readiness(self.fleet[successor].replica.admin).await.is_ok()
            }
            _ => false,
        }
    }

    /// Returns whether a reply was `OK`.
    async fn deliver(&mut self, command: &Command, manner: Manner) -> Outcome<bool> {
        let primary = self.fleet.primary().await?;
        let mut backups = self.fleet.awake_voters();
        backups.retain(|process| *process != primary);
        let (line, redis) = (command.to_string(), self.fleet[primary].replica.redis);
        let manner = match manner {
            Manner::AfterHandover if backups.is_empty() => Manner::Once,
            // The backups must be a majority. A voter that is being replaced is not in the list, but still
            // counts for the group.
            Manner::PrimaryStranded
                if 2 * backups.len() <= self.fleet.voters().len().max(self.size) =>
            {
                Manner::PrimaryKilled
            }
            manner => manner,
        };
        self.counts.add(manner.name());
        self.fleet.note(&format!("{}: {command}", manner.name()));
        match manner {
            Manner::Once => self.send(primary, command).await,
            Manner::Repeated => {
                let replies = InFlight::send(redis, &[&line, &line]).await.replies().await;
                self.check_replies(primary, command, &replies).await
            }
            Manner::Everywhere => {
                let mut sent = Vec::new();
                for process in self.fleet.awake_voters().repeat(2) {
                    sent.push((
                        process,
                        InFlight::send(self.fleet[process].replica.redis, &[&line]).await,
                    ));
                }
                let mut accepted = false;
                for (process, in_flight) in sent {
                    accepted |=
                        self.check_replies(process, command, &in_flight.replies().await).await?;
                }
                Ok(accepted)
            }
            Manner::AfterChange => {
                let first = self.harmless_change(primary).await?;
                let replies =
                    InFlight::send(redis, &[&first.to_string(), &line]).await.replies().await;
                // The second command may undo the first, so only the second is checked.
                self.fleet.note(&format!("{first}: {:?}", replies[0]));
                self.check_replies(primary, command, &replies[1..]).await
            }
            Manner::AfterHandover => {
                let next = self.random.pick(&backups);
                self.send(primary, &Command::Lead(self.fleet[next].id)).await?;
                self.send(next, command).await
            }
            Manner::HangUp => {
                drop(InFlight::send(redis, &[&line]).await);
                Ok(false)
            }
            Manner::PrimaryKilled => {
                let in_flight = InFlight::send(redis, &[&line]).await;
                sleep(Duration::from_micros(self.random.delay(4000))).await;
                self.fleet.kill(primary).await?;
                let replies = in_flight.replies().await;
                self.fleet.start(primary)?;
                self.fleet.primary().await?;
                self.check_replies(primary, command, &replies).await
            }
            Manner::PrimaryStranded => self.strand(primary, &backups, command).await,
        }
    }

    async fn strand(
        &mut self,
        primary: Process,
        backups: &[Process],
        command: &Command,
    ) -> Outcome<bool> {
        // Killed and not frozen: a frozen backup would find the proposal in its socket later.
        for backup in backups {
            self.fleet.kill(*backup).await?;
        }
        let in_flight =
            InFlight::send(self.fleet[primary].replica.redis, &[&command.to_string()]).await;
        sleep(Duration::from_millis(self.random.range(10, 100))).await;
        self.fleet.freeze(primary).await?;
        for backup in backups {
            self.fleet.start(*backup)?;
        }
        let successor = self.fleet.primary().await?;
        let other = self.harmless_change(successor).await?;
        self.repeat(&other, GIVE_UP_AFTER).await?;
        self.fleet.wake(primary).await?;
        self.check_replies(primary, command, &in_flight.replies().await).await
    }

    /// Returns a change that starts an epoch without other effects: it moves a member to another spelling of
    /// its address.
    pub(super) async fn harmless_change(&self, process: Process) -> Outcome<Command> {
        let (id, address) = (self.fleet[process].id, self.fleet[process].site.peer);
        let members = self.fleet.members().await?;
        let is_plain = members.get(id).is_some_and(|member| member.address == address.to_string());
        let padding = if is_plain { "0" } else { "" };
        Ok(Command::Move(id, format!("{}:{padding}{}", address.ip(), address.port())))
    }

    async fn send(&self, process: Process, command: &Command) -> Outcome<bool> {
        let reply = ask(self.fleet[process].replica.redis, &command.to_string()).await;
        self.check_replies(process, command, &[reply]).await
    }

    /// Returns whether a reply is `OK`, and fails if that `OK` is not true.
    async fn check_replies(
        &self,
        from: Process,
        command: &Command,
        replies: &[Reply],
    ) -> Outcome<bool> {
        let name = self.fleet.name(from);
        self.fleet.note(&format!("{command} at {name}: {replies:?}"));
        if !replies.iter().any(is_ok) {
            return Ok(false);
        }
        let members = self.fleet.members().await?;
        if command.holds_in(&members) {
            return Ok(true);
        }
        Err(format!("{name} answered {command} with OK, but VSR.MEMBERS shows {members}"))
    }
}
