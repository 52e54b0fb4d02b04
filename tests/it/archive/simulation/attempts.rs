//! Checks rule A8 as the receiver would: all disks might have been lost at the moment when an attempt reached it.

use super::{
    Case,
    verdict::{Rule, Verdict},
};
use crate::world::{Arrival, SECOND, Subject};
use std::collections::HashSet;
use tokio::time::sleep;
use vsr_actor::archive::Cut;

/// How many disasters are played through in a run.
const DISASTERS: usize = 2;

impl<S: Subject> Case<S> {
    pub(super) async fn check_attempts(&mut self) -> Verdict {
        let mut arrivals = self.group.receiver.arrivals();
        assert_eq!(!arrivals.is_empty(), S::HAS_EFFECTS, "the customers cause effects");

        let mut keys = HashSet::new();
        for arrival in arrivals.iter().filter(|arrival| arrival.is_only_attempt) {
            assert!(keys.insert(&arrival.key), "{arrival:?} has arrived twice");
        }
        if !self.group.settings.writer.holds_effects {
            return Ok(());
        }

        for together in arrivals.chunk_by(|one, next| one.moment == next.moment) {
            self.check_effects(together).await?;
        }

        arrivals.retain(|arrival| arrival.is_only_attempt);
        for _ in 0..DISASTERS.min(arrivals.len()) {
            let index = self.random.below(arrivals.len() as u64) as usize;
            self.check_disaster(&arrivals.swap_remove(index)).await?;
        }
        Ok(())
    }

    async fn check_effects(&self, together: &[Arrival]) -> Verdict {
        let end = self.listing_at(together[0].moment).await.map_or(0, |listing| listing.end());
        for arrival in together {
            let op = self.log.first_mention(&arrival.text).expect("only a committed effect runs");
            Rule::EffectsAreArchived.require(op <= end, || {
                format!("{arrival:?} is of operation {op}, but the archive ended at {end}")
            })?;
        }
        Ok(())
    }

    /// A group that is restored from that moment must not repeat any attempt that was to be the only one.
    async fn check_disaster(&mut self, arrival: &Arrival) -> Verdict {
        self.situations.insert("a disaster during an only attempt".into());
        let listing = self.listing_at(arrival.moment).await.unwrap();
        let restored = listing.restore::<S>(Cut::Op(listing.end())).await;
        let restored = restored.map_err(|error| Rule::ExactRestores.broken(error))?;

        S::resume(restored.replica.client()).await;
        sleep(5 * SECOND).await;
        let repeats = restored.receiver.arrivals();
        restored.finish().await;

        let mut earlier = self.group.receiver.arrivals();
        earlier.retain(|other| other.is_only_attempt && other.moment <= arrival.moment);
        let repeat =
            repeats.iter().find(|repeat| earlier.iter().any(|first| first.key == repeat.key));
        Rule::AnnouncementsAreArchived
            .require(repeat.is_none(), || format!("{repeat:?} is a repeat"))
    }
}
