//! Decides which code has caused crashes, from the sites that were running at each.

use super::{Class, Code, Site};
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, HashSet};

/// The most crashes that are remembered.
const CRASHES_MAX: usize = 1024;

/// A site that takes long to crash is never the last to begin. It is guilty after this many crashes without another cause.
const UNEXPLAINED_MAX: usize = 4;

/// A process has ended without stopping its replica.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Crash {
    /// The time of the next start, in nanoseconds since the Unix epoch.
    pub(super) id: u64,
    /// In the order in which they began.
    pub(super) running: Vec<Site>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Verdict {
    /// It may have run beside the cause, or when the process was killed.
    Suspect,
    Guilty,
}

#[derive(Default)]
pub(super) struct Crashes {
    /// Ordered by their ids.
    pub(super) all: Vec<Crash>,
    verdicts: HashMap<Site, Verdict>,
    pub(super) guilty_inputs: HashSet<(Class, u64)>,
}

impl Crashes {
    /// Returns whether one of them is new.
    pub(super) fn add(&mut self, crashes: Vec<Crash>) -> bool {
        let mut has_news = false;
        for crash in crashes {
            let Err(place) = self.all.binary_search_by_key(&crash.id, |known| known.id) else {
                continue;
            };
            has_news |= place > 0 || self.all.len() < CRASHES_MAX;
            self.all.insert(place, crash);
            self.all.drain(..self.all.len().saturating_sub(CRASHES_MAX));
        }

        if has_news {
            self.judge();
        }
        has_news
    }

    /// The crashes themselves stay, so that another replica cannot report them as new.
    pub(super) fn acquit(&mut self, is_innocent: impl Fn(&Site) -> bool) {
        for crash in &mut self.all {
            crash.running.retain(|site| !is_innocent(site));
        }
        self.judge();
    }

    /// Takes over the acquittals and pardons of another replica, for the code that only a primary runs. Returns whether
    /// there were any.
    pub(super) fn adopt_acquittals(&mut self, reported: &[Crash]) -> bool {
        let mut has_news = false;
        for other in reported {
            let Ok(place) = self.all.binary_search_by_key(&other.id, |known| known.id) else {
                continue;
            };
            self.all[place].running.retain(|site| {
                let is_acquitted = matches!(site.class.code, Code::Handler | Code::Workflow)
                    && !other.running.contains(site);
                has_news |= is_acquitted;
                !is_acquitted
            });
        }

        if has_news {
            self.judge();
        }
        has_news
    }

    pub(super) fn verdict(&self, site: Site) -> Option<Verdict> {
        self.verdicts.get(&site.culprit()).copied()
    }

    /// Whether all crashes of the site's subject had the same input, and that is not this one.
    pub(super) fn had_one_other_input(&self, site: Site) -> bool {
        let running = self.all.iter().flat_map(|crash| &crash.running);
        let alike: HashSet<_> = running.filter(|other| other.culprit() == site.culprit()).collect();
        alike.len() == 1 && !alike.contains(&site)
    }

    pub(super) fn has_verdicts(&self) -> bool {
        !self.verdicts.is_empty()
    }

    pub(super) fn guilty(&self) -> impl Iterator<Item = Site> {
        self.verdicts
            .iter()
            .filter(|(_, verdict)| **verdict != Verdict::Suspect)
            .map(|(site, _)| *site)
    }

    /// Iterates over the crashes at which a guilty site was running.
    pub(super) fn explained(&self) -> impl Iterator<Item = &Crash> {
        let is_guilty = |site: &Site| self.verdict(*site) != Some(Verdict::Suspect);
        self.all.iter().filter(move |crash| crash.running.iter().any(is_guilty))
    }

    /// Two crashes prove a site guilty if no other site ran at both, and otherwise three. It must have begun last at one
    /// of them, because code that blocks for long is running at the crashes of others.
    fn judge(&mut self) {
        let mut presences: HashMap<Site, Vec<u64>> = HashMap::new();
        for crash in &self.all {
            for site in &crash.running {
                let ids = presences.entry(site.culprit()).or_default();
                if ids.last() != Some(&crash.id) {
                    ids.push(crash.id);
                }
            }
        }

        let is_only_explanation = |ids: &[u64]| {
            presences.values().filter(|others| ids.iter().all(|id| others.contains(id))).count()
                == 1
        };
        let causes: HashSet<Site> = self
            .all
            .iter()
            .filter_map(|crash| Some(crash.running.last()?.culprit()))
            .filter(|site| match presences[site].len() {
                1 => false,
                2 => is_only_explanation(&presences[site]),
                _ => true,
            })
            .collect();
        let has_cause =
            |crash: &&Crash| crash.running.iter().any(|site| causes.contains(&site.culprit()));
        let explained: HashSet<u64> =
            self.all.iter().filter(has_cause).map(|crash| crash.id).collect();

        let verdict = |site: &Site, ids: &[u64]| {
            let unexplained = ids.iter().filter(|id| !explained.contains(id)).count();
            if causes.contains(site) || unexplained >= UNEXPLAINED_MAX {
                Verdict::Guilty
            } else {
                Verdict::Suspect
            }
        };
        self.verdicts = presences.iter().map(|(site, ids)| (*site, verdict(site, ids))).collect();

        let sites = self.all.iter().flat_map(|crash| &crash.running);
        let guilty = sites.filter(|site| self.verdict(**site) != Some(Verdict::Suspect));
        self.guilty_inputs = guilty.map(|site| (site.class, site.input)).collect();
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::guard) fn site(subject: u64) -> Site {
        Site { class: Class { code: Code::Handler, name: 0 }, subject, input: 0 }
    }

    pub(in crate::guard) fn crashes(running: &[&[u64]]) -> Vec<Crash> {
        let crash = |(id, subjects): (u64, &&[u64])| Crash {
            id,
            running: subjects.iter().copied().map(site).collect(),
        };
        (0..).zip(running).map(crash).collect()
    }

    fn guilty(running: &[&[u64]]) -> Vec<u64> {
        let mut known = Crashes::default();
        known.add(crashes(running));
        known.guilty().map(|site| site.subject).collect()
    }

    #[test]
    fn other_inputs_are_spared_until_a_second_one_has_crashed() {
        let with_input = |input| Site { input, ..site(1) };
        let crash = |id, input| Crash { id, running: vec![with_input(input)] };
        let mut known = Crashes::default();
        known.add(vec![crash(1, 7), crash(2, 7)]);
        assert!(!known.had_one_other_input(with_input(7)));
        assert!(known.had_one_other_input(with_input(9)));

        known.add(vec![crash(3, 8)]);
        assert!(!known.had_one_other_input(with_input(9)));
    }

    #[test]
    fn only_the_site_that_crashes_have_in_common_is_guilty() {
        assert!(guilty(&[&[1, 1], &[2], &[]]).is_empty());
        assert!(guilty(&[&[1, 2], &[1, 2]]).is_empty());
        assert_eq!(guilty(&[&[1, 2], &[3, 1]]), [1]);
        assert_eq!(guilty(&[&[1, 2], &[1, 2], &[2]]), [2]);
    }

    #[test]
    fn a_site_that_blocks_is_not_blamed_for_the_crashes_of_others() {
        assert!(guilty(&[&[1, 2], &[1, 3]]).is_empty());
        assert_eq!(guilty(&[&[1, 2], &[1, 2], &[1, 2], &[1, 3], &[1, 3]]), [2]);
    }

    #[test]
    fn a_site_that_crashes_slowly_is_found_among_quick_ones() {
        assert_eq!(guilty(&[&[1, 2], &[1, 3], &[1, 4], &[1, 5]]), [1]);
    }

    #[test]
    fn a_crash_that_is_reported_again_does_not_undo_an_acquittal() {
        let mut known = Crashes::default();
        assert!(known.add(crashes(&[&[1], &[1]])));
        known.acquit(|_| true);

        assert!(!known.add(crashes(&[&[1], &[1]])));
        assert_eq!(known.verdict(site(1)), None);
    }
}
