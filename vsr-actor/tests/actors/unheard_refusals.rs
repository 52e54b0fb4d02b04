//! An `Err` of a `#[message]` that no caller receives.

use super::{SECOND, Shared, logs::Warnings};
use tokio::time::sleep;
use vsr_actor::actors::prelude::*;

type Verdict = Result<(), String>;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Account {
    deposits: u64,
}

#[vsr_actor::actor(name = "closed-account")]
impl Account {
    #[message]
    fn deposit(&mut self, cents: u64) -> Verdict {
        self.deposits += 1;
        if cents == 0 { Ok(()) } else { Err("the account is closed".into()) }
    }

    #[message]
    fn deposit_unheard(&mut self, cx: &mut ActorContext<Self>, cents: u64) {
        cx.effect(RejectedWire { cents });
        cx.set_timer("deposit", SECOND, Deposit { cents }.into());
        cx.send::<Self>("ada", Deposit { cents }.into());
    }

    #[transaction]
    fn deposit_heard(&mut self, tx: &mut Transaction<Self>, cents: u64) -> Verdict {
        assert!(tx.invoke("ada", Deposit { cents }).is_err());
        tx.ask::<Self>("ada", Deposit { cents }.into(), Deposit { cents: 0 }.into());
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct RejectedWire {
    cents: u64,
}

impl Effect for RejectedWire {
    const NAME: &str = "wire";
    type Actor = Account;
    type Output = ();

    fn into_message(self, _: Result<(), GaveUp>) -> Option<AccountMessage> {
        Some(Deposit { cents: self.cents }.into())
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_unheard_refusal_is_counted_and_logged_and_its_changes_commit() {
    let warnings = Warnings::collect();
    let cluster = Cluster::in_process(3, Shared::default).await.unwrap();
    tokio::spawn(Effects::new().on(async |_: RejectedWire, _| Ok(())).run_in(&cluster));
    let system = ActorSystem::new(cluster.client());
    let ada = system.actor::<Account>("ada");

    ada.invoke(Deposit { cents: 500 }).await.unwrap().unwrap_err();
    system.actor("bob").invoke(DepositHeard { cents: 500 }).await.unwrap().unwrap();
    ada.invoke(DepositUnheard { cents: 0 }).await.unwrap();
    sleep(5 * SECOND).await;
    assert_eq!(system.stats().await.unwrap().failures_total, 0);

    ada.invoke(DepositUnheard { cents: 500 }).await.unwrap();
    sleep(5 * SECOND).await;
    let stats = system.stats().await.unwrap();
    assert_eq!((stats.failures_total, stats.dead_letters), (3, 0));
    assert_eq!(warnings.count(r#"method="Deposit" reply={"Err": "the account is closed"}"#), 3);
    assert_eq!(ada.state().await.unwrap().0.deposits, 9);
}
