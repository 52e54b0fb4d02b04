//! Decides when this replica takes a base or proves the line. The primary begins at once, and the others only if
//! it has not.

use super::{
    chores::{Chores, Outcome},
    shipping::Shipper,
};
use crate::{
    archive::{
        error::{ArchiveError, Result},
        names::{Base, PARTS},
    },
    util::tasks::Tasks,
};
use std::time::Duration;
use tokio::time::Instant;

/// How long a backup replica leaves a gap to the others, for each member that precedes it and for the primary.
const PATIENCE: Duration = Duration::from_secs(15);

/// It waits this much longer for each part of a base in progress, which has to be read back.
const PATIENCE_PER_PART: Duration = Duration::from_secs(1);

/// It leaves routine work to them for this share of the base interval.
const ROUTINE_SHARE: u32 = 48;

/// The pause after a failure doubles between these.
const RETRY_MIN: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    /// Nothing new can be restored until there is a base.
    UrgentBase,
    RoutineBase,
    Proof,
}

pub(super) struct Schedule {
    chores: Chores,
    /// At most one.
    running: Tasks<Result<Outcome>>,
    started: Option<Need>,
    /// What another replica should do, and since when.
    awaited: Option<(Need, Instant)>,
    /// The parts of a base in progress, at the last listing.
    parts_seen: usize,
    /// The newest base, and the tail's total when it became known.
    last_base: Option<(Base, u64)>,
    /// A base that this replica has just read back, and whose proof it owes.
    unproved: Option<Base>,
    /// Whether this replica has found the newest base or its log damaged.
    must_replace_base: bool,
    failure: Option<Failure>,
}

struct Failure {
    need: Need,
    error: ArchiveError,
    pause: Duration,
    until: Instant,
}

impl Schedule {
    pub(super) fn new(chores: Chores) -> Self {
        Self {
            chores,
            running: Tasks::new(),
            started: None,
            awaited: None,
            parts_seen: 0,
            last_base: None,
            unproved: None,
            must_replace_base: false,
            failure: None,
        }
    }

    pub(super) fn failure(&self) -> Option<&ArchiveError> {
        self.failure.as_ref().map(|failure| &failure.error)
    }

    pub(super) fn take_outcome(&mut self, shipper: &mut Shipper) {
        let Some(ended) = self.running.try_join_next() else { return };
        let need = self.started.take().expect("only a started chore ends");
        let last_failure = self.failure.take();

        let panicked = |error| Err(ArchiveError::refused(format!("a base or a proof {error}")));
        match ended.unwrap_or_else(panicked) {
            Ok(Outcome::Base(base)) => {
                shipper.add_own_base(base);
                self.unproved = Some(base);
                self.must_replace_base = false;
            }
            Ok(Outcome::Proved(time)) => {
                shipper.proved_at = Some(time);
                self.unproved = None;
            }
            Ok(Outcome::Damaged) => self.must_replace_base = true,
            Err(error) => {
                // A proof that keeps failing must not hold up the next base.
                self.unproved = None;

                let pause = last_failure.map_or(RETRY_MIN, |last| (last.pause * 2).min(RETRY_MAX));
                self.failure = Some(Failure { need, error, pause, until: Instant::now() + pause });
            }
        }
    }

    pub(super) async fn start_due(&mut self, shipper: &mut Shipper) -> Result<()> {
        let Some(need) = self.need(shipper) else {
            self.awaited = None;
            self.failure.take_if(|_| self.started.is_none());
            return Ok(());
        };

        // A proof takes long, and must not hold up the end of a gap.
        let is_free = match self.started {
            Some(started) => started == Need::Proof && need == Need::UrgentBase,
            None => true,
        };
        let is_pausing = |failure: &Failure| failure.need == need && Instant::now() < failure.until;
        if !is_free || self.failure.as_ref().is_some_and(is_pausing) {
            return Ok(());
        }
        if !self.is_own_turn(need, shipper).await? {
            return Ok(());
        }

        // An idle replica rarely looks, and another one may have done it meanwhile.
        shipper.survey().await?;
        if self.need(shipper) == Some(need) {
            self.start(need);
        }
        Ok(())
    }

    fn start(&mut self, need: Need) {
        self.running = Tasks::new();
        self.started = Some(need);
        self.awaited = None;

        let chores = self.chores.clone();
        let read_back = self.unproved;
        match need {
            Need::Proof => self.running.spawn(async move { chores.prove(read_back).await }),
            _ => self.running.spawn(async move { chores.take_base().await.map(Outcome::Base) }),
        }
    }

    fn need(&mut self, shipper: &Shipper) -> Option<Need> {
        let extent = shipper.watch.tail.extent();
        if extent.end == 0 || shipper.picture.ahead().is_some() {
            return None;
        }
        let is_usable = |_: &Base| !shipper.has_gap() && !self.must_replace_base;
        let Some(base) = shipper.picture.newest_base().copied().filter(is_usable) else {
            return Some(Need::UrgentBase);
        };

        self.last_base.take_if(|(last, _)| *last != base);
        let (_, bytes_before) = *self.last_base.get_or_insert((base, extent.total_bytes));

        let Chores { archive, config, member, .. } = &self.chores;
        let now = member.replicated_time();
        let is_old =
            |time: u64| Duration::from_nanos(now.saturating_sub(time)) >= config.base_interval;

        let has_long_log =
            extent.total_bytes - bytes_before > config.base_log_bytes.max(base.bytes);
        let has_new_version = member.membership().version > base.version;
        // Only the primary's key counts, because those of the replicas differ during a rotation.
        let has_new_key = extent.is_primary && archive.keys.current().id != base.key;
        if self.unproved.is_some() {
            Some(Need::Proof)
        } else if extent.end > base.end.op
            && (is_old(base.end.time) || has_long_log || has_new_version || has_new_key)
        {
            Some(Need::RoutineBase)
        } else {
            let is_due = shipper.lacks_proof() || shipper.proved_at.is_some_and(is_old);
            (is_due || self.has_failed_proof()).then_some(Need::Proof)
        }
    }

    /// The pruning follows the proof's marker, so the marker does not show that all has succeeded.
    fn has_failed_proof(&self) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.need == Need::Proof)
    }

    async fn is_own_turn(&mut self, need: Need, shipper: &Shipper) -> Result<bool> {
        let owes_proof =
            need == Need::Proof && (self.unproved.is_some() || self.has_failed_proof());
        let is_own_duty = self.must_replace_base || owes_proof;
        if is_own_duty || shipper.watch.tail.extent().is_primary {
            return Ok(true);
        }

        if self.awaited.is_none_or(|(awaited, _)| awaited != need) {
            self.awaited = Some((need, Instant::now()));
            self.parts_seen = 0;
        }
        let Chores { archive, line, config, member, .. } = &self.chores;
        let step = match need {
            Need::UrgentBase => PATIENCE,
            _ => config.base_interval / ROUTINE_SHARE,
        };
        let patience = step * (member.rank() + 1) + PATIENCE_PER_PART * self.parts_seen as u32;
        if self.awaited.is_some_and(|(_, since)| since.elapsed() < patience) {
            return Ok(false);
        }

        // While parts keep arriving, another replica is at work.
        let newest = shipper.picture.newest_base().map_or(0, |base| base.end.op);
        let after = format!("{:020}", newest + 1);
        let impatient = archive.without_retries();
        let parts = impatient.parsed(&line.folder(PARTS), after, |_| Some(())).await?.len();
        if parts > self.parts_seen {
            self.parts_seen = parts;
            self.awaited = Some((need, Instant::now()));
            return Ok(false);
        }
        Ok(true)
    }
}
