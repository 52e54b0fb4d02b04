//! The active version of a group's state machine, and the versions that the members' binaries offer.

mod activation;
mod advice;
mod gauges;

pub(crate) use activation::{activate, parse_activation};
pub(crate) use gauges::record_gauges;

use crate::{Program, live::PanelInfo, replica::AnyReplica};
use serde::Serialize;
use serde_json::{Value, json};
use vsr_actor::ReplicaId;

/// The versions of a group, as one replica knows them.
#[derive(Clone, Debug)]
pub(crate) struct Versions {
    active: u32,
    /// Sorted by id. Empty while the replica has no group.
    offers: Vec<Offer>,
    /// Whether the replica is the primary. No other replica knows all offers.
    is_complete: bool,
}

/// What a member has last reported about its binary.
#[derive(Clone, Copy, Debug, Serialize)]
struct Offer {
    id: ReplicaId,
    /// `None` if the member has not reported to this replica.
    #[serde(rename = "offers")]
    version: Option<u32>,
    holds: bool,
    #[serde(skip)]
    votes: bool,
    #[serde(skip)]
    heard: bool,
}

impl Versions {
    pub(crate) fn of(replica: &AnyReplica) -> Self {
        let (members, protocol) = (replica.members(), replica.status().protocol);
        let offer = |(place, id): (usize, ReplicaId)| {
            let is_own = id == protocol.replica;
            // Backups do not ask the primary, so its report may be from before a restart.
            let is_current = is_own || id != protocol.primary;
            let report = members.programs.iter().find(|(of, _)| *of == id && is_current);
            Offer {
                id,
                version: report.map(|(_, version)| *version),
                holds: is_current && members.holding.contains(&id),
                votes: place < members.now.members.len(),
                heard: is_own || protocol.peers >> place & 1 == 1,
            }
        };
        let mut offers: Vec<_> = members.now.everybody().map(|it| it.id).enumerate().map(offer).collect();
        offers.sort_by_key(|offer| offer.id);
        Self { active: members.now.version, offers, is_complete: protocol.is_primary }
    }

    /// Formats the offer of a member for a table.
    pub(crate) fn cell(&self, id: u64) -> String {
        self.offers.iter().find(|offer| u64::from(offer.id.0) == id).map_or("-".to_owned(), Offer::cell)
    }

    /// Returns the lines below the table of `members list`.
    pub(crate) fn summary(&self, program: &Program) -> Vec<String> {
        let active = format!("Version {} is active.", self.active);
        let partial = (!self.is_complete).then(|| advice::ASK_THE_PRIMARY.to_owned());
        [active].into_iter().chain(self.advice(program)).chain(partial).collect()
    }

    /// Returns the object `versions` of `/status`, or `None` while the replica has no group.
    pub(crate) fn json(&self, program: &Program) -> Option<Value> {
        (!self.offers.is_empty())
            .then(|| json!({ "active": self.active, "members": self.offers, "advice": self.advice(program) }))
    }

    /// Returns the lines for `top`, which are none if the application has never had a version.
    pub(crate) fn lines(&self, program: &Program) -> Vec<String> {
        if !self.is_worth_showing() {
            return Vec::new();
        }
        let offers: Vec<_> = self.offers.iter().map(|it| format!("{} {}", it.id, it.cell())).collect();
        let first = format!("version {} is active; offered: {}", self.active, offers.join(", "));
        [first].into_iter().chain(self.advice(program)).collect()
    }

    /// Returns the panel of the live page, unless the application has never had a version.
    pub(crate) fn panel(&self, program: &Program) -> Option<PanelInfo> {
        let active = ("active".to_owned(), self.active.to_string());
        let offers = self.offers.iter().map(|it| (format!("{} offers", it.id), it.cell()));
        self.is_worth_showing().then(|| PanelInfo {
            title: "Version",
            figures: [active].into_iter().chain(offers).collect(),
            warning: Some(self.advice(program).join(" ")).filter(|text| !text.is_empty()),
        })
    }

    fn advice(&self, program: &Program) -> Vec<String> {
        // An application's own protocol has no command that activates a version.
        let program = program.without_renaming();
        advice::next_steps(self).iter().map(|line| program.message(line)).collect()
    }

    fn is_worth_showing(&self) -> bool {
        self.active > 0 || self.newest() > 0
    }

    /// Returns the highest version that any member offers.
    fn newest(&self) -> u32 {
        self.offers.iter().filter_map(|offer| offer.version).max().unwrap_or_default()
    }

    /// Lists the members that meet a condition, as in `R0, R2`. Returns `None` if there are none.
    fn names(&self, condition: impl Fn(&Offer) -> bool) -> Option<String> {
        let names: Vec<_> =
            self.offers.iter().filter(|it| condition(it)).map(|it| it.id.to_string()).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }
}

impl Offer {
    fn cell(&self) -> String {
        match self.version {
            Some(version) if self.holds => format!("{version} (holds)"),
            Some(version) => version.to_string(),
            None => "-".to_owned(),
        }
    }
}
