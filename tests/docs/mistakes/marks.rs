//! Mistakes that the attributes find. `.ci/mistakes` looks for the text after each `//~` in the errors of that line.
use vsr_server::prelude::*;

#[actor(name = "a")] //~ put `#[actor]` above the `impl` block
struct OnTheStruct;

#[derive(Default, Serialize, Deserialize)]
struct NoName;

#[actor] //~ write `#[actor(name = "…")]`
impl NoName {
    #[message] fn close(&mut self) {}
}

#[derive(Default, Serialize, Deserialize)]
struct OptionOfAWorkflow;

#[actor(name = "a", state = u8)] //~ `#[actor]` has no option `state`: use `name`, `event`
impl OptionOfAWorkflow {
}

#[derive(Default, Serialize, Deserialize)]
struct NoMessages;

#[actor(name = "a")]
impl NoMessages { //~ write `#[message]` above a method
    fn close(&mut self) {}
}

#[derive(Default, Serialize, Deserialize)]
struct NoAttribute;

impl NoAttribute {
    #[message] fn close(&mut self) {} //~ write `#[actor(name = "…")]`
}

#[derive(Default, Serialize, Deserialize)]
struct UpdateInAnActor;

#[actor(name = "a")]
impl UpdateInAnActor {
    #[update] fn close(&mut self) {} //~ only a workflow has updates: write `#[message]`
}

#[derive(Default, Serialize, Deserialize)]
struct MessageInAWorkflow;

#[workflow(name = "a")]
impl MessageInAWorkflow {
    #[message] fn close(&mut self) {} //~ only an actor has messages: write `#[update]`
}

#[derive(Default, Serialize, Deserialize)]
struct TwoMarks;

#[actor(name = "a")]
impl TwoMarks {
    #[message]
    #[query] //~ write a second method
    fn close(&self) {}
}

#[derive(Default, Serialize, Deserialize)]
struct MarkedConstant;

#[actor(name = "a")]
impl MarkedConstant {
    #[message] const SINCE: u32 = 1; //~ put it above a `fn`
}

#[derive(Default, Serialize, Deserialize)]
struct OptionOfAMessage;

#[actor(name = "a")]
impl OptionOfAMessage {
    #[query(since = 2)] fn total(&self) {} //~ `#[query]` has no option `since`
}

#[derive(Default, Serialize, Deserialize)]
struct WritingQuery;

#[actor(name = "a")]
impl WritingQuery {
    #[query] fn total(&mut self) {} //~ write `&self` as the first parameter
}

#[derive(Default, Serialize, Deserialize)]
struct QueryOfTheInput;

#[workflow(name = "a")]
impl QueryOfTheInput {
    #[query] fn total(&self) {} //~ write `run: &Run<Self>` as the first parameter
}

#[derive(Default, Serialize, Deserialize)]
struct AsyncMessage;

#[actor(name = "a")]
impl AsyncMessage {
    #[message] async fn close(&mut self) {} //~ remove `async`
}

#[derive(Default, Serialize, Deserialize)]
struct LateContext;

#[actor(name = "a")]
impl LateContext {
    #[message] fn post(&mut self, cents: u64, cx: &mut ActorContext<Self>) {} //~ right after `&mut self`
}

#[derive(Default, Serialize, Deserialize)]
struct Borrowed;

#[actor(name = "a")]
impl Borrowed {
    #[message] fn rename(&mut self, #[serde(default)] name: &str) {} //~ write an owned type
}

#[derive(Default, Serialize, Deserialize)]
struct Unnamed;

#[actor(name = "a")]
impl Unnamed {
    #[message] fn post(&mut self, _: u64) {} //~ stored under its name
}

#[derive(Default, Serialize, Deserialize)]
struct OneNameTwice;

#[actor(name = "a")]
impl OneNameTwice {
    #[message(name = "Post")] fn enter(&mut self) {}
    #[message] fn post(&mut self) {} //~ another method is named "Post"
}

#[derive(Default, Serialize, Deserialize)]
struct NoCode;

#[workflow(name = "a")]
impl NoCode { //~ this workflow has no code: add `async fn run(self, cx: WorkflowContext<Self>)
}

#[derive(Default, Serialize, Deserialize)]
struct BorrowedInput;

#[workflow(name = "a")]
impl BorrowedInput {
    async fn run(&self) {} //~ write `async fn run(self, cx
}

#[derive(Default, Serialize, Deserialize)]
struct NoState;

#[workflow(name = "a")]
impl NoState {
    #[update] fn approve(_: &mut bool) {} //~ add `state = YourState`
    async fn run(self, _: WorkflowContext<Self>) -> Result<(), WorkflowError> { Ok(()) }
}

#[derive(Default, Serialize, Deserialize)]
struct MisspeltConstant;

#[workflow(name = "a")]
impl MisspeltConstant {
    const UNIQUE_KEY: bool = true; //~ `UNIQUE_KEY` is not a member of trait
    async fn run(self, _: WorkflowContext<Self>) -> Result<(), WorkflowError> { Ok(()) }
}

#[derive(Default, Serialize, Deserialize)]
struct LongerTuple;

#[actor(name = "a")]
impl LongerTuple {
    #[message(positional)] fn book(&mut self, cents: u64, #[serde(default)] fee: u64) {} //~ add a new method
}

#[derive(Default, Serialize, Deserialize)]
struct HiddenType;

#[actor(name = "a")]
impl HiddenType {
    #[query] fn outcome(&self) -> Option<Outcome> { None } //~ add `struct = OutcomeCall` to its mark
}

#[derive(Default, Serialize, Deserialize)]
struct BorrowedRefusal;

#[actor(name = "a")]
impl BorrowedRefusal {
    #[message] fn close(&mut self) -> Result<(), &'static str> { Ok(()) } //~ return an owned type
}

#[derive(Default, Serialize, Deserialize)]
struct TransactionInAMessage;

#[actor(name = "a")]
impl TransactionInAMessage {
    #[message] fn pay(&mut self, tx: &mut Transaction<Self>) {} //~ mark this method `#[transaction]`
}

#[derive(Default, Serialize, Deserialize)]
struct LateTransaction;

#[actor(name = "a")]
impl LateTransaction {
    #[transaction] fn pay(&mut self, cents: u64, tx: &mut Transaction<Self>) {} //~ right after `&mut self`
}

#[derive(Default, Serialize, Deserialize)]
struct OneNameForBothMarks;

#[actor(name = "a")]
impl OneNameForBothMarks {
    #[message] fn settle(&mut self) {}
    #[transaction(name = "Settle")] fn settle_all(&mut self) -> Result<(), ()> { Ok(()) } //~ another method is named "Settle"
}

#[derive(Serialize, Deserialize)]
struct TransactionOfAWorkflow;

#[workflow(name = "a")]
impl TransactionOfAWorkflow {
    #[transaction] fn pay(state: &mut u64) {} //~ only an actor has transactions
}

#[derive(Default, Serialize, Deserialize)]
struct OwnedTransaction;

#[actor(name = "a")]
impl OwnedTransaction {
    #[transaction] fn pay(&mut self, tx: Transaction<Self>) {} //~ write `tx: &mut Transaction<Self>`
}

#[derive(Default, Serialize, Deserialize)]
struct TransactionInAQuery;

#[actor(name = "a")]
impl TransactionInAQuery {
    #[query] fn total(&self, tx: &Transaction<Self>) {} //~ mark this method `#[transaction]`
}
