//! The logic of effect runners and watchers. The simulator takes the place of their I/O.

use super::View;
use crate::actors::{
    client::watch::{
        Watched,
        fanout::{Fanout, NOTICES_MAX, Notice},
        follower::{Follower, Item, Phase},
    },
    effects::{
        EffectConfig,
        scheduler::{self, Pending, Scheduler, Setback, Work},
    },
    model::{ActorId, Encoded, Position},
    state::{
        effects::PendingEffect,
        events::{Batch, Filter},
    },
    wire::read::Read,
};
use std::time::Duration;
use tokio::sync::mpsc::{self, error::TryRecvError};

/// Schedules the effects of one primary.
pub struct Runner(Scheduler);

/// One attempt at an effect.
pub struct Job(scheduler::Job);

impl Runner {
    /// `kinds` holds the names of each effect's actor type and of the effect.
    pub fn new<'a>(kinds: impl Iterator<Item = (&'a str, &'a str)>, config: EffectConfig) -> Self {
        Self(Scheduler::new(kinds.map(|(actor, effect)| ((actor.into(), effect.into()), config))))
    }

    /// Returns the jobs to start, and the effects whose attempts are aborted.
    pub fn plan(&mut self, view: View<'_>, now: Duration) -> (Vec<Job>, Vec<Position>) {
        let plan = self.0.plan(&Pending::of(view.0), now);
        (plan.jobs.into_iter().map(Job).collect(), plan.aborts)
    }

    /// `setback` holds the number of failed attempts, and the delay before the next job.
    pub fn end_job(&mut self, job: &Job, setback: Option<(u32, Duration)>, now: Duration) {
        self.0.free_place(&job.0, setback.is_some(), now);
        self.0.end_job(&job.0, setback.map(|(attempts, delay)| Setback { attempts, delay }), now);
    }
}

impl Job {
    pub fn effect(&self) -> &PendingEffect {
        &self.0.effect
    }

    pub fn work(&self) -> Work {
        self.0.work
    }

    pub fn attempt(&self) -> u32 {
        self.0.attempt
    }

    pub fn backoff(&self) -> Duration {
        self.0.backoff
    }

    pub fn unreported(&self) -> u32 {
        self.0.effect.progress.unreported
    }

    /// Returns how often an operator has retried the effect.
    pub fn retries(&self) -> u32 {
        self.0.effect.progress.retries
    }

    pub fn why_discarded(&self) -> &'static str {
        self.0.why_discarded()
    }

    pub fn is_last(&self) -> bool {
        self.0.is_last()
    }
}

/// A read of events, which must be linearizable.
pub struct Query {
    pub after: Option<Position>,
    filter: Filter,
}

/// The answer to a [`Query`].
pub struct Answer(Option<Batch>);

impl Query {
    pub fn run(&self, View(state): View<'_>) -> Answer {
        let after = self.after.unwrap_or(state.head.history.head());
        Answer(state.read_events(after, self.filter.clone()).expect())
    }
}

impl Answer {
    pub fn is_reset(&self) -> bool {
        self.0.is_none()
    }
}

/// Reads events for all watchers of one process.
#[derive(Default)]
pub struct Feed {
    fanout: Fanout,
    subscriptions: Vec<(Filter, mpsc::Sender<Notice>)>,
}

impl Feed {
    /// Returns the next read, or `None` if there are no watchers.
    pub fn next_query(&mut self) -> Option<Query> {
        if self.fanout.is_empty() {
            self.fanout = Fanout::default();
        }
        for (filter, notices) in self.subscriptions.drain(..) {
            self.fanout.subscribe(filter, notices);
        }

        match self.fanout.next_read() {
            Read::Events { after, filter } if !self.fanout.is_empty() => {
                Some(Query { after, filter })
            }
            _ => None,
        }
    }

    pub fn on_answer(&mut self, answer: Answer, reports_progress: bool) {
        self.fanout.on_batch(answer.0);
        if reports_progress {
            self.fanout.report_progress();
        }
    }
}

/// One watch.
pub struct Watcher {
    filter: Filter,
    follower: Follower,
    notices: Option<mpsc::Receiver<Notice>>,
    /// How often the feed has dropped this watcher while its queue was full.
    pub overflows: u64,
}

impl Watcher {
    /// Watches `actor`, or all actors of its type.
    pub fn new(actor: ActorId, is_for_type: bool, position: Position) -> Self {
        let filter = if is_for_type { Filter::Type(actor.type_name) } else { Filter::Actor(actor) };
        Self { filter, follower: Follower::new(position), notices: None, overflows: 0 }
    }

    pub fn next_item(&mut self) -> Option<Watched<Encoded>> {
        self.follower.items.pop_front().map(|item| match item {
            Item::Event(position, event) => {
                Watched::Event { key: event.actor.key.into(), event: event.bytes, position }
            }
            Item::Progress(position) => Watched::Progress(position),
            Item::Reset => Watched::Reset,
        })
    }

    /// Takes one step towards more items, and returns the read that it needs for that, if any.
    pub fn step(&mut self, feed: &mut Feed) -> Option<Query> {
        match (self.follower.phase, &mut self.notices) {
            (Phase::Attach | Phase::Live, Some(notices)) => {
                self.overflows += u64::from(notices.is_closed() && notices.len() == NOTICES_MAX);
                match notices.try_recv() {
                    Err(TryRecvError::Empty) => {}
                    notice => self.follower.on_notice(notice.ok()),
                }
            }
            (Phase::CatchUp | Phase::Join(_), _) => {
                return Some(Query {
                    after: Some(self.follower.cursor),
                    filter: self.filter.clone(),
                });
            }
            _ => {
                let (sender, notices) = mpsc::channel(NOTICES_MAX);
                feed.subscriptions.push((self.filter.clone(), sender));
                self.notices = Some(notices);
                self.follower.phase = Phase::Attach;
            }
        }
        None
    }

    pub fn on_answer(&mut self, answer: Answer) {
        self.follower.on_batch(answer.0);
    }
}
