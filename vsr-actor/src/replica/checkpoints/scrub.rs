//! Reads all records in the background: after a start, and then weekly. That finds damage before a second replica
//! has some too, and actors that this binary cannot decode.

use super::chore::Chore;
use crate::{
    ReplicaError,
    encoding::on_disk::Check,
    util::{clock::is_paused, panics::called},
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use vsr_core::Time;
use vsr_disk::{Changes, EngineError, Records};

const INTERVAL: Duration = Duration::from_secs(7 * 24 * 3600);

/// The pause after an error that may pass.
const RETRY: Duration = Duration::from_secs(60);

/// The records of one job.
const RECORDS_AT_ONCE: usize = 8192;

/// A job is followed by a pause of this many times its duration.
const REST: u32 = 4;

type Scan = Changes<'static, Arc<EngineError>>;

pub(super) enum Progress {
    More(Scan, Duration),
    Done,
    Failed(Arc<EngineError>),
}

pub(super) struct Scrub {
    pub(super) chore: Chore<Result<Progress, ReplicaError>>,
    scan: Option<Scan>,
    /// Whether this binary has not yet decoded all records that an earlier one has stored.
    pub(super) is_owed: bool,
}

impl Scrub {
    pub(super) fn new(is_owed: bool) -> Self {
        let mut chore = Chore::new();
        chore.due = is_owed.then_some(Time(0));
        Self { chore, scan: None, is_owed }
    }

    /// Starts over for records that this binary has written or checked.
    pub(super) fn reset(&mut self, now: Time) {
        *self = Self::new(false);
        self.chore.due = Some(now.after(INTERVAL));
    }

    /// Takes the outcome of a job, and starts the next if it is due. With `is_urgent` it makes no pauses.
    pub(super) fn advance(
        &mut self,
        records: &Arc<Records>,
        check: Check,
        now: Time,
        is_urgent: bool,
    ) -> Result<(), ReplicaError> {
        match self.chore.take().transpose()? {
            Some(Progress::More(scan, took)) => {
                let rest = if is_urgent || is_paused() { Duration::ZERO } else { took * REST };
                (self.scan, self.chore.due) = (Some(scan), Some(now.after(rest)));
            }
            Some(Progress::Done) => self.reset(now),
            Some(Progress::Failed(error)) => {
                self.chore.due = Some(now.after(if matches!(*error, EngineError::Damaged { .. }) {
                    INTERVAL
                } else {
                    RETRY
                }));
            }
            None => {}
        }
        if self.chore.is_due(now) {
            let (records, scan) = (records.clone(), self.scan.take());
            self.chore.start(move || {
                match scan.map_or_else(|| records.scan_all(u64::MAX).map(|(.., scan)| scan), Ok) {
                    Ok(scan) => read_some(scan, check),
                    Err(_) => Ok(Progress::Failed(Arc::new(EngineError::Closed))),
                }
            });
        }
        Ok(())
    }
}

fn read_some(mut scan: Scan, check: Check) -> Result<Progress, ReplicaError> {
    let began = Instant::now();
    for _ in 0..RECORDS_AT_ONCE {
        match scan.next() {
            Some(Ok((key, value))) => called("restore", || check(&key, &value.unwrap_or_default()))?
                .map_err(|reason| ReplicaError::Callback { callback: "restore", reason })?,
            Some(Err(error)) => return Ok(Progress::Failed(error)),
            None => return Ok(Progress::Done),
        }
    }
    Ok(Progress::More(scan, began.elapsed()))
}
