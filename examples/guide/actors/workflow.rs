//! Chapter 6 of the guide.

use std::time::Duration;
use vsr_server::prelude::*;

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: u64,
}

#[actor(name = "account")]
impl Account {
    #[message]
    fn deposit(&mut self, cents: u64) {
        self.cents += cents;
    }

    #[message]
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

#[workflow(name = "payout", signal = bool)] // the signal is the reviewer's verdict
impl Payout {
    const KEY_RETENTION: Duration = Duration::MAX; // a late repeat of the start never pays again

    async fn run(self, cx: WorkflowContext<Self>) -> Result<String, WorkflowError> {
        let Self { account, cents } = self;
        let debit = cx.invoke(&account, Debit { cents });
        debit.undo(&cx, move |cx, _| cx.invoke(account, Deposit { cents })).await??;
        if cents > 1000 && cx.signal(3 * DAY).await? != Some(true) {
            return Err("not approved".into());
        }

        let reference = cx.step_with("wire", cents, wire).await?;
        cx.commit();
        Ok(reference)
    }
}

async fn wire(cents: u64, _attempt: Attempt) -> Result<String, EffectError> {
    Ok(format!("transfer of {cents}")) // a real one calls the bank, and passes `attempt.key`
}

type Bank = Actors<(Account, Run<Payout>)>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Cluster::in_process(3, Bank::default).await?;
    tokio::spawn(Bank::workflows(()).run_in(&cluster));
    let bank = ActorSystem::new(cluster.client());
    bank.actor::<Account>("ada").invoke(Deposit { cents: 5000 }).await?;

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
    let mut test =
        TestWorkflow::start("17", Payout { account: "ada".into(), cents: 2000 }, Payout::run);
    test.with_actor("ada", Account { cents: 5000 });
    test.advance(3 * DAY);
    assert_eq!(test.result(), Some(Err("not approved".into())));
    assert_eq!(
        test.operations(),
        ["call account ada", "wait for a signal", "undo: call account ada"]
    );
}

#[test]
fn the_account_is_debited_only_if_the_payout_completes() {
    let payout = Payout { account: "ada".into(), cents: 500 };
    TestWorkflow::interrupt_each("17", payout, Payout::run, |test| {
        test.with_actor("ada", Account { cents: 5000 });
        test.on_step("wire", |_| Ok(String::new()));

        let expected = if test.result().unwrap().is_ok() { 4500 } else { 5000 };
        assert_eq!(test.actor::<Account>("ada").state().cents, expected);
    });
}
