//! Chapter 6 of the guide.

use std::time::Duration;
use vsr_server::prelude::*;

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: u64,
}

#[actor(name = "account")]
impl Account {
    #[transaction]
    fn deposit(&mut self, cents: u64) -> Result<(), String> {
        self.cents = self.cents.checked_add(cents).ok_or("too much money")?;
        Ok(())
    }

    #[transaction]
    fn debit(&mut self, cents: u64) -> Result<(), String> {
        self.cents = self.cents.checked_sub(cents).ok_or("not enough money")?;
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Payout {
    account: String,
    cents: u64,
}

const DAY: Duration = Duration::from_secs(24 * 3600);

#[saga(name = "payout", signal = bool)] // the signal is the reviewer's verdict
impl Payout {
    async fn run(self, mut cx: Saga<Self>) -> Result<String, Aborted> {
        let Self { account, cents } = self;
        let debit = invoke(&account, Debit { cents });
        cx.undoable(debit, move |()| invoke(account, Deposit { cents })).await?;

        if cents > 1000 && cx.signal(3 * DAY).await? != Some(true) {
            return cx.abort("not approved");
        }
        cx.irreversible(step("wire", cents, wire)).await
    }
}

async fn wire(cents: u64, _attempt: Attempt) -> Result<Result<String, String>, EffectError> {
    Ok(Ok(format!("transfer of {cents}"))) // a real one calls the bank, and passes `attempt.key`
}

type Bank = Actors<(Account, Run<Payout>)>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Cluster::in_process(3, Bank::default).await?;
    tokio::spawn(Bank::workflows(()).run_in(&cluster));
    let bank = ActorSystem::new(cluster.client());
    bank.actor::<Account>("ada").invoke(Deposit { cents: 5000 }).await??;

    for (key, verdict) in [("first", true), ("second", false)] {
        let workflow = bank.workflow::<Payout>(key);
        workflow.start(Payout { account: "ada".into(), cents: 2000 }).await?;
        let primary = cluster.primary().await?;
        cluster.crash(primary).await?; // fail over
        workflow.signal(verdict).await?;
        println!("{key}: {:?}", workflow.result().await?);
        cluster.restart(primary).await?;
    }
    println!("ada has {}", bank.actor::<Account>("ada").state().await?.0.cents);
    Ok(cluster.shutdown().await?)
}

#[test]
fn a_payout_without_a_verdict_is_undone() {
    let payout = Payout { account: "ada".into(), cents: 2000 };
    let mut test = TestWorkflow::start_saga("17", payout, Payout::run);
    test.with_actor("ada", Account { cents: 5000 });
    test.advance(3 * DAY);
    assert_eq!(test.result(), Some(Err("not approved".into())));
    assert_eq!(
        test.operations(),
        ["call account ada", "wait for a signal", "undo: call account ada"]
    );
}

#[test]
fn the_account_pays_for_exactly_what_is_wired() {
    for verdict in [true, false] {
        let payout = Payout { account: "ada".into(), cents: 2000 };
        TestWorkflow::check_saga("17", payout, Payout::run, |test| {
            let (bank, wires) = std::sync::mpsc::channel();
            test.with_actor("ada", Account { cents: 5000 });
            test.on_step_with("wire", move |cents: u64, _| {
                bank.send(cents)?;
                Ok(Ok::<_, String>(String::new()))
            });
            _ = test.signal(verdict); // it fails if a fault has aborted the saga

            let wired: u64 = wires.try_iter().sum();
            assert_eq!(wired, if test.result().unwrap().is_ok() { 2000 } else { 0 });
            assert_eq!(test.actor::<Account>("ada").state().cents, 5000 - wired);
        });
    }
}

#[test]
fn a_payout_outlasts_an_outage_of_the_bank() {
    let payout = Payout { account: "ada".into(), cents: 500 };
    let mut test = TestWorkflow::start_saga("17", payout, Payout::run);
    test.with_actor("ada", Account { cents: 5000 });
    test.advance(DAY * 3 / 4);
    test.on_step("wire", |_| Ok(Ok::<_, String>("late".to_owned())));
    assert_eq!(test.result(), Some(Ok("late".into())));
}
