//! Mistakes in sagas. `.ci/mistakes` looks for the text after each `//~` in the errors of that line.
use std::time::Duration;
use vsr_server::prelude::*;

#[derive(Serialize, Deserialize)]
struct Job;

#[workflow(name = "job")]
impl Job {
    async fn run(self, _: Saga<Self>) -> Result<(), WorkflowError> { Ok(()) } //~ Aborted
}

#[derive(Serialize, Deserialize)]
struct Plain;

#[saga(name = "plain")]
impl Plain {
    async fn run(self, _: WorkflowContext<Self>) -> Result<(), Aborted> { Ok(()) } //~ Saga<Plain>
}

#[derive(Default, Serialize, Deserialize)]
struct Table;

#[actor(name = "table")]
impl Table {
    #[message] fn claim(&mut self) -> Option<u64> { None }
}

fn pay() -> Step<()> {
    step("pay", 1, async |_, _| Ok(()))
}

async fn two_payments(mut cx: Saga<Job>) {
    tokio::join!(cx.irreversible(pay()), cx.undoable(pay(), |()| pay())); //~ as mutable more than once
    tokio::select! { _ = cx.irreversible(pay()) => {}, _ = cx.irreversible(pay()) => {} } //~ as mutable more than once
}

async fn payment_beside_other_work(mut cx: Saga<Job>) {
    tokio::select! { _ = cx.sleep(Duration::MAX) => {}, _ = cx.irreversible(pay()) => {} } //~ also borrowed
    let _unawaited = cx.independent(child("other", Job));
    cx.irreversible(pay()).await; //~ also borrowed
}

async fn context_in_action(mut cx: Saga<Job>) {
    cx.undoable(pay(), |()| child(cx.key(), Job)).await; //~ also borrowed
}

async fn unclear_operations(mut cx: Saga<Job>) {
    pay().await; //~ is not a future
    cx.undoable(invoke("1", Claim), |_| pay()); //~ does not say whether the operation was done
    cx.irreversible(step("pay", 1, async |_, _| Ok(7_u64))); //~ does not say whether the step was done
    cx.irreversible(step("pay", 1, async |_, _| Ok(Err::<(), _>(402_u16)))); //~ FailureReason
    cx.irreversible(pay().void(|_| pay())); //~ Only `undoable` takes a step with a void
    cx.undoable(cx.signal(Duration::MAX), |_| pay()); //~ is not an operation that can be undone
}

async fn failures(cx: Saga<Job>) -> Result<(), Aborted> {
    Some(()).ok_or(cx.abort("no"))?; //~ couldn't convert the error
    Err("no")? //~ couldn't convert the error
}

#[derive(Serialize, Deserialize)]
enum Refused { NotCovered }

#[derive(Default, Serialize, Deserialize)]
struct Purse;

#[actor(name = "purse")]
impl Purse {
    #[transaction] fn debit(&mut self) -> Result<(), Refused> { Ok(()) }
}

fn refusal_without_a_name(mut cx: Saga<Job>) {
    _ = cx.irreversible(invoke("ada", Debit)); //~ cannot fail with `Refused` until that implements `FailureReason`
}
