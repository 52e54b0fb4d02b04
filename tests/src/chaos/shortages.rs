//! Checks the refusals for lack of disk space. Actors refuse work if no reachable majority has room, and only then.
//!
//! Only a minority has small disks, so a refusal needs two faults at once: a full disk and an outage.

use super::{
    group::{Group, primary},
    nemesis::text,
    proxy::Link,
    workload::Workload,
};
use std::{cell::RefCell, ops::Range, time::Duration};
use tokio::time::{Instant, sleep, timeout};

/// Long enough for the others to elect a new primary.
const CUT_OFF_FOR: Duration = Duration::from_millis(600);
/// Long enough for a primary to measure its disk and to hand its role over.
const FULL_FOR: Duration = Duration::from_secs(2);
/// Enough for a replica to continue, but less than its reserve, which is half of the small disk.
const ROOM_BELOW_RESERVE: u64 = 48 << 20;
const STEP_WITHIN: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    FullDisk,
    /// Any fault that can make a replica unreachable.
    Outage,
}

impl Cause {
    /// Returns how long the primary may take to notice the end of the fault.
    fn noticed_within(self) -> Duration {
        match self {
            // A replica measures its disk twice a second, and its report counts for a second. In between, a pause and a
            // stalled link can each add four seconds.
            Self::FullDisk => Duration::from_secs(10),
            // A replica waits up to a second before it dials again.
            Self::Outage => Duration::from_secs(2),
        }
    }
}

/// The faults of a run, with their times.
#[derive(Debug, Default)]
pub(super) struct Timeline(RefCell<Vec<(Cause, Range<Instant>)>>);

/// A fault that lasts until this value is dropped, which also happens if the run is cut short.
pub(super) struct Ongoing<'a> {
    timeline: &'a Timeline,
    cause: Cause,
    began: Instant,
}

impl Drop for Ongoing<'_> {
    fn drop(&mut self) {
        self.timeline.0.borrow_mut().push((self.cause, self.began..Instant::now()));
    }
}

impl Timeline {
    pub(super) fn begin(&self, cause: Cause) -> Ongoing<'_> {
        Ongoing { timeline: self, cause, began: Instant::now() }
    }

    /// Returns a problem if a call was refused without both a full disk and an outage.
    pub(super) fn problem(&self, refusals: &[Range<Instant>]) -> Option<String> {
        let is_explained = |call: &&Range<Instant>| {
            self.overlaps(Cause::FullDisk, call) && self.overlaps(Cause::Outage, call)
        };
        let unexplained: Vec<_> = refusals.iter().filter(|call| !is_explained(call)).collect();

        // The replicas' logs use the system's clock.
        let first = std::time::SystemTime::now() - unexplained.first()?.end.elapsed();
        Some(format!(
            "calls were refused for lack of space while a reachable majority had room: {}, the first at {}",
            unexplained.len(),
            humantime::format_rfc3339_millis(first)
        ))
    }

    fn overlaps(&self, wanted: Cause, call: &Range<Instant>) -> bool {
        self.0.borrow().iter().any(|(cause, fault)| {
            *cause == wanted
                && fault.start <= call.end
                && call.start <= fault.end + cause.noticed_within()
        })
    }
}

/// Fills the primary's disk, which no caller may notice, and then takes the majority's room away, which a caller must
/// notice. Random faults seldom do either in a short run.
pub(super) async fn provoke(
    group: &mut Group,
    workload: &Workload,
    timeline: &Timeline,
) -> Result<(), String> {
    let elected = timeout(STEP_WITHIN, elect_small_disk(group)).await;
    let first = elected.map_err(|_| "no replica with a small disk became the primary")??;

    let full_disks = timeline.begin(Cause::FullDisk);
    group.small_disks[&first].fill().map_err(text)?;
    sleep(FULL_FOR).await;

    // A replica without any room stalls, and the group could then not even refuse.
    for disk in group.small_disks.values() {
        disk.fill_up_to(ROOM_BELOW_RESERVE).map_err(text)?;
    }
    group.all_ready().await?;

    // The first two replicas have large disks.
    let outage = timeline.begin(Cause::Outage);
    cut_off(group, 0);
    let refused = timeout(STEP_WITHIN, workload.append_until_refused_for_space(1)).await;

    group.network.heal();
    for disk in group.small_disks.values() {
        disk.empty().map_err(text)?;
    }
    drop((full_disks, outage));

    refused.map_err(|_| {
        format!("no reachable majority had room for {STEP_WITHIN:?}, but no call was refused")
    })?;
    group.all_ready().await.map(drop)
}

/// Cuts off one primary after another, until one has a small disk. Returns that replica.
async fn elect_small_disk(group: &mut Group) -> Result<usize, String> {
    let admins: Vec<_> = group.replicas.iter().map(|replica| replica.admin).collect();

    loop {
        let current = primary(&admins).await;
        if group.small_disks.contains_key(&current) {
            sleep(Cause::Outage.noticed_within()).await;
            return Ok(current);
        }

        cut_off(group, current);
        sleep(CUT_OFF_FOR).await;
        group.network.heal();
        group.all_ready().await?;
    }
}

fn cut_off(group: &Group, id: usize) {
    group.network.set(|from, to| (from == id || to == id).then_some(Link::Cut));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_refusal_needs_a_full_disk_and_an_outage_at_its_time() {
        let start = Instant::now();
        let timeline = Timeline::default();
        let fault = async |cause, from, to| {
            sleep(Duration::from_secs(from)).await;
            let _ongoing = timeline.begin(cause);
            sleep(Duration::from_secs(to - from)).await;
        };
        tokio::join!(
            fault(Cause::Outage, 1, 2),
            fault(Cause::FullDisk, 10, 20),
            fault(Cause::Outage, 13, 14),
            fault(Cause::Outage, 28, 40)
        );

        let is_accepted = |from, to| {
            let call = start + Duration::from_secs(from)..start + Duration::from_secs(to);
            timeline.problem(&[call]).is_none()
        };
        assert!(is_accepted(12, 13), "both faults, when the call ends");
        assert!(is_accepted(16, 17), "the end of the outage may be unnoticed");
        assert!(is_accepted(30, 31), "the end of the shortage may be unnoticed");
        assert!(!is_accepted(1, 2), "only an outage");
        assert!(!is_accepted(11, 12), "only a full disk");
        assert!(!is_accepted(17, 18), "the outage is over");
        assert!(!is_accepted(31, 32), "the shortage is over");
    }
}
