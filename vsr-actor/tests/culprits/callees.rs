//! A callee that ends the process costs only the transactions that invoke it.

use crate::{
    application::{deserialize_state, fresh_id},
    crashes::await_all_replicas,
    fault::{Bug, CULPRIT, Fault, Place},
    group::{SupervisedGroup, WAIT},
    table::ENDED_PER_CULPRIT_MAX,
};
use std::time::Duration;
use vsr_actor::actors::{DeadLetter, Failure, prelude::*};
use vsr_test_support::PATIENCE;

const PAYER: &str = "payer";
const BYSTANDER: &str = "bystander";

/// Each payment invokes this purse before its receiver.
const FEES: &str = "fees";

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Purse {
    #[serde(deserialize_with = "deserialize_state")]
    key: String,
    /// The number of payments in which it has taken part.
    payments: u64,
}

/// The id in the message to the receiver.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Id {
    Fixed,
    Fresh,
}

#[vsr_actor::actor(name = "purse")]
impl Purse {
    #[transaction]
    fn pay(&mut self, tx: &mut Transaction<Self>, to: String, id: Id) -> Result<(), ()> {
        let id = match id {
            Id::Fixed => 0,
            Id::Fresh => fresh_id(),
        };

        self.payments += 1;
        tx.invoke(FEES, Credit { id });
        tx.invoke(&to, Greet);
        tx.invoke(&to, Credit { id });
        Ok(())
    }

    #[message]
    fn pay_later(&mut self, cx: &mut ActorContext<Self>, to: String, id: Id) {
        cx.set_timer("payment", Duration::from_millis(20), Pay { to, id }.into());
    }

    /// It must not be blamed for the next invocation of its actor.
    #[message]
    fn greet(&mut self) {}

    #[message]
    fn credit(&mut self, cx: &mut ActorContext<Self>, id: u64) -> u64 {
        self.key = cx.key().into();
        self.payments += 1;

        Place::Call.run(&self.key);
        id
    }
}

#[tokio::test]
async fn callee_that_crashes_is_set_aside_until_its_dead_letter_is_retried() {
    assert_set_aside_and_pardoned(Place::Call).await;
}

#[tokio::test]
async fn callee_whose_load_crashes_is_set_aside_until_its_dead_letter_is_retried() {
    assert_set_aside_and_pardoned(Place::DeserializeState).await;
}

async fn assert_set_aside_and_pardoned(place: Place) {
    let group = SupervisedGroup::start(Some(Bug { place, fault: Fault::Overflow }));

    let scenario = async {
        let system = group.connect().await;
        let letter = provoke_dead_letter(&group, &system, Id::Fixed).await;

        assert_bystander_is_paid(&group, &system).await;
        assert_retry_pays_once(&group, &system, letter).await;
    };

    group.supervise(scenario, PATIENCE, ENDED_PER_CULPRIT_MAX).await;
}

#[tokio::test]
async fn callee_that_crashes_with_fresh_ids_is_paused_but_runs_for_a_retried_dead_letter() {
    let group = SupervisedGroup::start(Some(Bug { place: Place::Call, fault: Fault::Overflow }));

    let scenario = async {
        let system = group.connect().await;
        let letter = provoke_dead_letter(&group, &system, Id::Fresh).await;

        group.begin("a second transaction is set aside, which pauses the callee");
        let newcomer = system.actor::<Purse>("newcomer");
        let payment = || Pay { to: CULPRIT.into(), id: Id::Fresh };
        assert_eq!(newcomer.invoke(payment()).await, Err(Failure::Panicked.into()));
        await_all_replicas(&group, &system).await;

        let paused = system.stats().await.unwrap().paused_code;
        assert_eq!(
            Vec::from_iter(paused.iter().map(ToString::to_string)),
            [format!("the message Credit of purse {CULPRIT:?}")]
        );
        let reply = newcomer.invoke(payment()).await;
        assert!(matches!(reply, Err(ActorError::Failed(Failure::Paused { .. }))), "{reply:?}");
        assert_eq!(newcomer.exists().await, Ok(false));

        assert_bystander_is_paid(&group, &system).await;
        assert_retry_pays_once(&group, &system, letter).await;
    };

    group.supervise(scenario, 2 * PATIENCE, 2 * ENDED_PER_CULPRIT_MAX).await;
}

/// Pays the culprit once, so that it has a state to load, and then lets a timer's payment meet the bug.
async fn provoke_dead_letter(group: &SupervisedGroup, system: &ActorSystem, id: Id) -> DeadLetter {
    let payer = system.actor::<Purse>(PAYER);
    assert_eq!(payer.invoke(Pay { to: CULPRIT.into(), id }).await, Ok(Ok(())));

    group.begin("the transaction becomes a dead letter");
    group.add_cause();
    payer.invoke(PayLater { to: CULPRIT.into(), id }).await.unwrap();
    let letter = WAIT
        .until_some("there is a dead letter", async || system.dead_letters(None).await.ok()?.pop())
        .await;
    await_all_replicas(group, system).await;

    assert_eq!(letter.to.key(), PAYER);
    assert!(group.ended() > 0, "the callee has ended no process");
    assert!(letter.reason.contains(&format!("{} {CULPRIT:?}", Purse::NAME)), "{}", letter.reason);
    assert_eq!(payments(system, [PAYER, FEES, CULPRIT]).await, [1, 1, 1]);
    letter
}

/// Uses the same payer, methods and first callee as the transaction that was set aside.
async fn assert_bystander_is_paid(group: &SupervisedGroup, system: &ActorSystem) {
    group.begin("another transaction commits");
    let payment = Pay { to: BYSTANDER.into(), id: Id::Fixed };

    assert_eq!(system.actor::<Purse>(PAYER).invoke(payment).await, Ok(Ok(())));
    assert_eq!(payments(system, [PAYER, FEES, BYSTANDER, CULPRIT]).await, [2, 2, 1, 1]);
}

async fn assert_retry_pays_once(group: &SupervisedGroup, system: &ActorSystem, letter: DeadLetter) {
    group.begin("the retried transaction commits");
    group.remove_cause();
    assert_eq!(system.retry_dead_letters(Some(letter.id)).await, Ok(1));

    WAIT.until("the culprit is paid", async || {
        assert_eq!(system.dead_letters(None).await.unwrap(), [], "the retry has failed");
        payments(system, [CULPRIT]).await != [1]
    })
    .await;
    assert_eq!(payments(system, [PAYER, FEES, CULPRIT]).await, [3, 3, 2]);
}

/// Decodes the purses in this process, which does not have the bug.
async fn payments<const N: usize>(system: &ActorSystem, keys: [&str; N]) -> Vec<u64> {
    let mut counts = Vec::new();
    for key in keys {
        let stored = system.inspect(Purse::NAME, key).await.unwrap().expect("the purse exists");
        counts.push(stored.state.decode::<Purse>().unwrap().payments);
    }
    counts
}
