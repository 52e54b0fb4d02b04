//! Each change of a method, against the directory that the earlier release has written.

use crate::{Bank, Earlier, MINUTE, bank::*, earlier};
use std::fmt::Debug;
use tokio::time::sleep;
use vsr_actor::{
    Config, ErrorChain, Handle, ReplicaBuilder, ReplicaError, ReplicaId,
    actors::{ActorMethod, prelude::*},
};
use vsr_test_support::Directory;

const ID: ReplicaId = ReplicaId(0);

async fn written_by(work: impl AsyncFnOnce(ActorSystem)) -> Directory {
    let directory = Directory::default();
    let builder = ReplicaBuilder::new(ID, [ID], Earlier::default()).data_dir(&*directory);
    let replica = builder.effects(Earlier::workflows(())).start().await.unwrap();

    work(ActorSystem::new(replica.client())).await;
    replica.shutdown().await.unwrap();
    directory
}

async fn open(directory: &Directory, config: Config) -> Result<Handle<Bank>, ReplicaError> {
    let builder = ReplicaBuilder::new(ID, [ID], Bank::default()).data_dir(&**directory);
    builder.config(config).effects(Bank::workflows("new")).start().await
}

async fn deploy(directory: &Directory) -> (Handle<Bank>, ActorSystem) {
    let replica = open(directory, Config::default()).await.unwrap();
    let system = ActorSystem::new(replica.client());
    (replica, system)
}

/// Stores a call in a timer and under an idempotency key. After the deploy, the timer must write `line`, and `new` must
/// count as a repeat.
async fn survives<Old, New>(old: fn() -> Old, new: New, line: &str)
where
    Old: ActorMethod<Actor = earlier::Ledger, Reply: Debug + PartialEq>,
    New: ActorMethod<Actor = Book, Reply = Old::Reply>,
{
    let mut first_reply = None;
    let directory = written_by(async |system| {
        let ledger = system.actor("main");
        first_reply = ledger.with_idempotency_key("once").invoke(old()).await.ok();
        ledger.invoke(earlier::Later { message: Box::new(old().into()) }).await.unwrap();
    })
    .await;

    let (_replica, system) = deploy(&directory).await;
    let book = system.actor("main");
    assert_eq!(book.with_idempotency_key("once").invoke(new).await, Ok(first_reply.unwrap()));

    sleep(2 * MINUTE).await;
    assert_eq!(book.state().await.unwrap().0.lines, ["opened", line]);
}

#[tokio::test(start_paused = true)]
async fn parameters_are_reordered_and_marked_as_unused() {
    let old = || earlier::Transfer { from: 1, to: 2, cents: 3 };
    survives(old, Transfer { from: 1, to: 2, cents: 3 }, "transfer 1 2").await;
}

#[tokio::test(start_paused = true)]
async fn a_renamed_method_keeps_its_messages_and_its_route() {
    survives(|| earlier::Post { cents: 5 }, Enter { cents: 5 }, "enter 5").await;
    assert_eq!([earlier::Post::METHOD, Enter::METHOD], ["post"; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_parameter_is_renamed_and_another_is_added() {
    survives(|| earlier::Correct { amount: 5 }, Correct { cents: 5, fee: 0 }, "correct 5 0").await;
}

#[tokio::test(start_paused = true)]
async fn a_method_gains_its_first_parameter() {
    survives(|| earlier::Close, Close { reason: String::new() }, "close \"\"").await;
}

#[tokio::test(start_paused = true)]
async fn a_new_reply_type_needs_a_new_method_which_waits_for_its_version() {
    let directory = written_by(async |system| {
        system.actor("main").with_idempotency_key("once").invoke(earlier::Count).await.unwrap();
    })
    .await;

    let mut config = Config::default();
    config.hold_version = true;
    let held = open(&directory, config).await.unwrap();
    let early = ActorSystem::new(held.client()).actor("main").invoke(CountInWords).await;
    assert!(
        early.as_ref().is_err_and(|error| error.to_string().contains("version 1")),
        "{early:?}"
    );
    held.shutdown().await.unwrap();

    let (_replica, system) = deploy(&directory).await;
    let book = system.actor("main");
    assert_eq!(book.invoke(CountInWords).await.unwrap(), "none");

    let repeat = book.with_idempotency_key("once").invoke(Count).await;
    assert!(matches!(repeat, Err(ActorError::Unreadable(_))), "{repeat:?}");
}

#[tokio::test(start_paused = true)]
async fn a_binary_without_the_method_of_a_stored_timer_does_not_start() {
    let directory = written_by(async |system| {
        let message = Box::new(earlier::Forgotten.into());
        system.actor("main").invoke(earlier::Later { message }).await.unwrap();
    })
    .await;

    let life = async { open(&directory, Config::default()).await?.join().await };
    let error = tokio::time::timeout(MINUTE, life).await.unwrap().unwrap_err();
    assert!(ErrorChain(&error).to_string().contains("Forgotten"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_ported_actor_has_its_state_its_timers_and_its_idempotency_keys() {
    let directory = written_by(async |system| {
        let ada = system.actor::<earlier::Account>("ada");
        let debit = earlier::Message::Debit { amount: 5 };
        ada.with_idempotency_key("debit").request(debit).await.unwrap().unwrap_err();
        let deposit = earlier::Message::Deposit(50);
        ada.with_idempotency_key("deposit").request(deposit).await.unwrap().unwrap();
        ada.request(earlier::Message::Schedule).await.unwrap().unwrap();
    })
    .await;

    let (_replica, system) = deploy(&directory).await;
    let ada = system.actor::<Account>("ada");
    let debit = ada.with_idempotency_key("debit").invoke(Debit { amount: 5 }).await;
    assert_eq!(debit, Ok(Err("not enough money".into())));
    assert_eq!(ada.with_idempotency_key("deposit").invoke(Deposit { cents: 50 }).await, Ok(Ok(50)));

    sleep(5 * MINUTE).await;
    assert_eq!(ada.state().await.unwrap().0.cents, (50 + 60 - 10) * 11 / 10 * 2);
}

#[tokio::test(start_paused = true)]
async fn ported_workflows_finish_with_their_step_keys_or_undo() {
    let mut last_error = None;
    let directory = written_by(async |system| {
        let ada = system.actor::<earlier::Account>("ada");
        ada.request(earlier::Message::Deposit(50)).await.unwrap().unwrap();
        system.workflow("waits").start(earlier::Payout(5)).await.unwrap();

        let wires = system.workflow("wires");
        wires.start(earlier::Payout(20)).await.unwrap();
        wires.signal(true).await.unwrap();
        sleep(MINUTE).await;
        // The earlier step fails with its key as the error.
        last_error = system.effects(None).await.unwrap().remove(0).progress.last_error;
    })
    .await;

    let (_replica, system) = deploy(&directory).await;
    let wired = system.workflow::<Payout>("wires").result().await.unwrap();
    assert_eq!(wired, Ok(format!("new {}", last_error.unwrap())));

    let waits = system.workflow::<Payout>("waits");
    waits.signal(false).await.unwrap();
    assert_eq!(waits.result().await, Ok(Err("not approved".into())));
    assert_eq!(system.actor::<Account>("ada").state().await.unwrap().0.cents, 30);
}
