//! Chapter 6 of the guide.

use std::time::Duration;
use vsr_actor::actors::{prelude::*, workflows::*};

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: i64,
}

impl Actor for Account {
    const NAME: &str = "account";
    type Message = i64;
    type Reply = Result<i64, String>;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, change: i64) -> Self::Reply {
        self.cents =
            self.cents.checked_add(change).filter(|cents| *cents >= 0).ok_or("not enough money")?;
        Ok(self.cents)
    }
}

#[derive(Serialize, Deserialize)]
struct Payout {
    account: String,
    cents: i64,
}

impl Workflow for Payout {
    const NAME: &str = "payout";
    const KEY_RETENTION: Duration = Duration::MAX; // a late repeat of the start never pays again
    type Signal = bool; // the reviewer's verdict
    type Output = String; // the bank's reference
}

const DAY: Duration = Duration::from_secs(24 * 3600);

async fn payout(input: Payout, cx: WorkflowContext<Payout>) -> Result<String, WorkflowError> {
    let Payout { account, cents } = input;
    let debit = cx.call::<Account>(&account, -cents);
    debit.undo(&cx, move |cx, _| cx.call::<Account>(account, cents)).await??;
    if cents > 1000 && cx.signal(3 * DAY).await? != Some(true) {
        return Err("not approved".into());
    }

    let reference = cx.step_with("wire", cents, wire).await?;
    cx.commit();
    Ok(reference)
}

async fn wire(cents: i64, _attempt: Attempt) -> Result<String, EffectError> {
    Ok(format!("transfer of {cents}")) // a real one calls the bank, and passes `attempt.key`
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Cluster::in_process(3, Actors::<(Account, Run<Payout>)>::default).await?;
    tokio::spawn(Effects::new().workflow(payout).run_in(&cluster));
    let bank = ActorSystem::new(cluster.client());
    bank.actor::<Account>("ada").request(5000).await??;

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
    let mut test = TestWorkflow::start("17", Payout { account: "ada".into(), cents: 2000 }, payout);
    test.on_call::<Account>(|_key, _change| Ok(0));
    test.advance(3 * DAY);
    assert_eq!(test.result(), Some(Err("not approved".into())));
    assert_eq!(
        test.operations(),
        ["call account ada", "wait for a signal", "undo: call account ada"]
    );
}

#[test]
fn the_account_is_debited_only_if_the_payout_completes() {
    TestWorkflow::interrupt_each(
        "17",
        Payout { account: "ada".into(), cents: 500 },
        payout,
        |test| {
            let (bookings, booked) = std::sync::mpsc::channel();
            test.on_call::<Account>(move |_key, change| {
                bookings.send(change).unwrap();
                Ok(0)
            });
            test.on_step("wire", |_| Ok(String::new()));
            let expected = if test.result().unwrap().is_ok() { -500 } else { 0 };
            assert_eq!(booked.try_iter().sum::<i64>(), expected);
        },
    );
}
