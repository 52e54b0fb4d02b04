//! Every replica runs a writer, which adds what the archive lacks: the primary at once, and the others once that is
//! late (A3).
//!
//! [`line`] finds the group's line. [`shipping`] writes its log, and keeps a [`picture`] of what the archive has.
//! Beside that, [`schedule`] decides when one of the [`chores`] is due: a base, or a proof with the pruning.

mod chores;
mod line;
mod picture;
mod schedule;
mod shipping;

use super::{
    error::{ArchiveError, Result},
    names::{Line, Point},
    objects::Archive,
};
use crate::{
    Handle, ReplicaBuilder, ReplicaError, StateMachine,
    replica::{
        control::{BackupCheckpoint, Control},
        handle::HandleInternals as _,
        tail::Tail,
    },
    util::{
        panics::caught_future,
        tasks::{Boxed, Work},
    },
};
use chores::Chores;
use line::Marks;
use parking_lot::Mutex;
use schedule::Schedule;
use shipping::Shipper;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{error, info};
use vsr_core::{Membership, OpNumber};

/// How often the primary writes.
const INTERVAL: Duration = Duration::from_secs(1);

/// The same while effects wait.
const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// After errors, the interval doubles up to this.
const INTERVAL_MAX: Duration = Duration::from_secs(4);

/// How long a graceful stop waits for the last write.
const LAST_WRITE_TIME: Duration = Duration::from_secs(3);

/// For this long, a listing may lack an object that was written.
const LISTING_DELAY_MAX: Duration = Duration::from_secs(30);

/// An error that lasts is logged this often.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// How long damage is reported after it was found.
const DAMAGE_TIME: Duration = Duration::from_secs(24 * 3600);

/// The settings of a writer. Only the simulator changes the sizes and the interval.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct WriterConfig {
    /// How far back a restore must reach.
    pub keep: Duration,
    /// Whether effects wait for the archive (A8).
    pub holds_effects: bool,
    /// The memory for entries that the archive lacks (A2).
    pub tail_bytes: u64,
    /// A chunk ends with the entry that reaches this size.
    pub chunk_bytes: u64,
    /// The most that one part of a base holds.
    pub part_bytes: u64,
    /// How often a base is taken, and the line is proved.
    pub base_interval: Duration,
    /// A base is also due once the log exceeds both this size and the last base.
    pub base_log_bytes: u64,
}

impl WriterConfig {
    /// Returns the settings for a replica with this [memory budget](crate::Config::actor_memory_bytes).
    #[must_use]
    pub fn new(keep: Duration, holds_effects: bool, memory_bytes: u64) -> Self {
        Self {
            keep,
            holds_effects,
            tail_bytes: (memory_bytes / 2).clamp(16 << 20, 256 << 20),
            chunk_bytes: 4 << 20,
            part_bytes: 8 << 20,
            base_interval: Duration::from_secs(24 * 3600),
            base_log_bytes: 1 << 30,
        }
    }
}

/// What one replica knows about its archive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// `None` until the replica is in a group, and has reached the archive.
    pub line: Option<Line>,
    /// The last operation that can be restored.
    pub restorable: Option<Point>,
    /// The age of the oldest committed operation that cannot be restored.
    pub lag: Duration,
    /// The replicated time of the last proof.
    pub proved_at: Option<u64>,
    /// Why the last write, base or proof has failed.
    pub failure: Option<String>,
    /// The damage that this replica has found in the last day.
    pub damage: Option<String>,
    /// Whether effects wait for the archive.
    pub holds_effects: bool,
}

/// Observes a writer. Clones share it.
#[derive(Clone, Debug)]
pub struct Watch {
    tail: Arc<Tail>,
    known: Arc<Mutex<Known>>,
}

#[derive(Debug, Default)]
struct Known {
    report: Report,
    damage: Option<(Instant, String)>,
    /// When the current failure was last logged.
    logged_at: Option<Instant>,
}

impl Watch {
    /// Returns the current state, also while a request hangs.
    #[must_use]
    pub fn report(&self) -> Report {
        let known = self.known.lock();
        let damage = known.damage.clone().filter(|(found, _)| found.elapsed() < DAMAGE_TIME);
        Report {
            lag: self.tail.lag(),
            damage: damage.map(|(_, text)| text),
            holds_effects: self.tail.holds_effects(),
            ..known.report.clone()
        }
    }

    fn set_progress(&self, line: Line, restorable: Option<Point>, proved_at: Option<u64>) {
        self.tail.set_restorable(restorable.map_or(0, |point| point.op));

        let report = &mut self.known.lock().report;
        report.line = Some(line);
        report.restorable = restorable;
        report.proved_at = proved_at;
    }

    fn set_failure(&self, failure: Option<&ArchiveError>) {
        let known = &mut *self.known.lock();
        known.report.failure = failure.map(ToString::to_string);

        match failure {
            None if known.logged_at.take().is_some() => {
                info!(target: "vsr::archive", "the archive works again");
            }
            Some(error) if known.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) => {
                error!(target: "vsr::archive", "this replica cannot keep its archive up: {error}");
                known.logged_at = Some(Instant::now());
            }
            _ => {}
        }
    }

    fn note_damage(&self, damage: &ArchiveError) {
        error!(target: "vsr::archive", "{damage}");
        self.known.lock().damage = Some((Instant::now(), damage.to_string()));
    }
}

/// Returns the age of the oldest operation that the archive lacks, if the replica's effects wait for that.
pub fn delay_of_effects<M: StateMachine>(replica: &Handle<M>) -> Option<Duration> {
    replica.tail().filter(|tail| tail.holds_effects()).map(|tail| tail.lag())
}

/// What a writer needs from its replica, without the type of the state machine.
trait Member: Send + Sync {
    fn membership(&self) -> Membership;
    fn replicated_time(&self) -> u64;
    /// Returns a time that the group has certainly reached, even if this replica's clock is wrong.
    fn reached_time(&self) -> u64;
    /// Returns a durable snapshot that includes `op`, or requests one.
    fn snapshot(&self, op: u64) -> Boxed<'_, Result<BackupCheckpoint, ReplicaError>>;
    /// Waits until the replica has stopped, and returns whether that was graceful.
    fn stopped(&self) -> Boxed<'_, bool>;
    /// Returns its place among the members.
    fn rank(&self) -> u32;
}

impl<M: StateMachine> Member for Handle<M> {
    fn membership(&self) -> Membership {
        self.members().now
    }

    fn replicated_time(&self) -> u64 {
        Handle::replicated_time(self)
    }

    fn reached_time(&self) -> u64 {
        let time = self.status().protocol.time;
        if time.is_followed() { Handle::replicated_time(self) } else { time.last() }
    }

    fn snapshot(&self, op: u64) -> Boxed<'_, Result<BackupCheckpoint, ReplicaError>> {
        Box::pin(self.ask(move |result| Control::SnapshotForArchive(OpNumber(op), result)))
    }

    fn stopped(&self) -> Boxed<'_, bool> {
        Box::pin(async { self.join().await.is_ok() })
    }

    fn rank(&self) -> u32 {
        let place = self.membership().everybody().position(|member| member.id == self.id());
        place.unwrap_or_default() as u32
    }
}

/// The writer of one run of a replica.
#[derive(Debug)]
pub struct Writer {
    archive: Archive,
    config: WriterConfig,
    watch: Watch,
}

impl Writer {
    /// Creates a writer, which does nothing before [`run`](Self::run).
    #[must_use]
    pub fn new(archive: Archive, config: WriterConfig) -> Self {
        let tail = Arc::new(Tail::new(config.tail_bytes, config.holds_effects));
        Self { archive, config, watch: Watch { tail, known: Arc::default() } }
    }

    /// Makes a replica keep its committed entries for this writer.
    pub fn attach<M: StateMachine>(&self, mut builder: ReplicaBuilder<M>) -> ReplicaBuilder<M> {
        builder.tail = Some(self.watch.tail.clone());
        builder
    }

    /// Returns an observer.
    #[must_use]
    pub fn watch(&self) -> Watch {
        self.watch.clone()
    }

    /// Writes until the attached replica has stopped. After a graceful stop it adds the last entries. It does not
    /// keep the replica alive, and may run on another runtime.
    pub fn run<M: StateMachine>(self, replica: &Handle<M>) -> Work {
        self.run_for(Arc::new(replica.without_ownership()))
    }

    fn run_for(self, member: Arc<dyn Member>) -> Work {
        Box::pin(async move {
            let watch = self.watch.clone();
            let mut rounds =
                Rounds { writer: self, member, marks: Marks::default(), on_line: None };
            if let Err(reason) = caught_future(rounds.run()).await {
                let text = format!("its writer has panicked ({reason}): restart the replica");
                watch.set_failure(Some(&ArchiveError::refused(text)));
            }
        })
    }
}

/// A writer that runs.
struct Rounds {
    writer: Writer,
    member: Arc<dyn Member>,
    marks: Marks,
    /// `None` until the line is known.
    on_line: Option<(Shipper, Schedule)>,
}

impl Rounds {
    async fn run(&mut self) {
        let member = self.member.clone();
        let is_graceful = tokio::select! {
            biased;
            is_graceful = member.stopped() => is_graceful,
            never = self.repeat() => match never {},
        };

        if is_graceful && let Some((mut shipper, _)) = self.on_line.take() {
            let written = timeout(LAST_WRITE_TIME, shipper.ship_all()).await;
            if !matches!(written, Ok(Ok(()))) {
                tracing::warn!(target: "vsr::archive", "this replica stops before the archive has all its entries");
            }
        }
    }

    async fn repeat(&mut self) -> ! {
        let watch = self.writer.watch();
        let mut pause = INTERVAL_MIN;
        loop {
            let began = Instant::now();
            let failure = self.round().await.err();
            let of_chores = self.on_line.as_ref().and_then(|(_, schedule)| schedule.failure());
            watch.set_failure(failure.as_ref().or(of_chores));

            pause = if failure.is_some() { (pause * 2).min(INTERVAL_MAX) } else { INTERVAL_MIN };
            sleep_until(began + pause).await;

            // An effect may ask for an operation a moment before the tail has it.
            if watch.tail.awaited() <= watch.tail.restorable() {
                tokio::select! {
                    () = sleep_until(began + INTERVAL) => {}
                    () = watch.tail.urgency.notified() => {}
                }
            }
        }
    }

    async fn round(&mut self) -> Result<()> {
        let Writer { archive, config, watch } = &self.writer;
        let impatient = archive.without_retries();
        let membership = self.member.membership();
        let is_primary = watch.tail.extent().is_primary;
        self.marks.expire(config.base_interval);
        let Some(line) = self.marks.keep_up(&impatient, &membership, is_primary).await? else {
            return Ok(());
        };

        let (shipper, schedule) = self.on_line.get_or_insert_with(|| {
            info!(target: "vsr::archive", %line, "this replica archives its log");
            let chores = Chores {
                archive: archive.clone(),
                line,
                config: *config,
                member: self.member.clone(),
                watch: watch.clone(),
            };
            (Shipper::new(impatient, line, *config, watch.clone()), Schedule::new(chores))
        });

        schedule.take_outcome(shipper);
        shipper.ship_due().await?;
        if shipper.take_has_lost_objects() {
            self.marks.forget();
        }
        schedule.start_due(shipper).await
    }
}
