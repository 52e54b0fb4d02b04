//! Chooses the replica that a session sends to. This does not depend on the type of the replies.

use super::{
    endpoints::{Endpoint, EndpointsView, failure, latest, next_open, primary_hint},
    session::Notifications,
};
use crate::{ClientConfig, PrimaryHint, util::timers::after};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use vsr_core::{ReplicaId, ViewNumber};

/// The replica that a client prefers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Preference {
    /// The primary, which saves one network hop.
    Primary,
    /// The replica at this index, as long as it answers.
    Replica(usize),
    /// The replica at this index, and no other.
    Only(usize),
}

impl Preference {
    pub(super) fn only(self) -> Option<usize> {
        match self {
            Self::Only(index) => Some(index),
            Self::Primary | Self::Replica(_) => None,
        }
    }
}

/// No endpoint reports that a partition has healed, so the preferred replica is retried after this many
/// `retry_max`. If it is still unreachable, in-flight requests lose one attempt, or two if another replica
/// answered an earlier request meanwhile.
const RETURN_AFTER: u32 = 10;

pub(super) struct Choice {
    pub(super) endpoints: EndpointsView,
    preference: Preference,
    /// The index of the replica that requests go to.
    pub(super) current: usize,
    /// The index of the preferred replica, if it is known.
    best: Option<usize>,
    /// The preferred replica's view when its endpoint was last read. `None` while it was down or starting.
    best_seen: Option<ViewNumber>,
    /// When to retry the preferred replica, while another one is the current replica.
    pub(super) return_at: Option<Instant>,
    return_after: Duration,
    /// The latest view and its primary, after the session's count of group changes.
    followed: Option<(u32, ViewNumber, ReplicaId)>,
}

/// A replica that was chosen, and what its endpoint said at that moment.
pub(super) struct Chosen {
    pub(super) index: usize,
    pub(super) queue: Option<Notifications>,
    pub(super) view: Option<ViewNumber>,
}

impl Chosen {
    fn at(index: usize, endpoints: &[Endpoint]) -> Self {
        let endpoint = &endpoints[index];
        Self { index, queue: endpoint.queue.clone(), view: endpoint.started.map(|(view, _)| view) }
    }
}

impl Choice {
    pub(super) fn new(
        endpoints: EndpointsView,
        preference: Preference,
        config: &ClientConfig,
    ) -> Self {
        let best = match preference {
            Preference::Replica(index) | Preference::Only(index) => Some(index),
            Preference::Primary => None,
        };
        Self {
            endpoints,
            preference,
            current: best.unwrap_or(0),
            best,
            best_seen: None,
            return_at: None,
            return_after: config.retry_max.saturating_mul(RETURN_AFTER),
            followed: None,
        }
    }

    pub(super) fn hint(&self) -> Option<PrimaryHint> {
        primary_hint(&self.endpoints.borrow(), self.preference.only())
    }

    /// Returns a failed replica that this client may have used, and the reason for its failure.
    pub(super) fn failure(&self) -> Option<(ReplicaId, Arc<str>)> {
        let endpoints = self.endpoints.borrow();
        failure(self.preference.only().map_or(&endpoints[..], |index| &endpoints[index..=index]))
    }

    /// Chooses again after a change of an endpoint: a replica started, stopped, or saw a view start.
    pub(super) fn after_change(&mut self, group_changes: u32) -> Chosen {
        let endpoints = self.endpoints.borrow_and_update();
        let open = |index: usize| endpoints[index].queue.is_some();
        let mut index = self.current;
        let mut news = false;

        if self.preference == Preference::Primary {
            let newest = latest(&endpoints).map(|(view, primary)| (group_changes, view, primary));
            news = self.followed < newest;
            self.followed = self.followed.max(newest);
            // A remote client may connect to the primary only after it has learned of the view.
            let primary = self.followed.map(|(.., primary)| primary);
            let best = endpoints.iter().position(|endpoint| Some(endpoint.id) == primary);
            news |= std::mem::replace(&mut self.best, best) != best;
        }

        if let Some(best) = self.best {
            let seen = endpoints[best].started.map(|(view, _)| view);
            // A replica that sees a view start can reach the others, so it is tried immediately.
            news |= seen > self.best_seen;
            self.best_seen = seen;
            if news && open(best) {
                index = best;
            }
        }

        if !open(index) && !matches!(self.preference, Preference::Only(_)) {
            index = next_open(index, endpoints.len(), open).unwrap_or(index);
        }
        Chosen::at(index, &endpoints)
    }

    /// Chooses the next replica that is open.
    pub(super) fn next(&self) -> Chosen {
        let endpoints = self.endpoints.borrow();
        let other = match self.preference {
            Preference::Only(_) => None,
            _ => next_open(self.current, endpoints.len(), |index| endpoints[index].queue.is_some()),
        };
        Chosen::at(other.unwrap_or(self.current), &endpoints)
    }

    /// Chooses the preferred replica again. If that is known to lag behind, it is retried later.
    pub(super) fn go_back(&mut self, now: Instant) -> Option<Chosen> {
        let endpoints = self.endpoints.borrow();
        let is_up_to_date = |index: &usize| {
            let endpoint = &endpoints[*index];
            endpoint.queue.is_some()
                && endpoint.started.is_some()
                && endpoint.started == latest(&endpoints)
        };

        let chosen = self.best.filter(is_up_to_date).map(|index| Chosen::at(index, &endpoints));
        self.return_at = chosen.is_none().then(|| after(now, self.return_after));
        chosen
    }

    /// Records that requests now go to the replica at `index`.
    pub(super) fn settle(&mut self, index: usize) {
        self.current = index;
        if self.best.is_none_or(|best| best == index) {
            self.return_at = None;
        } else if self.return_at.is_none() {
            self.return_at = Some(after(Instant::now(), self.return_after));
        }
    }
}
