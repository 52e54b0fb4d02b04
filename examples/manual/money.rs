//! The examples of docs/money.md.

use std::{cell::Cell, error::Error, time::Duration};
use vsr_server::prelude::*;

const HOUR: Duration = Duration::from_secs(3600);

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

/// A payee, and the cents for it.
type Transfer = (String, u64);

#[derive(Serialize, Deserialize)]
struct Payout {
    account: String,
    payee: String,
    cents: u64,
}

#[saga(name = "payout")]
impl Payout {
    async fn run(self, mut cx: Saga<Self>) -> Result<String, Aborted> {
        let Self { account, payee, cents } = self;
        let debit = invoke(&account, Debit { cents });
        cx.undoable(debit, move |()| invoke(account, Deposit { cents })).await?;

        cx.irreversible(step("wire", (payee, cents), wire)).await
    }
}

async fn wire(input: Transfer, attempt: Attempt) -> Result<Result<String, String>, EffectError> {
    let reference = attempt.actor.key(); // the key of the workflow
    match post_transfer(input, reference, &attempt.key).await? {
        (200, transfer_id) => Ok(Ok(transfer_id)),
        (402, reason) => Ok(Err(reason)),
        (status, _) => Err(format!("status {status}").into()),
    }
}

thread_local! {
    static BANK_STATUS: Cell<u16> = const { Cell::new(200) };
}

/// Stands for the bank's client, and returns the status and the body.
async fn post_transfer(
    _transfer: Transfer,
    reference: &str,
    idempotency_key: &str,
) -> Result<(u16, String), EffectError> {
    Ok((BANK_STATUS.get(), format!("{reference} {idempotency_key}")))
}

type Bank = Actors<(Account, Run<Payout>)>;

/// Runs one payout in a new group, and returns its reference and its idempotency key.
async fn pay_in_new_group(key: &str, payee: &str) -> Result<String, Box<dyn Error>> {
    let cluster = Cluster::in_process(3, Bank::default).await?;
    tokio::spawn(Bank::workflows(()).run_in(&cluster));
    let bank = ActorSystem::new(cluster.client());
    let ada = bank.actor::<Account>("ada");
    for _ in 0..2 {
        ada.with_idempotency_key("salary-1").invoke(Deposit { cents: 5000 }).await??;
    }

    let payout = bank.workflow::<Payout>(key);
    payout.start(Payout { account: "ada".into(), payee: payee.into(), cents: 2000 }).await?;
    let transfer = payout.result().await??;
    assert_eq!(ada.state().await?.0.cents, 3000);

    cluster.shutdown().await?;
    Ok(transfer)
}

#[tokio::test(start_paused = true)]
async fn a_group_that_has_lost_a_payout_repeats_its_key() -> Result<(), Box<dyn Error>> {
    let first = pay_in_new_group("17", "DE89").await?;
    assert!(first.starts_with("17 "));
    assert_eq!(pay_in_new_group("17", "DE89").await?, first);

    // A counter repeats its numbers after a restore, so another payment may get this workflow key.
    assert_ne!(pay_in_new_group("17", "FR14").await?, first);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_payout_needs_no_operator_after_an_outage_of_an_hour() -> Result<(), Box<dyn Error>> {
    BANK_STATUS.set(503);
    let mut payout = std::pin::pin!(pay_in_new_group("17", "DE89"));
    assert!(tokio::time::timeout(HOUR, &mut payout).await.is_err());

    BANK_STATUS.set(200);
    assert!(tokio::time::timeout(HOUR / 30, payout).await??.starts_with("17 "));
    Ok(())
}

#[test]
fn the_account_pays_for_exactly_what_is_wired() {
    let payout = Payout { account: "ada".into(), payee: "DE89".into(), cents: 500 };
    TestWorkflow::check_saga("17", payout, Payout::run, |test| {
        let (bank, wires) = std::sync::mpsc::channel();
        test.with_actor("ada", Account { cents: 5000 });
        test.on_step_with("wire", move |(_payee, cents): Transfer, attempt| {
            bank.send(cents)?;
            Ok(Ok::<_, String>(attempt.key))
        });

        let wired: u64 = wires.try_iter().sum();
        assert_eq!(test.actor::<Account>("ada").state().cents, 5000 - wired);
    });
}

#[derive(Serialize, Deserialize)]
struct Purchase {
    product: String,
    card: String,
}

#[saga(name = "purchase")]
impl Purchase {
    async fn run(self, mut cx: Saga<Self>) -> Result<String, Aborted> {
        let cents = cx.independent(step("quote", self.product, quote)).await?;
        let payment = step("charge", self.card, move |card, attempt| charge(card, cents, attempt));
        cx.irreversible(payment).await
    }
}

async fn quote(_product: String, _attempt: Attempt) -> Result<Result<u64, String>, EffectError> {
    Ok(Ok(500))
}

async fn charge(
    card: String,
    cents: u64,
    attempt: Attempt,
) -> Result<Result<String, String>, EffectError> {
    wire((card, cents), attempt).await
}

#[test]
fn another_price_does_not_change_the_step_key() {
    let step_key = |cents: u64| {
        let purchase = Purchase { product: "lamp".into(), card: "visa".into() };
        let mut test = TestWorkflow::start_saga("17", purchase, Purchase::run);
        test.on_step("quote", move |_attempt| Ok(Ok::<_, String>(cents)));
        test.on_step("charge", |attempt| Ok(Ok::<_, String>(attempt.key)));
        test.result().unwrap().unwrap()
    };

    assert_eq!(step_key(500), step_key(600));
}
