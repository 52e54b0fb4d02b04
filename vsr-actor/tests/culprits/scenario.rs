//! The steps and checks of one cell.

use crate::{
    application::{Account, Audit, Deposits, Message},
    fault::{self, CULPRIT, Place},
    group::{POLL_INTERVAL, SupervisedGroup, WAIT},
    server::TIMEOUT,
    table,
};
use futures_util::future::join_all;
use std::{
    cell::RefCell,
    collections::BTreeMap,
    time::{Duration, Instant},
};
use tokio::time::sleep;
use vsr_actor::actors::{Actor, ActorError, ActorSystem, EffectStatus, workflows::Workflow};

/// A bystander that receives calls throughout.
const BUSY: &str = "busy";

/// A bystander that uses every kind of service once the culprits are named.
const PROBE: &str = "probe";

/// A bystander that sends the culprits their messages.
const SENDER: &str = "sender";

/// A stuck workflow's code runs again after this time.
const WORKFLOW_RECHECK: Duration = Duration::from_secs(5);

struct Scenario<'a> {
    group: &'a SupervisedGroup,
    place: Place,
    culprits: Vec<String>,
    /// The client that provokes the bug.
    caller: ActorSystem,
    bystander: ActorSystem,
    ledger: RefCell<BTreeMap<String, Tally>>,
}

/// The deposits of one account, as its callers have seen them.
#[derive(Debug, Default)]
struct Tally {
    acknowledged: u64,
    sent: u64,
}

pub(crate) async fn run(group: &SupervisedGroup, cell: table::Cell) {
    let scenario = Scenario {
        group,
        place: cell.bug.place,
        culprits: (0..cell.culprits).map(fault::culprit).collect(),
        caller: group.connect().await,
        bystander: group.connect().await,
        ledger: RefCell::default(),
    };
    scenario.open_accounts().await;

    tokio::select! {
        () = scenario.survive_bug() => {}
        never = scenario.keep_busy() => match never {},
    }

    scenario.check_nothing_is_lost().await;
}

impl Scenario<'_> {
    async fn open_accounts(&self) {
        // `Default` runs only for an actor that does not exist yet.
        let culprits =
            self.culprits.iter().map(String::as_str).filter(|_| self.place != Place::Default);
        let keys = culprits.chain([BUSY, PROBE, SENDER]);

        join_all(keys.map(async |key| self.deposit(&self.caller, key).await.unwrap())).await;
    }

    async fn deposit(&self, system: &ActorSystem, key: &str) -> Result<(), ActorError> {
        self.ledger.borrow_mut().entry(key.into()).or_default().sent += 1;
        system.actor::<Account>(key).request(Message::SignedDeposit(key.into())).await?;

        self.ledger.borrow_mut().entry(key.into()).or_default().acknowledged += 1;
        Ok(())
    }

    async fn keep_busy(&self) -> ! {
        loop {
            self.deposit(&self.bystander, BUSY).await.expect("a bystander's call succeeds");
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn survive_bug(&self) {
        self.group.await_progress_of_all().await;
        self.group.add_cause();
        if self.has_pass() {
            self.deploy().await;
        }

        self.group.begin("the calls that provoke the bug return");
        join_all(self.culprits.iter().map(|key| self.provoke(key))).await;

        let recovery = async {
            self.await_blame().await;
            self.await_steady_service().await;
        };
        tokio::select! {
            () = recovery => {}
            _ = join_all(self.culprits.iter().map(|key| self.poll(key))) => {}
        }
    }

    /// Returns whether the bug arrives with a deploy, after which a background pass runs into it.
    fn has_pass(&self) -> bool {
        matches!(self.place, Place::IndexPass | Place::UpgradeInCall | Place::UpgradeInRead)
    }

    /// Returns whether the bug strikes in work that the group has acknowledged, and therefore must keep.
    fn has_stored_work(&self) -> bool {
        use Place::{Effect, IntoMessage, Message, Timer, WorkflowCode, WorkflowStep};

        matches!(self.place, Timer | Message | Effect | IntoMessage | WorkflowCode | WorkflowStep)
    }

    async fn deploy(&self) {
        self.group.deploy_second_release();

        if self.place != Place::IndexPass {
            self.group.begin("version 2 is active");
            let sender = self.bystander.actor::<Account>(SENDER);
            WAIT.until("version 2 is active", async || {
                sender.request(Message::SetTimer).await.unwrap().version == 2
            })
            .await;
        }
    }

    async fn provoke(&self, key: &str) {
        let call = async |key: &str, message| {
            self.caller
                .actor::<Account>(key)
                .request(message)
                .await
                .expect("a call without a bug succeeds");
        };

        match self.place {
            Place::Call
            | Place::IndexInCall
            | Place::UpgradeInCall
            | Place::Default
            | Place::Drop
            | Place::SerializeState
            | Place::DeserializeState
            | Place::DeserializeMessage => _ = self.deposit(&self.caller, key).await,
            Place::Timer => call(key, Message::SetTimer).await,
            Place::Message => call(SENDER, Message::TransferTo(key.into())).await,
            Place::Effect | Place::IntoMessage => call(key, Message::SendMail).await,
            Place::WorkflowCode | Place::WorkflowStep => {
                self.caller.workflow::<Audit>(key).start(Audit).await.expect("the workflow starts");
            }
            Place::Query | Place::UpgradeInRead | Place::IndexPass => {}
        }
    }

    /// Repeats a faulty read as a polling user would, because a client gives it up when its replica ends.
    async fn poll(&self, key: &str) -> ! {
        let culprit = self.caller.with_deadline(10 * TIMEOUT).actor::<Account>(key);

        loop {
            if matches!(self.place, Place::Query | Place::UpgradeInRead) {
                assert!(culprit.query(Deposits).await.is_err(), "a faulty read has succeeded");
            }
            sleep(TIMEOUT / 2).await;
        }
    }

    async fn await_blame(&self) {
        // A pass may stop early.
        let required = if self.has_pass() { 1 } else { self.culprits.len() };

        self.group.begin("the status can be read");
        WAIT.until("the culprits are blamed", async || {
            let named = self.named().await;
            let struck = self.struck();
            let blamed = struck.iter().filter(|key| named.contains(key)).count();

            let progress = format!("the bug has struck {}, and {blamed} are named", struck.len());
            self.group.begin(format!("{required} culprits are named: {progress}"));
            blamed >= required
        })
        .await;
    }

    /// Returns the culprits for which the faulty code has run.
    fn struck(&self) -> Vec<&String> {
        let strikes = self.group.strikes();

        // `Default` knows no key, so its strikes can only be counted.
        if self.place == Place::Default {
            return self.culprits.iter().take(strikes.lines().count()).collect();
        }
        self.culprits.iter().filter(|key| strikes.contains(*key)).collect()
    }

    async fn named(&self) -> Vec<String> {
        if self.has_stored_work() {
            return set_aside(&self.bystander).await;
        }

        let logs = self.group.logs();
        self.culprits.iter().filter(|key| names_account(&logs, key)).cloned().collect()
    }

    /// Waits until the group has served for a while in which no process has ended. One success proves
    /// little, because a group that crashes in a loop also serves between its crashes.
    async fn await_steady_service(&self) {
        let recheck =
            if self.place == Place::WorkflowCode { WORKFLOW_RECHECK } else { Duration::ZERO };
        let mut steady_since = Instant::now();
        let mut round = 0;

        while steady_since.elapsed() < recheck + 3 * TIMEOUT {
            let ended = self.group.ended();
            self.use_every_service(round).await;
            self.group.await_progress_of_all().await;

            if round == 0 || self.group.ended() > ended {
                steady_since = Instant::now();
            }
            round += 1;
        }
    }

    /// Uses the culprits' client, which must still work too.
    async fn use_every_service(&self, round: u64) {
        let probe = self.caller.actor::<Account>(PROBE);

        self.group.begin("a bystander's call is answered");
        let receipt =
            probe.request(Message::Everything).await.expect("a bystander's call succeeds");
        self.ledger.borrow_mut().entry(PROBE.into()).and_modify(|tally| {
            tally.sent += 1;
            tally.acknowledged += 1;
        });

        self.group.begin("a bystander's query is answered");
        assert_eq!(
            WAIT.until_some("the query succeeds", async || probe.query(Deposits).await.ok()).await,
            receipt.deposits
        );

        self.group.begin("a bystander's timer, message and effect arrive");
        WAIT.until("the message has arrived", async || {
            account(&self.caller, PROBE).await.has_received(round + 1)
        })
        .await;

        self.group.begin("a bystander's workflow completes");
        let workflow = self.caller.workflow::<Audit>(format!("{PROBE}-{round}"));
        workflow.start(Audit).await.expect("a bystander's workflow starts");
        WAIT.until_some("the workflow ends", async || workflow.result().await.ok())
            .await
            .expect("a bystander's workflow completes");
    }

    async fn check_nothing_is_lost(&self) {
        let blamed = set_aside(&self.bystander).await;
        assert!(
            blamed.iter().all(|key| key.starts_with(CULPRIT)),
            "a bystander is blamed: {blamed:?}"
        );
        if self.has_stored_work() {
            assert!(
                blamed == self.culprits,
                "not every culprit's work is kept exactly once: {blamed:?}"
            );
        }

        // The restart frees the threads that hang, and leaves only what is on disk.
        self.group.remove_cause();
        self.group.restart_all();

        for (key, tally) in self.ledger.take() {
            self.group.begin(format!("{key} can be inspected after a restart"));
            let deposits = account(&self.bystander, &key).await.deposits;
            assert!(
                (tally.acknowledged..=tally.sent).contains(&deposits),
                "{key} has {deposits} of {tally:?}"
            );
        }
    }
}

/// Returns an account as it is stored.
pub(crate) async fn account(system: &ActorSystem, key: &str) -> Account {
    let stored = WAIT
        .until_some("the account is readable", async || {
            system.inspect(Account::NAME, key).await.ok()
        })
        .await;
    stored.map(|actor| actor.state.decode().unwrap()).unwrap_or_default()
}

pub(crate) fn names_account(log: &str, key: &str) -> bool {
    log.contains(&format!("{} {key:?}", Account::NAME))
}

/// Returns the sorted keys of all dead letters, failed effects, and stuck or failed workflows.
pub(crate) async fn set_aside(system: &ActorSystem) -> Vec<String> {
    let letters = WAIT
        .until_some("the dead letters are listed", async || system.dead_letters(None).await.ok())
        .await;
    let mut keys: Vec<String> = letters.iter().map(|letter| letter.to.key().into()).collect();

    let mut effects =
        WAIT.until_some("the effects are listed", async || system.effects(None).await.ok()).await;
    effects.retain(|effect| matches!(effect.status, EffectStatus::Failed(_)));
    keys.extend(effects.iter().map(|effect| effect.actor.key().into()));

    // A workflow may be stuck because of a failed effect, which is listed already.
    let mut runs = WAIT
        .until_some("the workflows are listed", async || {
            system.workflows(Audit::NAME, None).await.ok()
        })
        .await;
    runs.retain(|run| (run.stuck.is_some() || run.error.is_some()) && !keys.contains(&run.key));
    keys.extend(runs.into_iter().map(|run| run.key));

    keys.sort();
    keys
}
