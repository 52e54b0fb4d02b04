//! The actors and helpers that the tests share. Most tests use `Probe`, whose message is a script.

use crate::common::Directory;
pub(crate) use std::{
    ops::Deref,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};
pub(crate) use tokio::time::{sleep, timeout};
pub(crate) use vsr_actor::{
    Config,
    actors::{ActorLimits, ActorRef, Failure, Stats, Watch, prelude::*},
};
use vsr_actor::{Handle, ReplicaBuilder, ReplicaId, StateMachine, actors::ActorTypes};
pub(crate) use vsr_test_group::Group;
pub(crate) use vsr_test_support::Wait;

pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// The text of every panic of a `Probe`.
pub(crate) const SECRET: &str = "card number 4111";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Probe {
    pub(crate) notes: Vec<u64>,
    pub(crate) text: String,
    pub(crate) is_broken: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Step {
    Note(u64),
    /// Notes the replicated time in milliseconds.
    NoteTime,
    NoteRandom,
    /// Appends the sender's key to the text, or `-`.
    NoteSender,
    /// Appends this many bytes to the text.
    Grow(usize),
    /// Does nothing but make the message larger.
    Pad(String),
    Send(String, Vec<Step>),
    /// Sends this many copies of this step to the next actor, forever.
    Bounce(usize),
    /// Sets a timer with a delay in milliseconds.
    SetTimer(String, u64, Vec<Step>),
    /// Sets a timer for a replicated time in milliseconds.
    SetTimerAt(String, u64, Vec<Step>),
    CancelTimer(String),
    Charge(u64),
    Mail(u64),
    Publish(u64),
    Delete,
    Panic,
    SetBroken(bool),
    PanicIfBroken,
    /// Sends a `Pad` of this many bytes to "bob".
    SendPad(usize),
    /// Sets a timer with a `Pad` of this many bytes.
    TimerPad(usize),
    /// Sets a repeating timer with a period in milliseconds.
    SetInterval(String, u64, Vec<Step>),
    NoteMissedRounds,
    /// Publishes 0, requests a `Payment`, and makes its id the text.
    ChargeAndRemember(u64),
    /// Cancels the effect with this id.
    CancelEffect(Position),
    /// Sets the timer "again" for the Unix epoch, with this step.
    RepeatInThePast,
    /// Sets a timer that repeats each day, starting this many days ago.
    RepeatSince(u32, Vec<Step>),
}

pub(crate) use Step::*;

impl Actor for Probe {
    const NAME: &str = "probe";
    type Message = Vec<Step>;
    /// The number of notes.
    type Reply = usize;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, steps: Vec<Step>) -> usize {
        for step in steps {
            match step {
                Note(note) => self.notes.push(note),
                NoteTime => {
                    self.notes.push(cx.now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64)
                }
                NoteRandom => self.notes.push(cx.random()),
                NoteSender => self.text += cx.sender().map_or("-", |sender| sender.key()),
                Grow(bytes) => self.text += &"x".repeat(bytes),
                Pad(_) => {}
                Send(to, steps) => cx.send::<Probe>(to, steps),
                Bounce(copies) => {
                    let next = if cx.key() == "ping" { "pong" } else { "ping" };
                    (0..copies).for_each(|_| cx.send::<Probe>(next, vec![Bounce(copies)]));
                }
                SetTimer(name, delay, steps) => {
                    cx.set_timer(name, Duration::from_millis(delay), steps)
                }
                SetTimerAt(name, at, steps) => {
                    cx.set_timer_at(name, UNIX_EPOCH + Duration::from_millis(at), steps);
                }
                CancelTimer(name) => cx.cancel_timer(name),
                Charge(number) => cx.effect(Payment(number)),
                Mail(number) => cx.effect(Letter(number)),
                Publish(event) => cx.publish(event),
                SendPad(bytes) => cx.send::<Probe>("bob", vec![Pad("x".repeat(bytes))]),
                TimerPad(bytes) => cx.set_timer("pad", SECOND, vec![Pad("x".repeat(bytes))]),
                SetInterval(name, period, steps) => {
                    cx.set_interval(name, Duration::from_millis(period), steps)
                }
                NoteMissedRounds => self.notes.push(cx.missed_rounds()),
                ChargeAndRemember(number) => {
                    cx.publish(0);
                    self.text = cx.start_effect(Payment(number)).to_string();
                }
                CancelEffect(id) => cx.cancel_effect(id),
                RepeatInThePast => cx.set_timer_at("again", UNIX_EPOCH, vec![RepeatInThePast]),
                RepeatSince(days, steps) => cx.set_interval_at(
                    "daily",
                    cx.now() - days * 86_400 * SECOND,
                    86_400 * SECOND,
                    steps,
                ),
                Delete => cx.delete(),
                Panic => panic!("{SECRET}"),
                SetBroken(is_broken) => self.is_broken = is_broken,
                PanicIfBroken => assert!(!self.is_broken, "{SECRET}"),
            }
        }
        self.notes.len()
    }
}

impl vsr_actor::actors::Publish for Probe {
    type Event = u64;
}

/// The note of a `Payment` that was given up.
pub(crate) const GAVE_UP: u64 = u64::MAX;

/// An effect that notes its result in its actor.
#[derive(Serialize, Deserialize)]
pub(crate) struct Payment(pub(crate) u64);

impl Effect for Payment {
    const NAME: &str = "payment";
    type Actor = Probe;
    type Output = u64;

    fn into_message(self, result: Result<u64, GaveUp>) -> Option<Vec<Step>> {
        Some(vec![Note(result.unwrap_or(GAVE_UP))])
    }
}

/// An effect without a message for its actor.
#[derive(Serialize, Deserialize)]
pub(crate) struct Letter(pub(crate) u64);

impl Effect for Letter {
    const NAME: &str = "letter";
    type Actor = Probe;
    type Output = ();
}

/// A second type, which publishes its sum.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Counter(pub(crate) u64);

impl Actor for Counter {
    const NAME: &str = "counter";
    type Message = u64;
    type Reply = u64;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, add: u64) -> u64 {
        self.0 += add;
        cx.publish(self.0);
        self.0
    }
}

impl vsr_actor::actors::Publish for Counter {
    type Event = u64;
}

pub(crate) type Machine = Actors<(Probe, Counter)>;

/// Takes snapshots often, so that a replica that was down catches up by snapshot.
pub(crate) fn config() -> Config {
    let mut config = Config::default();
    (config.limits.snapshot_interval_ops, config.limits.log_keep_ops) = (32, 8);
    config.replicated.digest_interval_ops = 10;
    config
}

pub(crate) async fn start() -> (Arc<Cluster<Machine>>, ActorSystem) {
    let cluster =
        Cluster::builder(3, Machine::default).config(config()).seed(7).start().await.unwrap();
    let system = ActorSystem::new(cluster.client());
    (Arc::new(cluster), system)
}

/// Shorthands for the tests.
pub(crate) trait Probes {
    fn probe(&self, key: &str) -> ActorRef<Probe>;

    async fn run(&self, key: &str, steps: impl Into<Vec<Step>>) -> usize {
        self.probe(key).request(steps.into()).await.unwrap()
    }

    async fn failure(&self, key: &str, steps: impl Into<Vec<Step>>) -> Failure {
        match self.probe(key).request(steps.into()).await {
            Err(ActorError::Failed(failure)) => failure,
            other => panic!("expected a failure, got {other:?}"),
        }
    }

    async fn notes(&self, key: &str) -> Vec<u64> {
        self.probe(key).state().await.unwrap().0.notes
    }

    async fn limit(&self, change: impl FnOnce(&mut ActorLimits));

    /// Waits for at most a minute of virtual time.
    async fn until(&self, condition: impl Fn(&Stats) -> bool) -> Stats;
}

impl Probes for ActorSystem {
    fn probe(&self, key: &str) -> ActorRef<Probe> {
        self.actor(key)
    }

    async fn limit(&self, change: impl FnOnce(&mut ActorLimits)) {
        let mut limits = self.stats().await.unwrap().limits;
        change(&mut limits);
        self.set_limits(limits).await.unwrap();
    }

    async fn until(&self, condition: impl Fn(&Stats) -> bool) -> Stats {
        let attempt = async || Some(self.stats().await.unwrap()).filter(&condition);
        match Wait::every(Duration::from_millis(20)).try_until_some(attempt).await {
            Some(stats) => stats,
            None => panic!("the condition was never met: {:?}", self.stats().await),
        }
    }
}

pub(crate) fn send(to: &str, steps: impl Into<Vec<Step>>) -> Step {
    Send(to.into(), steps.into())
}

pub(crate) fn timer(name: &str, delay: u64, steps: impl Into<Vec<Step>>) -> Step {
    SetTimer(name.into(), delay, steps.into())
}

/// Returns the next item that is not progress.
pub(crate) async fn next(watch: &mut Watch<u64>) -> Watched<u64> {
    let skip_progress = async {
        loop {
            match watch.next().await.expect("the stream has not ended").unwrap() {
                Watched::Progress(_) => {}
                item => return item,
            }
        }
    };
    timeout(60 * SECOND, skip_progress).await.expect("an event or a reset")
}

/// Returns the next events, and the position of the last.
pub(crate) async fn take(watch: &mut Watch<u64>, count: usize) -> (Vec<u64>, Position) {
    let (mut events, mut last) = (Vec::new(), Position::START);
    for _ in 0..count {
        let Watched::Event { event, position, .. } = next(watch).await else {
            panic!("reset at {events:?}")
        };
        assert!(position > last);
        events.push(event);
        last = position;
    }
    (events, last)
}

pub(crate) fn numbers(range: std::ops::Range<u64>) -> Vec<u64> {
    range.collect()
}

pub(crate) async fn started<M: StateMachine + Default>(
    directory: &Directory,
    holds: bool,
) -> Handle<M> {
    let (id, mut config) = (ReplicaId(0), config());
    config.hold_version = holds;
    let builder = ReplicaBuilder::new(id, [id], M::default()).config(config);
    let replica = builder.data_dir(&directory.0).start().await.unwrap();
    // Time for the version to become active.
    sleep(5 * SECOND).await;
    replica
}

/// Returns the number of committed operations.
pub(crate) async fn committed<T: ActorTypes>(cluster: &Cluster<Actors<T>>) -> u64 {
    let primary = cluster.primary().await.unwrap();
    cluster.handle(primary).unwrap().status().protocol.commit.0
}
