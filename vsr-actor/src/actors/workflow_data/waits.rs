//! Reads from a journal how each wait has ended. The journal only says that its timer has fired or was stopped.

use super::{
    journal::{Entry, Kind},
    timeline_entry::TimelineStatus,
};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Waits {
    open: BTreeMap<u32, Wait>,
    /// The signals that no wait has taken yet.
    signals: usize,
}

#[derive(PartialEq)]
enum Wait {
    Sleep,
    Signal,
    Condition,
    /// A cancellation has ended it before its condition could.
    CancelledCondition,
}

impl Waits {
    /// Returns the wait that this entry ends, and its status.
    pub(super) fn read(&mut self, entry: &Entry) -> Option<(u32, TimelineStatus)> {
        match entry {
            Entry::Issued(label) if label.kind.is_timer() => {
                let wait = match label.kind {
                    Kind::Signal => Wait::Signal,
                    _ if label.name.is_empty() => Wait::Sleep,
                    _ => Wait::Condition,
                };
                self.open.insert(label.id, wait);
            }
            Entry::Signal(_) => self.signals += 1,
            Entry::Cancel => {
                for wait in self.open.values_mut().filter(|wait| **wait == Wait::Condition) {
                    *wait = Wait::CancelledCondition;
                }
            }
            Entry::LateSignal(id, _) => return Some((*id, TimelineStatus::Done)),
            Entry::Stopped(id) => return Some((*id, self.end(*id, false)?)),
            Entry::Done(id, Ok(_), _) => return Some((*id, self.end(*id, true)?)),
            _ => {}
        }
        None
    }

    fn end(&mut self, id: u32, has_fired: bool) -> Option<TimelineStatus> {
        Some(match (self.open.remove(&id)?, has_fired) {
            (Wait::Signal, _) if self.signals > 0 => {
                self.signals -= 1;
                TimelineStatus::Done
            }
            (Wait::Sleep, true) | (Wait::Condition, false) => TimelineStatus::Done,
            (_, true) => TimelineStatus::TimedOut,
            (_, false) => TimelineStatus::Dropped,
        })
    }

    /// Whether the code would take another signal at once.
    pub(super) fn wants_signal(&self) -> bool {
        self.open.values().filter(|wait| **wait == Wait::Signal).count() > self.signals
    }
}
