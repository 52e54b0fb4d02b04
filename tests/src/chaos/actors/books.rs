//! The group's own account of its workflows and wallets.

use super::{
    application::{Payment, WALLETS, Wallet, next_wallet},
    server::Command,
};
use crate::chaos::nemesis::text;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt, net::SocketAddr, time::Duration};
use tokio::time::{Instant, sleep};
use vsr_actor::actors::{
    ActorError, ActorSystem,
    workflows::{Workflow, WorkflowInfo, WorkflowStatus},
};

const IDLE_WITHIN: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Books {
    pub(super) is_on_disk: bool,
    pub(super) backlog: Backlog,
    pub(super) workflows: BTreeMap<String, Outcome>,
    pub(super) wallets: Vec<Wallet>,
}

/// Unfinished work, of which none may remain.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Backlog {
    running_workflows: u64,
    stuck_workflows: u64,
    queued_messages: u64,
    dead_letters: u64,
    pending_effects: u64,
    failed_effects: u64,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Outcome {
    pub(super) status: WorkflowStatus,
    /// Why the workflow is stuck or has failed.
    pub(super) reason: Option<String>,
}

impl Books {
    pub(super) async fn read(system: &ActorSystem) -> Result<Self, ActorError> {
        // The backlog is read first: if it is empty, the workflows and deposits that follow are final.
        let stats = system.stats().await?;
        let counts = stats.workflows.get(Payment::NAME).copied().unwrap_or_default();
        let backlog = Backlog {
            running_workflows: counts.running,
            stuck_workflows: counts.stuck,
            queued_messages: stats.queued_messages,
            dead_letters: stats.dead_letters,
            pending_effects: stats.pending_effects,
            failed_effects: stats.failed_effects,
        };

        let mut wallets = Vec::new();
        for wallet in 0..WALLETS {
            wallets.push(system.actor::<Wallet>(wallet.to_string()).state().await?.0);
        }

        Ok(Self {
            is_on_disk: stats.is_on_disk,
            backlog,
            workflows: read_workflows(system).await?,
            wallets,
        })
    }

    /// Polls a replica until all work has ended. After a timeout, it returns the books as they are.
    pub(super) async fn wait_until_idle(address: SocketAddr) -> Result<Self, String> {
        let deadline = Instant::now() + IDLE_WITHIN;
        loop {
            let reply = Command::ReadBooks.send(address).await;
            let books = reply.and_then(|reply| serde_json::from_slice(&reply).map_err(text));
            if books.as_ref().is_ok_and(Self::is_idle) || Instant::now() > deadline {
                return books
                    .map_err(|error| format!("cannot read the workflows at {address}: {error}"));
            }

            sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.backlog == Backlog::default()
            && (0..WALLETS).all(|wallet| self.has_forwarded_all(wallet))
    }

    /// Returns whether each deposit into a wallet has led to exactly one timer and one message.
    pub(super) fn has_forwarded_all(&self, wallet: usize) -> bool {
        let Wallet { deposits, shares_sent, .. } = self.wallets[wallet];
        deposits == shares_sent && deposits == self.wallets[next_wallet(wallet)].shares_received
    }
}

async fn read_workflows(system: &ActorSystem) -> Result<BTreeMap<String, Outcome>, ActorError> {
    let mut workflows = BTreeMap::new();
    let mut after = None;
    loop {
        let page = system.workflows(Payment::NAME, after.as_deref()).await?;
        let Some(last) = page.last() else { return Ok(workflows) };
        after = Some(last.key.clone());

        for WorkflowInfo { key, status, stuck, error, .. } in page {
            workflows.insert(key, Outcome { status, reason: stuck.or(error.map(text)) });
        }
    }
}

impl fmt::Display for Books {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count =
            |status| self.workflows.values().filter(|outcome| outcome.status == status).count();
        write!(
            f,
            "{} workflows: {} completed, {} failed, {} cancelled; {} timers and messages between wallets",
            self.workflows.len(),
            count(WorkflowStatus::Completed),
            count(WorkflowStatus::Failed),
            count(WorkflowStatus::Cancelled),
            self.wallets
                .iter()
                .map(|wallet| wallet.shares_sent + wallet.shares_received)
                .sum::<u64>(),
        )
    }
}
