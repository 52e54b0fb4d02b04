//! Misused transactions. `.ci/mistakes` looks for the text after each `//~` in the errors of that line.
use vsr_server::{prelude::*, vsr_actor::actors::Transaction};

#[derive(Default, Serialize, Deserialize)]
struct Ledger;

#[actor(name = "ledger")]
impl Ledger {
    #[transaction] fn post(&mut self) -> Result<(), String> { Ok(()) }
    #[transaction] fn close(&mut self) {} //~ a transaction cannot return `()`: write `-> Result<(), Refused>`
    #[transaction] fn take(&mut self) -> Option<u64> { None } //~ a transaction cannot return
}

#[derive(Serialize, Deserialize)]
struct Invoice;

#[workflow(name = "invoice")]
impl Invoice {
    async fn run(self, _: WorkflowContext<Self>) -> Result<(), WorkflowError> { Ok(()) }
}

fn told(tx: &mut Transaction<Ledger>) {
    tx.tell("ada", Post); //~ may be a refusal: use `invoke` in a workflow or a `#[transaction]`
}

fn workflow_as_callee(tx: &mut Transaction<Ledger>) {
    tx.invoke("17", Invoice); //~ `Invoice` is not the struct of a `#[message]` or `#[transaction]` method
}

fn changed_copy(tx: &mut Transaction<Ledger>) -> Result<(), String> {
    tx.state::<Ledger>("ada").post() //~ cannot borrow data in an `Arc` as mutable
}
