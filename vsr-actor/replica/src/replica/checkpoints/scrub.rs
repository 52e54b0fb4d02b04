//! Reads all records in the background: after a start, and then weekly. That finds damage before a second replica
//! has some too.

use super::background_job::BackgroundJob;
use crate::util::clock::is_paused;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use vsr_core::Time;
use vsr_disk::{Changes, EngineError, Records};

const INTERVAL: Duration = Duration::from_secs(7 * 24 * 3600);

/// The pause after an error that may pass.
const RETRY: Duration = Duration::from_secs(60);

/// After this many scans in a row have met a read error, the disk counts as damaged.
const FAILURES_MAX: u32 = 3;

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
    pub(super) job: BackgroundJob<Progress>,
    scan: Option<Scan>,
    failures: u32,
}

impl Scrub {
    pub(super) fn new(is_due: bool) -> Self {
        let mut job = BackgroundJob::new();
        job.due = is_due.then_some(Time(0));
        Self { job, scan: None, failures: 0 }
    }

    /// Starts over for records that this binary has written or checked.
    pub(super) fn reset(&mut self, now: Time) {
        *self = Self::new(false);
        self.job.due = Some(now.after(INTERVAL));
    }

    /// Takes the outcome of a job, and starts the next if it is due.
    pub(super) fn advance(&mut self, records: &Arc<Records>, now: Time) {
        match self.job.take() {
            Some(Progress::More(scan, took)) => {
                let rest = if is_paused() { Duration::ZERO } else { took * REST };
                self.scan = Some(scan);
                self.job.due = Some(now.after(rest));
            }
            Some(Progress::Done) => {
                records.note_readable();
                self.reset(now);
            }
            Some(Progress::Failed(error)) => {
                if matches!(*error, EngineError::Io { .. }) {
                    tracing::warn!(target: "vsr::actors", %error, "the scan of the stored actors has failed");
                    self.failures += 1;
                    if self.failures >= FAILURES_MAX {
                        records.note_unreadable(error);
                    }
                }

                let pause = match records.damage() {
                    None => RETRY,
                    Some(damage) if damage.may_pass() => super::DAMAGE_RETRY,
                    Some(_) => INTERVAL,
                };
                self.job.due = Some(now.after(pause));
            }
            None => {}
        }

        if self.job.is_due(now) {
            let records = records.clone();
            let scan = self.scan.take();
            self.job.start(move || {
                match scan.map_or_else(|| records.scan_all(u64::MAX).map(|(.., scan)| scan), Ok) {
                    Ok(scan) => read_some(scan),
                    Err(_) => Progress::Failed(Arc::new(EngineError::Closed)),
                }
            });
        }
    }
}

fn read_some(mut scan: Scan) -> Progress {
    let began = Instant::now();
    for _ in 0..RECORDS_AT_ONCE {
        match scan.next() {
            Some(Ok(_)) => {}
            Some(Err(error)) => return Progress::Failed(error),
            None => return Progress::Done,
        }
    }
    Progress::More(scan, began.elapsed())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{future::poll_fn, io, iter, task::Poll};
    use vsr_disk::{MemoryEngineSet, RecordsConfig};

    #[tokio::test]
    async fn a_block_that_stays_unreadable_is_reported_as_damage_until_a_clean_scan() {
        let records = Records::new(
            RecordsConfig { engine_set: Arc::new(MemoryEngineSet::default()), cache_bytes: 0 },
            1,
        );
        let mut scrub = Scrub::new(true);
        for _ in 0..5 {
            let error = EngineError::Io {
                directory: "memory".into(),
                source: io::Error::other("bad sector"),
            };
            scrub.scan = Some(Box::new(iter::once(Err(Arc::new(error)))));
            let now = scrub.job.due.unwrap();
            scrub.advance(&records, now);
            poll_fn(
                |context| if scrub.job.poll(context) { Poll::Ready(()) } else { Poll::Pending },
            )
            .await;
            scrub.advance(&records, now);
        }
        assert!(records.damage().is_some() && records.fault().is_none());

        let now = scrub.job.due.unwrap();
        scrub.advance(&records, now);
        poll_fn(|context| if scrub.job.poll(context) { Poll::Ready(()) } else { Poll::Pending })
            .await;
        scrub.advance(&records, now);
        assert!(records.damage().is_none());
    }

    #[tokio::test]
    async fn the_scan_repeats_each_week() {
        let records = Records::new(
            RecordsConfig { engine_set: Arc::new(MemoryEngineSet::default()), cache_bytes: 0 },
            1,
        );
        let mut scrub = Scrub::new(true);
        for week in 0..3 {
            let now = Time(0).after(INTERVAL * week);
            assert_eq!(scrub.job.deadline(), Some(now));
            scrub.advance(&records, now);
            poll_fn(
                |context| if scrub.job.poll(context) { Poll::Ready(()) } else { Poll::Pending },
            )
            .await;
            scrub.advance(&records, now);
        }
    }
}
