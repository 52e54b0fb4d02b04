//! The actors, the workflow type and the bank of the single cases. Each case brings its own code.

pub(crate) use crate::group::SECOND;
pub(crate) use Mood::*;
use futures_util::{FutureExt, future::BoxFuture};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    fmt,
    sync::Arc,
    time::Duration,
};
pub(crate) use tokio::time::sleep;
use vsr_actor::actors::{EffectConfig, reads::Reads};
pub(crate) use vsr_actor::actors::{
    Failure,
    prelude::*,
    workflows::{WorkflowStatus::*, saga::*, *},
};

pub(crate) const MINUTE: Duration = Duration::from_secs(60);
pub(crate) const HOUR: Duration = Duration::from_secs(3600);

/// Holds from -1000 to 1000 cents, and refuses with `None`. The message 0 makes it panic.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Account(pub(crate) i64);

impl Actor for Account {
    const NAME: &str = "account";
    type Message = i64;
    type Reply = Option<i64>;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, change: i64) -> Option<i64> {
        assert_ne!(change, 0, "a bug");
        self.0 = Some(self.0 + change).filter(|cents| cents.abs() <= 1000)?;
        Some(self.0)
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Job;

impl Workflow for Job {
    const NAME: &str = "job";
    const RETENTION: Duration = HOUR;
    const UNIQUE_KEYS: bool = true;
    type Signal = bool;
    type Output = i64;

    fn reads() -> Reads<Run<Self>> {
        Reads::new().update::<i64>()
    }
}

impl WorkflowState for Job {
    type State = i64;
}

impl WorkflowUpdate<i64> for Job {
    const UPDATE: &str = "set";
    type Accepted = ();
    type Refused = ();

    fn update(state: &mut i64, value: i64) -> Result<(), ()> {
        *state = value;
        Ok(())
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Declined;

impl FailureReason for Declined {
    const REASON: &str = "declined";
}

impl fmt::Display for Declined {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("declined")
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Mood {
    /// Books at once, and answers after this many seconds. The default is one.
    Takes(u32),
    LosesAnswers,
    Declines,
    /// Rejects after five seconds, without looking at the key.
    Forbids,
}

thread_local! {
    /// Both are by the names of steps.
    static MOODS: RefCell<BTreeMap<&'static str, Mood>> = RefCell::default();
    /// The cents of each key, or `None` if it was declined.
    static BOOKS: RefCell<BTreeMap<(&'static str, String), Option<i64>>> = RefCell::default();
    static REQUESTS: Cell<u64> = const { Cell::new(0) };
}

/// Counts all attempts that have reached the bank, also the repeats of a key.
pub(crate) fn requests() -> u64 {
    REQUESTS.get()
}

pub(crate) fn set(step: &'static str, mood: Mood) {
    MOODS.with_borrow_mut(|moods| moods.insert(step, mood));
}

pub(crate) fn sum(step: &str) -> i64 {
    BOOKS.with_borrow(|books| {
        books.iter().filter(|((name, _), _)| *name == step).filter_map(|(_, cents)| *cents).sum()
    })
}

pub(crate) fn keys() -> Vec<String> {
    BOOKS.with_borrow(|books| books.keys().map(|(name, key)| format!("{name} {key}")).collect())
}

pub(crate) async fn post(
    name: &'static str,
    cents: i64,
    attempt: Attempt,
) -> Result<Result<i64, Declined>, EffectError> {
    REQUESTS.set(requests() + 1);
    let mood = MOODS.with_borrow(|moods| moods.get(name).copied()).unwrap_or(Takes(1));
    if mood == Forbids {
        sleep(5 * SECOND).await;
        return Err(Retry::reject(Declined).into());
    }

    let booked = BOOKS.with_borrow_mut(|books| {
        *books.entry((name, attempt.key)).or_insert((mood != Declines).then_some(cents))
    });
    match mood {
        LosesAnswers => return Err("no answer".into()),
        Takes(seconds) => sleep(seconds * SECOND).await,
        _ => {}
    }
    Ok(booked.ok_or(Declined))
}

pub(crate) fn bank(name: &'static str, cents: i64) -> Step<Result<i64, Declined>> {
    step(name, cents, move |cents, attempt| post(name, cents, attempt))
}

pub(crate) fn book(cents: i64) -> Call<Result<i64, &'static str>> {
    call::<Account>("ada", cents).answer(|balance| balance.ok_or("out of range"))
}

pub(crate) fn charge(cx: &mut Saga<Job>) -> Planned<'_, i64> {
    cx.undoable(bank("charge", 100), |cents| bank("refund", cents))
}

pub(crate) async fn payout(mut cx: Saga<Job>) -> Result<i64, Aborted> {
    cx.undoable(book(-100), |_| book(100)).await?;
    cx.irreversible(bank("wire", 100).deadline(MINUTE)).await
}

type Code<C, E> = Arc<dyn Fn(C) -> BoxFuture<'static, Result<i64, E>> + Send + Sync>;

pub(crate) fn plain<F: Future<Output = Result<i64, WorkflowError>> + Send + 'static>(
    code: impl Fn(WorkflowContext<Job>) -> F + Send + Sync + 'static,
) -> Effects {
    register(Arc::new(move |cx| code(cx).boxed()))
}

pub(crate) fn saga<F: Future<Output = Result<i64, Aborted>> + Send + 'static>(
    code: impl Fn(Saga<Job>) -> F + Send + Sync + 'static,
) -> Effects {
    register_saga(Arc::new(move |cx| code(cx).boxed()))
}

// These two are not generic, so that they are compiled once for all cases.
fn register_saga(code: Code<Saga<Job>, Aborted>) -> Effects {
    plain(move |cx| cx.saga(code.clone(), |code, cx| code(cx)))
}

fn register(code: Code<WorkflowContext<Job>, WorkflowError>) -> Effects {
    Effects::new()
        .workflow(move |Job, cx| code(cx))
        .step_config::<Job>("once", EffectConfig::new().at_most_once())
        .step_config::<Job>("hourly", EffectConfig::new().backoff(HOUR, HOUR))
}

pub(crate) type JobGroup = crate::group::SagaGroup<(Account, Run<Job>)>;

impl JobGroup {
    /// Starts the workflow `1`, and lets some seconds pass.
    pub(crate) async fn running(effects: Effects, seconds: u32) -> Self {
        let group = Self::new(1, effects).await;
        group.job("1").start(Job).await.unwrap();
        sleep(seconds * SECOND).await;
        group
    }
}

impl Jobs for JobGroup {
    fn system(&self) -> &ActorSystem {
        &self.system
    }
}

/// What the cases ask of a group.
pub(crate) trait Jobs {
    fn system(&self) -> &ActorSystem;

    fn job(&self, key: &str) -> WorkflowRef<Job> {
        self.system().workflow(key)
    }

    async fn balance(&self) -> i64 {
        self.system().actor::<Account>("ada").state().await.unwrap().0.0
    }

    async fn timeline(&self, key: &str) -> Timeline {
        self.system().workflow_timeline(Job::NAME, key).await.unwrap().unwrap()
    }

    /// Describes the workflow `1` after two more minutes.
    async fn later(&self) -> WorkflowInfo {
        sleep(2 * MINUTE).await;
        self.timeline("1").await.info
    }

    async fn result(&self) -> Result<i64, WorkflowError> {
        let info = self.later().await;
        assert!(info.ended_at.is_some(), "{info:#?}");
        self.job("1").result().await.unwrap()
    }

    async fn question(&self, key: &str) -> Question {
        sleep(2 * MINUTE).await;
        let timeline = self.timeline(key).await;
        timeline.question.unwrap_or_else(|| panic!("{:#?}", timeline.info))
    }

    async fn answer(
        &self,
        key: &str,
        choice: Choice,
        value: Option<i64>,
    ) -> Result<(), ActorError> {
        let mut answer = OperatorAnswer::new(self.question(key).await.number, choice);
        if let Some(value) = value {
            answer = answer.with_value(value).unwrap();
        }
        self.system().answer_saga(Job::NAME, key, answer).await
    }
}

#[track_caller]
pub(crate) fn assert_refused<T: fmt::Debug>(result: Result<T, ActorError>, text: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(text), "{error}");
}
