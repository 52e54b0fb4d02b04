//! An application with code in every [`Place`]. Culprits and bystanders share all types, so that setting a
//! whole type aside does not pass.

use crate::{
    callees::Purse,
    fault::{CULPRIT, Place},
    in_process::{Calibration, Gauge},
    server::{TIMEOUT, release},
};
use serde::{Deserializer, Serializer};
use std::{
    hash::{BuildHasher, RandomState},
    ops::RangeInclusive,
    thread,
    time::Duration,
};
use vsr_actor::actors::{
    EffectConfig,
    prelude::*,
    reads::{ActorQuery, Index, Reads},
    workflows::{Run, Workflow, WorkflowContext, WorkflowError},
};

pub(crate) type Bank<const VERSION: u32> =
    Actors<(Account, Run<Audit>, Gauge, Run<Calibration>, Purse), VERSION>;

/// Counts the messages of each kind that it has handled.
#[derive(Serialize, Deserialize)]
pub(crate) struct Account {
    #[serde(serialize_with = "serialize_state", deserialize_with = "deserialize_state")]
    key: String,
    pub(crate) deposits: u64,
    pub(crate) timers: u64,
    pub(crate) transfers: u64,
    pub(crate) mails: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Message {
    Deposit,
    SignedDeposit(#[serde(deserialize_with = "deserialize_message")] String),
    /// A slow deposit that also sets a timer, sends a transfer to the same account, and requests a mail.
    Everything,
    SetTimer,
    Timer,
    TransferTo(String),
    Transfer {
        id: u64,
    },
    SendMail,
    MailSent,
    PrintStatement,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) deposits: u64,
    pub(crate) version: u32,
}

impl Account {
    /// Returns whether `count` timers, transfers and results of effects have arrived.
    pub(crate) fn has_received(&self, count: u64) -> bool {
        self.timers.min(self.transfers).min(self.mails) >= count
    }

    fn do_everything(&mut self, cx: &mut ActorContext<Self>) {
        // Under load, a kill then usually finds a handler running.
        thread::sleep(Duration::from_millis(5));

        for message in [
            Message::Deposit,
            Message::SetTimer,
            Message::TransferTo(self.key.clone()),
            Message::SendMail,
        ] {
            self.handle_commit(cx, message);
        }
    }
}

impl Actor for Account {
    const NAME: &str = "account";
    type Message = Message;
    type Reply = Receipt;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> Receipt {
        self.key = cx.key().into();

        match message {
            Message::Deposit | Message::SignedDeposit(_) => {
                Place::Call.run(&self.key);
                self.deposits += 1;
            }
            Message::Timer => {
                Place::Timer.run(&self.key);
                self.timers += 1;
            }
            Message::Transfer { .. } => {
                Place::Message.run(&self.key);
                self.transfers += 1;
            }
            Message::Everything => self.do_everything(cx),
            Message::SetTimer => {
                cx.set_timer(self.deposits.to_string(), Duration::from_millis(20), Message::Timer);
            }
            Message::TransferTo(receiver) => {
                cx.send::<Self>(receiver, Message::Transfer { id: fresh_id() })
            }
            Message::SendMail => cx.effect(Mail { key: self.key.clone() }),
            Message::MailSent => self.mails += 1,
            Message::PrintStatement => cx.effect(Statement),
        }

        Receipt { deposits: self.deposits, version: cx.version() }
    }

    fn upgrade(&mut self, versions: RangeInclusive<u32>) {
        if versions.contains(&2) && crate::fault::has_passed_trial() {
            Place::UpgradeInCall.run(&self.key);
            Place::UpgradeInRead.run(&self.key);
        }
    }

    fn reads() -> Reads<Self> {
        let reads = Reads::new().query::<Deposits>();
        let has_index =
            Place::IndexInCall.has_bug() || (Place::IndexPass.has_bug() && release() == 2);

        if has_index { reads.index::<ByDeposits>() } else { reads }
    }
}

/// Differs each time the sender runs, so that the message cannot be recognised by its bytes.
pub(crate) fn fresh_id() -> u64 {
    RandomState::new().hash_one(())
}

impl Default for Account {
    fn default() -> Self {
        // There is no key yet, so every new account is a culprit.
        Place::Default.run(CULPRIT);
        Self { key: String::new(), deposits: 0, timers: 0, transfers: 0, mails: 0 }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        Place::Drop.run(&self.key);
    }
}

fn serialize_state<S: Serializer>(key: &str, serializer: S) -> Result<S::Ok, S::Error> {
    Place::SerializeState.run(key);
    serializer.serialize_str(key)
}

pub(crate) fn deserialize_state<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<String, D::Error> {
    String::deserialize(deserializer).inspect(|key| Place::DeserializeState.run(key))
}

fn deserialize_message<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    String::deserialize(deserializer).inspect(|key| Place::DeserializeMessage.run(key))
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Deposits;

impl ActorQuery<Deposits> for Account {
    const QUERY: &str = "deposits";
    type Answer = u64;

    fn query(&self, _: Deposits) -> u64 {
        Place::Query.run(&self.key);
        self.deposits
    }
}

struct ByDeposits;

impl Index for ByDeposits {
    const NAME: &str = "by-deposits";
    type Actor = Account;
    type Key = u64;

    fn keys(key: &str, account: &Account) -> impl IntoIterator<Item = u64> {
        Place::IndexInCall.run(key);
        Place::IndexPass.run(key);
        [account.deposits]
    }
}

#[derive(Serialize, Deserialize)]
struct Mail {
    key: String,
}

impl Effect for Mail {
    const NAME: &str = "mail";
    type Actor = Account;
    type Output = ();

    fn into_message(self, result: Result<(), GaveUp>) -> Option<Message> {
        Place::IntoMessage.run(&self.key);
        result.ok().map(|()| Message::MailSent)
    }
}

async fn send_mail(mail: Mail, _: Attempt) -> Result<(), EffectError> {
    Place::Effect.run(&mail.key);

    // Under load, a kill then usually finds an attempt in flight.
    tokio::time::sleep(Duration::from_millis(20)).await;
    Ok(())
}

#[derive(Serialize, Deserialize)]
struct Statement;

impl Effect for Statement {
    const NAME: &str = "statement";
    type Actor = Account;
    type Output = ();

    fn into_message(self, _: Result<(), GaveUp>) -> Option<Message> {
        None
    }
}

/// Blocks past its timeout before it reaches the bug.
async fn print_statement(_: Statement, attempt: Attempt) -> Result<(), EffectError> {
    thread::sleep(3 * TIMEOUT);
    Place::Effect.run(attempt.actor.key());
    Ok(())
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Audit;

impl Workflow for Audit {
    const NAME: &str = "audit";
    type Signal = ();
    type Output = ();
}

async fn audit(_: Audit, cx: WorkflowContext<Audit>) -> Result<(), WorkflowError> {
    Place::WorkflowCode.run(cx.key());
    cx.step("check", check).await
}

async fn check(attempt: Attempt) -> Result<(), EffectError> {
    Place::WorkflowStep.run(attempt.actor.key());
    Ok(())
}

pub(crate) fn effects() -> Effects {
    let config = EffectConfig::new().timeout(TIMEOUT).attempts_max(2);

    // The bug then strikes during the backoff, when no attempt is in flight.
    let slow_retries = EffectConfig::new().timeout(TIMEOUT).backoff(3 * TIMEOUT, 4 * TIMEOUT);

    Effects::new()
        .on_with(config, send_mail)
        .on_with(slow_retries, print_statement)
        .workflow(audit)
        .step_config::<Audit>("check", config)
}
