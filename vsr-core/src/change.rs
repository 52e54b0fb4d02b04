//! Membership changes (reconfiguration), and the reasons for refusing one (rules R3 and R11).

use crate::{
    id::{EpochNumber, Incarnation, ReplicaId},
    membership::{Member, Membership, Place},
};
use alloc::{format, string::String, vec::Vec};

/// A membership change, whose steps take effect atomically.
///
/// It is created [from a membership](Membership::change) and is only valid for that epoch, so it cannot
/// overwrite a change that the caller has not seen.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "a `Change` has no effect until it is submitted to the group"]
pub struct Change {
    from: EpochNumber,
    steps: Vec<Step>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    Learner(ReplicaId),
    Voter(ReplicaId),
    Without(ReplicaId),
    InsteadOf(ReplicaId, ReplicaId),
    At(ReplicaId, Place),
    Version(u32),
}

/// A replica that is not a member and has asked to join.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Outsider {
    /// Its id and incarnation.
    pub member: Member,
    /// When it last asked, by the monotonic clock of the replica that reports it.
    pub heard: crate::id::Time,
}

impl Membership {
    /// Creates an empty change of this membership.
    pub fn change(&self) -> Change {
        Change { from: self.epoch, steps: Vec::new() }
    }
}

impl Change {
    fn with(mut self, step: Step) -> Self {
        self.steps.push(step);
        self
    }

    /// Adds a learner: a replica that receives the log but does not vote.
    ///
    /// `place` is its address, and may be empty if the transport needs none. The replica must have asked to
    /// join. A replica that is already a member keeps its role.
    pub fn learner(self, id: ReplicaId, place: impl Into<Place>) -> Self {
        let place = place.into();
        let added = self.with(Step::Learner(id));
        if place == Place::default() { added } else { added.at(id, place) }
    }

    /// Promotes a learner to a voter.
    pub fn voter(self, id: ReplicaId) -> Self {
        self.with(Step::Voter(id))
    }

    /// Removes a member.
    pub fn without(self, id: ReplicaId) -> Self {
        self.with(Step::Without(id))
    }

    /// Replaces `old` with `new`, which is a learner or has asked to join. If both ids are equal, a new
    /// storage replaces the old one under the same id.
    pub fn instead_of(self, old: ReplicaId, new: ReplicaId) -> Self {
        self.with(Step::InsteadOf(old, new))
    }

    /// Sets the address of a member.
    pub fn at(self, id: ReplicaId, place: impl Into<Place>) -> Self {
        self.with(Step::At(id, place.into()))
    }

    /// Activates this version of the state machine, unless a later one is already active (rule R14).
    ///
    /// The group activates a version automatically once all voters support it, unless
    /// [`Config::holds_version`](crate::Config::holds_version) is set.
    pub fn version(self, version: u32) -> Self {
        self.with(Step::Version(version))
    }

    /// Returns a membership that contains only the addresses set by this change. A transport needs them to
    /// reach new replicas before they are members.
    #[must_use]
    pub fn places(&self) -> Membership {
        let place = |step: &Step| match step {
            Step::At(id, place) => Some((*id, place.clone())),
            _ => None,
        };
        Membership {
            places: self.steps.iter().filter_map(place).collect(),
            ..Membership::default()
        }
    }

    /// Returns the epoch of the membership that this change was created from.
    #[must_use]
    pub fn from(&self) -> EpochNumber {
        self.from
    }

    /// Returns whether everything that this change asks for is true of `actual`. `intended` is the result of
    /// [`apply`](Self::apply) at the time of the proposal, and says which storages were meant.
    #[must_use]
    pub fn holds_in(&self, intended: &Membership, actual: &Membership) -> bool {
        let has_its_seat =
            |id: &ReplicaId| match intended.everybody().find(|member| member.id == *id) {
                Some(voter) if intended.members.contains(&voter) => actual.members.contains(&voter),
                Some(learner) => actual.lists(learner),
                None => actual.everybody().all(|member| member.id != *id),
            };
        self.steps.iter().all(|step| match step {
            Step::Learner(id) | Step::Voter(id) | Step::Without(id) => has_its_seat(id),
            Step::InsteadOf(old, new) => has_its_seat(old) && has_its_seat(new),
            Step::At(id, _) => actual.place(*id) == intended.place(*id),
            Step::Version(version) => actual.version >= *version,
        })
    }

    /// Returns the membership that this change makes of `now`, with the epoch unchanged. It equals `now` if
    /// there is nothing to do. `outside` are the replicas that ask to join.
    ///
    /// # Errors
    /// Returns an error if the change cannot be applied to these members.
    pub fn apply(&self, now: &Membership, outside: &[Outsider]) -> Result<Membership, ChangeError> {
        let mut next = now.clone();
        let newcomer = |id: ReplicaId, excluded: Option<Incarnation>| {
            let asks = |outsider: &&Outsider| {
                outsider.member.id == id && Some(outsider.member.incarnation) != excluded
            };
            outside
                .iter()
                .find(asks)
                .map(|outsider| outsider.member)
                .ok_or(ChangeError::NotHeard { id })
        };
        // A replica that lost its storage asks again with a new incarnation, which replaces the old one.
        let alive = |known: Member| newcomer(known.id, Some(known.incarnation)).unwrap_or(known);

        for step in &self.steps {
            let find =
                |list: &[Member], id: ReplicaId| list.iter().position(|member| member.id == id);
            match step {
                Step::Learner(id) if find(&next.members, *id).is_some() => {}
                Step::Learner(id) => match find(&next.learners, *id) {
                    Some(place) => next.learners[place] = alive(next.learners[place]),
                    None => next.learners.push(newcomer(*id, None)?),
                },
                Step::Voter(id) if find(&next.members, *id).is_some() => {}
                Step::Voter(id) => {
                    let learner =
                        find(&next.learners, *id).map(|place| alive(next.learners.remove(place)));
                    next.members.push(learner.map_or_else(|| newcomer(*id, None), Ok)?);
                }
                Step::Without(id) => {
                    next.members.retain(|member| member.id != *id);
                    next.learners.retain(|member| member.id != *id);
                }
                Step::InsteadOf(old, new) => {
                    let seat = next.everybody().find(|member| member.id == *old);
                    let Some(seat) = seat else {
                        // An earlier attempt has already made this replacement.
                        if next.members.iter().any(|member| member.id == *new) {
                            continue;
                        }
                        return Err(ChangeError::NotAMember { id: *old });
                    };
                    if old != new && find(&next.members, *new).is_some() {
                        return Err(ChangeError::VotesAlready { id: *new });
                    }

                    // The replacement takes the same position, which keeps the order of the
                    // primaries.
                    let learner = find(&next.learners, *new).filter(|_| old != new);
                    let learner = learner.map(|place| alive(next.learners.remove(place)));
                    let replaced = (old == new).then_some(seat.incarnation);
                    let replacement = learner.map_or_else(|| newcomer(*new, replaced), Ok)?;
                    let seats = next.members.iter_mut().chain(&mut next.learners);
                    seats
                        .filter(|member| **member == seat)
                        .for_each(|member| *member = replacement);
                }
                Step::At(id, place) => {
                    next.places.retain(|(owner, _)| owner != id);
                    if *place != Place::default() {
                        next.places.push((*id, place.clone()));
                    }
                }
                Step::Version(version) => next.version = next.version.max(*version),
            }
        }

        let listed: Vec<ReplicaId> = next.everybody().map(|member| member.id).collect();
        next.places.retain(|(owner, _)| listed.contains(owner));
        next.places.sort_by_key(|(owner, _)| *owner);

        match (next.members.len(), listed.len()) {
            (0, _) => Err(ChangeError::Nobody),
            (_, members @ 64..) => Err(ChangeError::TooMany { members }),
            _ => Ok(next),
        }
    }
}

/// Why a membership change was refused or did not complete.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// Only the primary can change the members.
    #[error("this replica is not the primary{}", primary.map_or_else(String::new, |id| format!(": ask {id}")))]
    NotPrimary {
        /// The primary, if known.
        primary: Option<ReplicaId>,
    },
    /// Another change has taken effect since this one was created.
    #[error("the members have changed in the meantime, and the group is now in epoch {}: check the current members, and repeat the change if it is still needed", now.0)]
    OtherEpoch {
        /// The current epoch of the group.
        now: EpochNumber,
    },
    /// The log is full or the storage is behind, so the change cannot be appended (rule B12).
    #[error(
        "the primary's log is full or its storage is slow: check its disk, and try again after it has stored a snapshot"
    )]
    NoRoom,
    /// The previous change is still in progress.
    #[error("another membership change is in progress: wait until it is done")]
    UnderWay,
    /// The replica to be added has not asked to join recently.
    #[error(
        "{id} has not asked for admission recently: start it as a joining replica, and check the address that it was given"
    )]
    NotHeard {
        /// The replica to be added.
        id: ReplicaId,
    },
    /// The member to be replaced is still running, and no new storage has asked to join under its id.
    #[error(
        "{id} takes part in the group, and no new storage has asked to replace it: either it was already replaced, or the replacement has not been started yet"
    )]
    InItsSeat {
        /// The member to be replaced.
        id: ReplicaId,
    },
    /// A new voter lacks too much of the log.
    #[error("{id} lacks {ops} operations: add it as a learner, and wait until it has caught up")]
    Behind {
        /// The new voter.
        id: ReplicaId,
        /// The number of operations that it lacks.
        ops: u64,
    },
    /// The group would have no quorum after the change.
    #[error(
        "only {here} of the resulting voters are reachable and up to date, but a quorum needs {needed}: start the others first, or remove them"
    )]
    NoQuorum {
        /// The number of resulting voters that are reachable and up to date.
        here: usize,
        /// The size of the resulting quorum.
        needed: usize,
    },
    /// Some members run a release that does not support membership changes.
    #[error(
        "membership changes are not supported by the release running on {}: upgrade them first",
        names(ids)
    )]
    OldVersion {
        /// The members to upgrade.
        ids: Vec<ReplicaId>,
    },
    /// Some members run a binary that does not support the requested version of the state machine.
    #[error(
        "version {version} of the state machine is not supported by the binary running on {}: upgrade them first",
        names(ids)
    )]
    OldBuild {
        /// The members to upgrade.
        ids: Vec<ReplicaId>,
        /// The requested version.
        version: u32,
    },
    /// The primary's binary cannot read a stored value, and no older binary could return after the change.
    #[error("the version cannot become active: {0}")]
    Unreadable(alloc::string::String),
    /// The change was proposed, but timed out before its outcome was known.
    #[error(
        "the change timed out, and its outcome is unknown: check the current members, and repeat the change if it is still needed"
    )]
    Unknown,
    /// The change was proposed, but a view change dropped it and another change took its epoch.
    #[error(
        "the change was dropped in a failover, and another change was made instead: check the current members, and repeat the change if it is still needed"
    )]
    Dropped,
    /// The replica to be replaced is not a member.
    #[error("{id} is not a member")]
    NotAMember {
        /// The replica to be replaced.
        id: ReplicaId,
    },
    /// The replacement is already a voter.
    #[error(
        "{id} is already a voter, so it cannot replace another member: remove that member instead, or, if {id} has lost its storage, replace {id} with {id}"
    )]
    VotesAlready {
        /// The replacement.
        id: ReplicaId,
    },
    /// No voter would be left.
    #[error("a group needs at least one voter")]
    Nobody,
    /// The group would have more than 63 members.
    #[error("a group has at most 63 members, not {members}")]
    TooMany {
        /// The resulting number of members.
        members: usize,
    },
    /// The change depends on members that have not answered recently. The primary has asked them, and knows
    /// within a heartbeat timeout.
    #[error(
        "the primary has no recent response from {}, which the change depends on: try again in a moment",
        names(ids)
    )]
    Unconfirmed {
        /// The members without a recent answer.
        ids: Vec<ReplicaId>,
    },
    /// The remaining voters could not elect a primary, because they cannot reach each other.
    #[error(
        "{from} and {to} cannot reach each other, so the group would stop without this primary: check their addresses and the network between them"
    )]
    MissingLink {
        /// One end of the link.
        from: ReplicaId,
        /// The other end.
        to: ReplicaId,
    },
    /// The list of members would outgrow the messages of a transport with small messages.
    #[error(
        "the members with their addresses need a message of {bytes} bytes, but frame_bytes_max is {bytes_max}: use shorter addresses, or larger messages"
    )]
    #[non_exhaustive]
    TooLarge {
        /// The size of a message with the resulting members.
        bytes: usize,
        /// The limit `frame_bytes_max`.
        bytes_max: usize,
    },
}

fn names(replicas: &[ReplicaId]) -> String {
    let names: Vec<String> = replicas.iter().map(|id| format!("{id}")).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    fn member(id: u32, incarnation: u64) -> Member {
        Member { id: ReplicaId(id), incarnation: Incarnation(incarnation) }
    }

    fn now() -> Membership {
        Membership {
            members: vec![member(0, 1), member(1, 1), member(2, 1)],
            ..Membership::default()
        }
    }

    fn outside(id: u32, incarnation: u64) -> Outsider {
        Outsider { member: member(id, incarnation), heard: crate::id::Time(0) }
    }

    #[test]
    fn a_learner_that_lost_its_storage_is_added_in_its_new_life() {
        let now = Membership { learners: vec![member(3, 1)], ..now() };
        let next = now.change().learner(ReplicaId(3), "").apply(&now, &[outside(3, 2)]);
        assert_eq!(next.map(|membership| membership.learners), Ok(vec![member(3, 2)]));

        let next = now.change().learner(ReplicaId(3), "").apply(&now, &[]);
        assert_eq!(next, Ok(now.clone()), "it is one already");

        let next = now.change().voter(ReplicaId(3)).apply(&now, &[outside(3, 2)]);
        assert_eq!(next.map(|membership| membership.members[3]), Ok(member(3, 2)));
    }

    #[test]
    fn a_replacement_takes_the_position_of_the_replaced_member() {
        let now = now();
        let waits = [outside(3, 1), outside(1, 2)];
        let next = now.change().instead_of(ReplicaId(1), ReplicaId(3)).apply(&now, &waits);
        assert_eq!(
            next.map(|membership| membership.members),
            Ok(vec![member(0, 1), member(3, 1), member(2, 1)])
        );

        let next = now.change().instead_of(ReplicaId(1), ReplicaId(1)).apply(&now, &waits);
        assert_eq!(
            next.map(|membership| membership.members),
            Ok(vec![member(0, 1), member(1, 2), member(2, 1)])
        );

        let next = now.change().instead_of(ReplicaId(2), ReplicaId(2)).apply(&now, &waits);
        assert_eq!(
            next,
            Err(ChangeError::NotHeard { id: ReplicaId(2) }),
            "that is its own storage"
        );

        let next = now.change().instead_of(ReplicaId(2), ReplicaId(1)).apply(&now, &waits);
        assert_eq!(
            next,
            Err(ChangeError::VotesAlready { id: ReplicaId(1) }),
            "nobody has two seats"
        );

        let next = now.change().instead_of(ReplicaId(7), ReplicaId(3)).apply(&now, &waits);
        assert_eq!(next, Err(ChangeError::NotAMember { id: ReplicaId(7) }));
    }

    #[test]
    fn a_change_holds_only_where_it_was_made() {
        let now = now();
        let waits = [outside(3, 1), outside(1, 2)];
        let [one, two, three] = [1, 2, 3].map(ReplicaId);
        let changes = [
            now.change().learner(three, ""),
            now.change().without(two),
            now.change().instead_of(one, one),
            now.change().at(one, "db-1:7400"),
            now.change().version(2),
        ];

        let results = changes.each_ref().map(|change| change.apply(&now, &waits).expect("it fits"));
        for (change, intended) in changes.iter().zip(&results) {
            for actual in &results {
                assert_eq!(
                    change.holds_in(intended, actual),
                    intended == actual,
                    "{change:?} in {actual:?}"
                );
            }
        }

        let promotion = now.change().voter(three);
        let promoted = promotion.apply(&now, &waits).expect("it fits");
        assert!(changes[0].holds_in(&results[0], &promoted), "a learner may get a vote afterwards");
        assert!(!promotion.holds_in(&promoted, &results[0]));
    }

    #[test]
    fn a_change_that_is_already_in_effect_leaves_the_membership_unchanged() {
        let now = now();
        let change =
            now.change().learner(ReplicaId(1), "").voter(ReplicaId(0)).without(ReplicaId(9));
        assert_eq!(change.apply(&now, &[]), Ok(now.clone()));

        let done = now.change().instead_of(ReplicaId(9), ReplicaId(1)).apply(&now, &[]);
        assert_eq!(done, Ok(now));
    }

    #[test]
    fn a_learner_becomes_a_voter_and_places_go_with_their_members() {
        let now = now();
        let change = now.change().learner(ReplicaId(3), "10.0.0.4:7400");
        let with = change.apply(&now, &[outside(3, 5)]).expect("it waits outside");
        assert_eq!(
            (with.learners.len(), with.place(ReplicaId(3))),
            (1, Some(&"10.0.0.4:7400".into()))
        );

        let votes = with.change().voter(ReplicaId(3)).apply(&with, &[]).expect("it is a learner");
        assert_eq!((votes.learners.len(), votes.members.last()), (0, Some(&member(3, 5))));

        let left = votes.change().without(ReplicaId(3)).apply(&votes, &[]).expect("three are left");
        assert_eq!(left, now);

        let change =
            [0, 1, 2].into_iter().fold(now.change(), |change, id| change.without(ReplicaId(id)));
        assert_eq!(change.apply(&now, &[]), Err(ChangeError::Nobody));
    }
}
