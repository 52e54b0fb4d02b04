//! The command `reconcile`: gives a restored group its halves of the transfers that its archive or the other groups remember.
//!
//! Both halves of a transfer have a permanent record, and move money only once. So an operator repeats it until nothing is left.
//!
//! Credits come first and debits last. In between, each account has at least the money that it had originally, so every
//! lost request that the operator repeats succeeds again.

use crate::{
    credit::{Apply, Credit},
    debit::{Outgoing, Take},
    groups::Groups,
    recorded::Recorded,
    settings::Settings,
    table::Group,
    transfer::Transfer,
    values::tenant_of,
};
use std::{error::Error, process::ExitCode};
use vsr_server::{
    Program,
    prelude::*,
    process::{self, Level},
};

/// Repeats the credits, and later the debits, that a restore or a force has taken from one group.
#[derive(clap::Args)]
pub(crate) struct Flags {
    /// The name of the restored group in the table.
    group: String,

    /// Also repeat the debits. First repeat the group's lost requests, which may need that money.
    #[arg(long)]
    debits: bool,

    #[command(flatten)]
    settings: Settings,
}

/// How much of the lost transfers to repeat.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Repeat {
    Credits,
    CreditsAndDebits,
}

pub(crate) fn command(program: &Program, flags: Flags) -> ExitCode {
    let (repeat, success) = if flags.debits {
        (Repeat::CreditsAndDebits, "has its half of every transfer")
    } else {
        (Repeat::Credits, "has its credits: repeat its lost requests, and then add --debits")
    };

    process::run(program, Level::WARN, async move {
        let left = reconcile(&flags.settings.fixed_groups()?, &flags.group, repeat).await?;
        if !left.is_empty() {
            return Err(format!("the books do not add up yet:\n{}", left.join("\n")).into());
        }

        println!("the group {} {success}", flags.group);
        Ok(())
    })
}

/// Returns what is left for an operator to do.
pub async fn reconcile(
    groups: &Groups,
    name: &str,
    repeat: Repeat,
) -> Result<Vec<String>, Box<dyn Error>> {
    let table = groups.table();
    let (own, others): (Vec<_>, Vec<_>) =
        table.groups().iter().partition(|group| group.name == name);
    let own =
        own.first().ok_or_else(|| format!("the table has no group {name}: check the name"))?;

    let system = groups.client_of(own).await?;
    let mut restored = Restored { system: &system, tenants: &own.tenants, left: Vec::new() };
    restored.end_debited_sagas().await.map_err(unreadable(own))?;

    // A saga that catches up sends no credit, so the transfers within the group need theirs too.
    restored.repeat_credits(&system).await.map_err(unreadable(own))?;
    for other in &others {
        let client = groups.client_of(other).await?;
        restored.repeat_credits(&client).await.map_err(unreadable(other))?;
    }

    if repeat == Repeat::CreditsAndDebits && restored.left.is_empty() {
        restored.repeat_recorded_debits().await.map_err(unreadable(own))?;
    }
    if repeat == Repeat::CreditsAndDebits && restored.left.is_empty() {
        for other in &others {
            let client = groups.client_of(other).await?;
            restored.repeat_debits(&client).await.map_err(unreadable(other))?;
        }
    }
    Ok(restored.left)
}

fn unreadable(group: &Group) -> impl FnOnce(ActorError) -> String {
    move |error| format!("cannot check the transfers of the group {}: {error}", group.name)
}

struct Restored<'a> {
    system: &'a ActorSystem,
    tenants: &'a [String],
    left: Vec<String>,
}

impl Restored<'_> {
    fn owns(&self, key: &str) -> bool {
        self.tenants.iter().any(|tenant| tenant == tenant_of(key))
    }

    /// A saga of the restored data may still bring a refund, or a credit within the group.
    async fn end_debited_sagas(&mut self) -> Result<(), ActorError> {
        let stats = self.system.stats().await?;
        if stats.sagas_held || stats.effects_held {
            self.left.push("its sagas are held: release them, and let them end".into());
            return Ok(());
        }

        let mut awaiting_debit = 0;
        for recorded in Recorded::all(self.system).await? {
            if recorded.is_debited {
                recorded.catch_up(self.system).await?;
            } else {
                awaiting_debit += 1;
            }
        }

        let counts = stats.workflows.values();
        if counts.map(|counts| counts.running + counts.stuck).sum::<u64>() > awaiting_debit {
            self.left
                .push("its sagas are unfinished: answer any that ask, and let them end".into());
        }
        Ok(())
    }

    async fn repeat_credits(&mut self, other: &ActorSystem) -> Result<(), ActorError> {
        for Recorded { key, transfer, has_committed, .. } in Recorded::all(other).await? {
            if has_committed && self.owns(transfer.to.as_ref()) {
                self.credit(&key, transfer).await?;
            }
        }

        for key in keys::<Outgoing>(other).await? {
            // The saga is read first. Once it has ended, no refund can change the record.
            let saga = other.workflow::<Transfer>(&key).status().await?;
            let (outgoing, _position) = other.actor::<Outgoing>(&key).state().await?;
            let is_ours = |transfer: &Transfer| self.owns(transfer.to.as_ref());
            let Some(transfer) = outgoing.paid.filter(is_ours) else { continue };

            if saga.is_some_and(|saga| saga.ended_at.is_none()) {
                self.left.push(format!("{key} is unfinished in its payer's group: let it end"));
            } else {
                self.credit(&key, transfer).await?;
            }
        }
        Ok(())
    }

    async fn credit(&mut self, key: &str, transfer: Transfer) -> Result<(), ActorError> {
        if let Err(refusal) = self.system.actor::<Credit>(key).invoke(Apply { transfer }).await? {
            self.left.push(format!("{key} was paid, but cannot be credited: {refusal}"));
        }
        Ok(())
    }

    /// The debit comes first, so that the report can say why it is refused.
    async fn repeat_recorded_debits(&mut self) -> Result<(), ActorError> {
        for recorded in Recorded::all(self.system).await? {
            let Recorded { key, transfer, .. } = &recorded;
            let take = Take { transfer: transfer.clone() };

            let report = match self.system.actor::<Outgoing>(key).invoke(take).await? {
                Ok(()) => {
                    recorded.catch_up(self.system).await?;
                    format!("{key} is catching up: let it end")
                }
                Err(refusal) => {
                    format!("{key} is in the archive, but cannot be debited: {refusal}")
                }
            };
            self.left.push(report);
        }
        Ok(())
    }

    async fn repeat_debits(&mut self, other: &ActorSystem) -> Result<(), ActorError> {
        for key in keys::<Credit>(other).await? {
            if !self.owns(&key) {
                continue;
            }

            let (credit, _position) = other.actor::<Credit>(&key).state().await?;
            if let Some(transfer) = credit.received {
                self.debit(&key, transfer).await?;
            }
        }
        Ok(())
    }

    /// A refusal leaves no record, so the next run tries again.
    async fn debit(&mut self, key: &str, transfer: Transfer) -> Result<(), ActorError> {
        let take = Take { transfer: transfer.clone() };
        if let Err(refusal) = self.system.actor::<Outgoing>(key).invoke(take).await? {
            self.left.push(format!("{key} was credited, but cannot be debited: {refusal}"));
            return Ok(());
        }

        // The saga moves no more money, but gives a caller that repeats the transfer its result.
        let saga = self.system.workflow::<Transfer>(key);
        if saga.status().await?.is_none() {
            saga.start(transfer).await?;
        }

        if saga.result().await?.is_err() {
            let advice = format!("run `workflows delete transfer {key}`, or its caller pays again");
            self.left.push(format!("{key} is paid, but its saga has not completed: {advice}"));
        }
        Ok(())
    }
}

async fn keys<A: Actor>(system: &ActorSystem) -> Result<Vec<String>, ActorError> {
    let mut keys: Vec<String> = Vec::new();
    loop {
        let page = system.list::<A>(keys.last().map(String::as_str)).await?;
        if page.is_empty() {
            return Ok(keys);
        }
        keys.extend(page);
    }
}
