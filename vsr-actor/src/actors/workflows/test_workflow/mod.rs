//! Runs one workflow in a unit test.

mod actors;
mod answer_types;
mod driver;
mod interruptions;
mod refusals;
mod saga_faults;
mod sagas;
mod suspicions;
mod voids;

use super::{
    FailureReason, Run, Timeline, Workflow, WorkflowContext, WorkflowError, WorkflowMessage,
    WorkflowState, WorkflowUpdate, replay::Code, state::typed_verdict,
};
use crate::{
    ErrorChain,
    actors::{
        effects::{Attempt, EffectError, Retry},
        model::{
            Actor, ActorId, Encoded, Failure, value::encoded_checked, workflow::WorkflowStatus,
        },
        test_actor::TestActor,
        workflow_data::{
            control::{Control, Parent, encoded},
            journal::{Attempts, Label, Outcome},
        },
    },
};
use actors::AnyActor;
use answer_types::AnswerType;
use interruptions::Interruption;
use saga_faults::SagaFaults;
use serde::{Serialize, de::DeserializeOwned};
use std::{
    cell::{RefCell, RefMut},
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::{Duration, SystemTime},
};

const INTERRUPTED: &str = "the test has interrupted it";

/// Receives the input. The outer error gives the step up.
type StepMock = Box<dyn FnMut(Option<Encoded>, Attempt) -> Result<Outcome, String>>;
type CallMock = Box<dyn FnMut(&str, Encoded) -> Encoded>;

/// Returns the message for the parent.
type ChildMock = Box<dyn FnMut(&str, Encoded) -> Option<Control>>;

/// One workflow without a cluster or a runtime, with mocks in place of its steps, actors and children.
///
/// Each method runs the workflow as far as it gets. An operation without a mock stays in flight until it gets one, and
/// time stands still until you [advance](Self::advance) it. The whole journal is replayed after each outcome, as
/// after a failover at every await.
///
/// ```
/// use std::time::Duration;
/// use vsr_actor::actors::{prelude::*, workflows::*};
///
/// # #[derive(Serialize, Deserialize)]
/// # struct Trial;
/// # impl Workflow for Trial { const NAME: &str = "trial"; type Signal = (); type Output = u64; }
/// # async fn charge(_: Attempt) -> Result<u64, EffectError> { Err("no network in tests".into()) }
/// const WEEK: Duration = Duration::from_secs(7 * 86_400);
///
/// async fn trial(_: Trial, cx: WorkflowContext<Trial>) -> Result<u64, WorkflowError> {
///     cx.sleep(WEEK).await?;
///     cx.step("charge", charge).await
/// }
///
/// let mut test = TestWorkflow::start("ada", Trial, trial);
/// test.on_step("charge", |_| Ok(7_u64));
/// assert_eq!(test.result(), None);
/// test.advance(WEEK);
/// assert_eq!(test.result(), Some(Ok(7)));
/// assert_eq!(test.operations(), ["sleep", "step charge"]);
/// ```
///
/// # Panics
/// The methods panic if the result of a mock cannot be encoded, or if the workflow exceeds the size of an actor.
pub struct TestWorkflow<W> {
    /// Even a method that only reads may have to continue a transaction: see [`with_actor`](Self::with_actor).
    driver: RefCell<Driver<W>>,
}

/// The workflow, its mocks and its planned faults.
struct Driver<W> {
    actor: TestActor<Run<W>>,
    code: Code,
    steps: BTreeMap<&'static str, StepMock>,
    /// What the mock of each step returns.
    answer_types: BTreeMap<&'static str, AnswerType>,
    calls: BTreeMap<&'static str, CallMock>,
    children: BTreeMap<&'static str, ChildMock>,
    /// The actor to which [`TestWorkflow::actor`] has last returned a reference.
    lent: Option<(ActorId, Box<dyn AnyActor>)>,
    interruption: Option<Interruption>,
    /// The operations outside of undo actions, which the end removes from a long journal.
    issued: BTreeMap<u32, Label>,
    warnings: BTreeSet<String>,
    faults: SagaFaults,
}

impl<W: Workflow> TestWorkflow<W> {
    /// Starts a workflow at the beginning of 2030, with the version [`Workflow::SINCE`].
    pub fn start<F>(
        key: impl AsRef<str>,
        input: W,
        code: impl Fn(W, WorkflowContext<W>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<W::Output, WorkflowError>> + Send + 'static,
    {
        Self::start_in(TestActor::new(key), input, code)
    }

    /// Like [`start`](Self::start), with the key, the time, the version and the limits of `actor`.
    pub fn start_in<F>(
        actor: TestActor<Run<W>>,
        input: W,
        code: impl Fn(W, WorkflowContext<W>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<W::Output, WorkflowError>> + Send + 'static,
    {
        Self::start_with(actor, input, Code::new(code), None, SagaFaults::default())
    }

    fn start_with(
        actor: TestActor<Run<W>>,
        input: W,
        code: Code,
        interruption: Option<Interruption>,
        faults: SagaFaults,
    ) -> Self {
        let driver = Driver {
            actor,
            code,
            steps: BTreeMap::new(),
            answer_types: BTreeMap::new(),
            calls: BTreeMap::new(),
            children: BTreeMap::new(),
            lent: None,
            interruption,
            issued: BTreeMap::new(),
            warnings: BTreeSet::new(),
            faults,
        };
        let mut test = Self { driver: RefCell::new(driver) };
        expect(test.request(WorkflowMessage::Start(input)));
        test
    }

    /// Replaces the code, as a deploy or a rollback does, and replays the journal with it.
    pub fn deploy<F>(&mut self, code: impl Fn(W, WorkflowContext<W>) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Result<W::Output, WorkflowError>> + Send + 'static,
    {
        self.driver().code = Code::new(code);
        if self.status() != WorkflowStatus::UndoFailed {
            self.retry();
        }
    }

    /// Answers the steps with this name. An error gives the step up. For a mock that uses `?`, or that needs the step's
    /// input, use [`on_step_with`](Self::on_step_with).
    pub fn on_step<T: Serialize + DeserializeOwned>(
        &mut self,
        name: &'static str,
        mut mock: impl FnMut(Attempt) -> Result<T, String> + 'static,
    ) -> &mut Self {
        self.driver().answer_types.insert(name, AnswerType::of::<T>());
        self.driver().steps.insert(
            name,
            Box::new(move |_, attempt| {
                mock(attempt).map(|output| Ok(expect(encoded_checked(&output))))
            }),
        );
        self.run()
    }

    /// Like [`on_step`](Self::on_step), with the step's input. The mock returns what the step's closure would. Any error
    /// gives the step up, unless it is a [rejection](super::Retry::reject).
    ///
    /// # Panics
    /// If the step's input is no `I`.
    pub fn on_step_with<I: DeserializeOwned, T: Serialize + DeserializeOwned>(
        &mut self,
        name: &'static str,
        mut mock: impl FnMut(I, Attempt) -> Result<T, EffectError> + 'static,
    ) -> &mut Self {
        let erased = move |input: Option<Encoded>, attempt| {
            let input = decoded(input.unwrap_or_else(|| encoded(&())));
            match mock(input, attempt) {
                Ok(output) => Ok(Ok(expect(encoded_checked(&output)))),
                Err(error) => Retry::rejection_in(&*error)
                    .map(Err)
                    .ok_or_else(|| ErrorChain(&*error).to_string()),
            }
        };
        self.driver().answer_types.insert(name, AnswerType::of::<T>());
        self.driver().steps.insert(name, Box::new(erased));
        self.run()
    }

    /// Answers the steps with this name as [`Retry::reject`](super::Retry::reject) does.
    pub fn reject_step(&mut self, name: &'static str, reason: impl FailureReason) -> &mut Self {
        let error = WorkflowError::from(reason);
        self.driver().steps.insert(name, Box::new(move |_, _| Ok(Err(error.clone()))));
        self.run()
    }

    /// Handles the calls and the messages to actors of type `A`. The mock receives the actor's key.
    pub fn on_call<A: Actor>(
        &mut self,
        mut mock: impl FnMut(&str, A::Message) -> A::Reply + 'static,
    ) -> &mut Self {
        self.driver().calls.insert(
            A::NAME,
            Box::new(move |key, message| expect(encoded_checked(&mock(key, decoded(message))))),
        );
        self.run()
    }

    /// Answers for the children of type `C`. The mock receives the child's key. For a saga, its error means not done.
    pub fn on_child<C: Workflow>(
        &mut self,
        mut mock: impl FnMut(&str, C) -> Result<C::Output, WorkflowError> + 'static,
    ) -> &mut Self {
        let child = move |key: &str, message| {
            let WorkflowMessage::<C>::StartFor(input, Parent { waiter: parent, .. }) =
                decoded(message)
            else {
                return None;
            };
            Some(match mock(key, input) {
                Ok(output) => {
                    Control::Done(parent, Ok(expect(encoded_checked(&output))), Attempts::default())
                }
                Err(error) => Control::SagaFailed(parent, error),
            })
        };
        self.driver().children.insert(C::NAME, Box::new(child));
        self.run()
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// Those of [`WorkflowRef::signal`](super::WorkflowRef::signal).
    pub fn signal(&mut self, signal: W::Signal) -> Result<(), Failure> {
        self.request(WorkflowMessage::Signal(signal))
    }

    /// Cancels the workflow. Its steps in flight count as begun, so they still finish.
    pub fn cancel(&mut self) {
        expect(self.request(WorkflowMessage::Cancel));
    }

    /// Runs the undo actions again that have failed, as an operator's retry does.
    pub fn retry(&mut self) {
        expect(self.request(WorkflowMessage::Retry));
    }

    /// Lets time pass, and ends each sleep when it is due. The result of a workflow that has ended does not expire.
    pub fn advance(&mut self, time: Duration) {
        self.driver().advance(time);
    }

    /// Returns the replicated time.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        self.driver().actor.now()
    }

    /// Returns how far the workflow has got.
    #[must_use]
    pub fn status(&self) -> WorkflowStatus {
        self.timeline().info.status
    }

    /// Returns the result once the workflow has ended.
    #[must_use]
    pub fn result(&self) -> Option<Result<W::Output, WorkflowError>> {
        self.driver().actor.state().result()
    }

    /// Returns what the workflow has done so far, and why it is stuck if it is.
    #[must_use]
    pub fn timeline(&self) -> Timeline {
        self.driver().timeline()
    }

    /// Returns the lines of the timeline as text, such as `call product lamp` or `undo: step refund`.
    #[must_use]
    pub fn operations(&self) -> Vec<String> {
        self.timeline().entries.iter().map(ToString::to_string).collect()
    }

    /// Returns what [`Effects::check_workflows`](crate::actors::Effects::check_workflows) could not prove in any replay
    /// so far, such as a step that repeats without an input, or a message that differs between replays.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        self.driver().warnings.iter().cloned().collect()
    }

    fn driver(&self) -> RefMut<'_, Driver<W>> {
        let mut driver = self.driver.borrow_mut();
        driver.take_back_actor();
        driver.end_adding();
        driver
    }

    fn run(&mut self) -> &mut Self {
        self.driver().run();
        self
    }

    fn request(&mut self, message: WorkflowMessage<W>) -> Result<(), Failure> {
        self.driver().actor.request(message)?;
        self.run();
        Ok(())
    }
}

impl<W: WorkflowState> TestWorkflow<W> {
    /// Returns the state as [`WorkflowRef::state`](super::WorkflowRef::state) does.
    #[must_use]
    pub fn state(&self) -> Option<W::State> {
        self.driver().actor.state().state()
    }

    /// Sends an update, and returns its reply.
    ///
    /// # Errors
    /// Those of [`WorkflowRef::update`](super::WorkflowRef::update).
    pub fn update<U: Serialize + DeserializeOwned>(
        &mut self,
        update: U,
    ) -> Result<Result<W::Accepted, W::Refused>, Failure>
    where
        W: WorkflowUpdate<U>,
    {
        self.request(WorkflowMessage::Refresh)?;
        let verdict = self
            .driver()
            .actor
            .request_as(WorkflowMessage::Update(W::UPDATE.into(), encoded_checked(&update)?))?;
        self.run();
        typed_verdict::<W, U>(verdict).map_err(|error| Failure::unencodable::<U>(error.why))
    }
}

#[track_caller]
fn expect<T>(result: Result<T, Failure>) -> T {
    result.unwrap_or_else(|failure| panic!("{failure}"))
}

impl<W> fmt::Debug for TestWorkflow<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TestWorkflow").field(&self.driver.borrow().actor).finish()
    }
}

fn decoded<T: DeserializeOwned>(value: Encoded) -> T {
    value.decode().unwrap_or_else(|error| {
        panic!("the workflow has sent another type than the test expects: {error}")
    })
}
