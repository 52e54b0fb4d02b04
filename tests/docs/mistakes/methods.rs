//! Wrong types around methods. `.ci/mistakes` looks for the text after each `//~` in the errors of that line.
use vsr_server::prelude::*;

#[derive(Default, Serialize, Deserialize)]
struct Ledger;

#[actor(name = "ledger", derive(JsonSchema))]
impl Ledger {
    #[message] fn post(&mut self, cents: u64) -> Result<u64, String> { Ok(cents) }
    #[message] fn close(&mut self) {}
    #[query] fn total(&self) -> u64 { 0 }
    #[index] fn by_total(&self) -> u64 { 0 } //~ write `-> Option<u64>`
}

#[derive(Default, Serialize, Deserialize)]
struct Invoice;

#[workflow(name = "invoice", state = bool)]
impl Invoice {
    #[update] fn approve(_: &mut bool) -> bool { true } //~ write `-> Result<Accepted, Refused>`
    async fn run(self, _: WorkflowContext<Self>, _app: &str) -> Result<(), WorkflowError> { Ok(()) }
}

#[derive(Default, Serialize, Deserialize)]
struct OtherError;

#[workflow(name = "a")]
impl OtherError {
    async fn run(self, _: WorkflowContext<Self>) -> Result<(), String> { Ok(()) } //~ write `-> Result<Output, WorkflowError>`
}

#[derive(Serialize, Deserialize)]
struct ByHand;

impl Workflow for ByHand {
    const NAME: &str = "by-hand";
    type Signal = ();
    type Output = ();
}

async fn wrong_reply_type(ledger: ActorRef<Ledger>) -> u64 {
    ledger.invoke(Post { cents: 5 }).await.unwrap() //~ expected `u64`, found `Result<u64, String>`
}

fn route_for_a_refusal_that_cannot_happen(gateway: Gateway) {
    gateway.try_invoke::<Close>(); //~ use `invoke` or `call` for it
}

fn tell_from_an_actor(cx: &mut ActorContext<Ledger>) {
    cx.tell("ada", Post { cents: 5 }); //~ may be a refusal: use `invoke` in a workflow or a `#[transaction]`
}

fn tell_from_a_workflow(cx: WorkflowContext<Invoice>) {
    cx.tell("ada", Post { cents: 5 }); //~ `tell` would lose the reply `Result<u64,
}

fn invoked_query(ledger: ActorRef<Ledger>) {
    ledger.invoke(Total); //~ `Total` is not the struct of a `#[message]` or `#[transaction]` method
}

fn listed_workflow_without_code() {
    Actors::<(Ledger, Run<ByHand>)>::workflows(()); //~ write its `run` in a `#[workflow]` block
}

fn missing_resources() {
    Actors::<(Ledger, Run<Invoice>)>::workflows(()); //~ expected `&str`, found `()`
}

fn hand_written_actor() {
    Actors::<(Ledger, vsr_actor::actors::doc_example::Account)>::workflows(()); //~ add `impl<R> WorkflowList<R> for
}

fn workflow_without_run(_: Cluster<Actors<(Ledger, Invoice)>>) {} //~ a workflow as `Run<Invoice>`
