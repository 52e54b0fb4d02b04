//! What an operator wants of the members of a group, and why it cannot be (rules R3 and R11).

use crate::{
    id::{EpochNumber, Incarnation, ReplicaId},
    membership::{Member, Membership, Place},
};
use alloc::{format, string::String, vec::Vec};

/// How the members of a group are to change, all at once. It is made [from a membership](Membership::change), and holds for that one only:
/// whoever decides must have seen what is so.
///
/// ```
/// use vsr_core::{Membership, ReplicaId};
///
/// let now = Membership::default();
/// let change = now.change().instead_of(ReplicaId(2), ReplicaId(3)).at(ReplicaId(3), "10.0.0.4:7400");
/// # let _ = change;
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "it is an intention, and changes nothing by itself"]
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

/// A replica that is no member, and asks to be one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Outsider {
    /// Its name, and its storage.
    pub member: Member,
    /// When it was heard last, by the clock of the replica that says so.
    pub heard: crate::id::Time,
}

impl Membership {
    /// A change of this membership.
    pub fn change(&self) -> Change {
        Change { from: self.epoch, steps: Vec::new() }
    }
}

impl Change {
    fn with(mut self, step: Step) -> Self {
        self.steps.push(step);
        self
    }

    /// Adds a replica that gets everything and has no vote; `place` is where it is reached, empty where nobody needs to know. It must have
    /// asked for admission. One that is a member stays what it is.
    pub fn learner(self, id: ReplicaId, place: impl Into<Place>) -> Self {
        let (place, added) = (place.into(), self.with(Step::Learner(id)));
        if place == Place::default() { added } else { added.at(id, place) }
    }

    /// Gives a vote to a learner.
    pub fn voter(self, id: ReplicaId) -> Self {
        self.with(Step::Voter(id))
    }

    /// Leaves a replica out.
    pub fn without(self, id: ReplicaId) -> Self {
        self.with(Step::Without(id))
    }

    /// Puts `new`, a learner or one that asks for admission, into the seat of `old`. With the same id twice it is a new storage for that seat.
    pub fn instead_of(self, old: ReplicaId, new: ReplicaId) -> Self {
        self.with(Step::InsteadOf(old, new))
    }

    /// Says where a member is reached.
    pub fn at(self, id: ReplicaId, place: impl Into<Place>) -> Self {
        self.with(Step::At(id, place.into()))
    }

    /// Puts this version of the state machine in force, or leaves a later one (rule R14). The group does that by itself as soon as all voters know a
    /// later version, unless it [is held back](crate::Config::holds_version).
    pub fn version(self, version: u32) -> Self {
        self.with(Step::Version(version))
    }

    /// Where it says that replicas are reached, for a transport that must reach them before they are members.
    #[must_use]
    pub fn places(&self) -> Membership {
        let place = |step: &Step| match step {
            Step::At(id, place) => Some((*id, place.clone())),
            _ => None,
        };
        Membership { places: self.steps.iter().filter_map(place).collect(), ..Membership::default() }
    }

    /// The epoch that it was made from.
    #[must_use]
    pub fn from(&self) -> EpochNumber {
        self.from
    }

    /// Returns whether everything that this change asks for is true of `actual`. `intended` is the result of [`apply`](Self::apply) at the time of the
    /// proposal, and says which storages were meant.
    #[must_use]
    pub fn holds_in(&self, intended: &Membership, actual: &Membership) -> bool {
        let has_its_seat = |id: &ReplicaId| match intended.everybody().find(|it| it.id == *id) {
            Some(voter) if intended.members.contains(&voter) => actual.members.contains(&voter),
            Some(learner) => actual.lists(learner),
            None => actual.everybody().all(|it| it.id != *id),
        };
        self.steps.iter().all(|step| match step {
            Step::Learner(id) | Step::Voter(id) | Step::Without(id) => has_its_seat(id),
            Step::InsteadOf(old, new) => has_its_seat(old) && has_its_seat(new),
            Step::At(id, _) => actual.place(*id) == intended.place(*id),
            Step::Version(version) => actual.version >= *version,
        })
    }

    /// Returns the membership that this change makes of `now`, with the epoch unchanged. It equals `now` if there is nothing to do. `outside` are the
    /// replicas that ask to join.
    ///
    /// # Errors
    /// The change does not fit these members.
    pub fn apply(&self, now: &Membership, outside: &[Outsider]) -> Result<Membership, ChangeError> {
        let mut next = now.clone();
        let newcomer = |id: ReplicaId, not: Option<Incarnation>| {
            let asks = |it: &&Outsider| it.member.id == id && Some(it.member.incarnation) != not;
            outside.iter().find(asks).map(|it| it.member).ok_or(ChangeError::NotHeard { id })
        };
        // Whoever has lost its storage asks again, in another life: the former one is of no use any more.
        let alive = |known: Member| newcomer(known.id, Some(known.incarnation)).unwrap_or(known);
        for step in &self.steps {
            let find = |list: &[Member], id: ReplicaId| list.iter().position(|it| it.id == id);
            match step {
                Step::Learner(id) if find(&next.members, *id).is_some() => {}
                Step::Learner(id) => match find(&next.learners, *id) {
                    Some(place) => next.learners[place] = alive(next.learners[place]),
                    None => next.learners.push(newcomer(*id, None)?),
                },
                Step::Voter(id) if find(&next.members, *id).is_some() => {}
                Step::Voter(id) => {
                    let learner = find(&next.learners, *id).map(|place| alive(next.learners.remove(place)));
                    next.members.push(learner.map_or_else(|| newcomer(*id, None), Ok)?);
                }
                Step::Without(id) => {
                    next.members.retain(|it| it.id != *id);
                    next.learners.retain(|it| it.id != *id);
                }
                Step::InsteadOf(old, new) => {
                    let seat = next.everybody().find(|it| it.id == *old);
                    let Some(seat) = seat else {
                        if next.members.iter().any(|it| it.id == *new) {
                            continue;
                        }
                        return Err(ChangeError::NotAMember { id: *old });
                    };
                    if old != new && find(&next.members, *new).is_some() {
                        return Err(ChangeError::VotesAlready { id: *new });
                    }
                    let learner = find(&next.learners, *new).filter(|_| old != new);
                    let learner = learner.map(|place| alive(next.learners.remove(place)));
                    let own = (old == new).then_some(seat.incarnation);
                    let taker = learner.map_or_else(|| newcomer(*new, own), Ok)?;
                    let seats = next.members.iter_mut().chain(&mut next.learners);
                    seats.filter(|it| **it == seat).for_each(|it| *it = taker);
                }
                Step::At(id, place) => {
                    next.places.retain(|(of, _)| of != id);
                    if *place != Place::default() {
                        next.places.push((*id, place.clone()));
                    }
                }
                Step::Version(version) => next.version = next.version.max(*version),
            }
        }
        let listed: Vec<ReplicaId> = next.everybody().map(|it| it.id).collect();
        next.places.retain(|(of, _)| listed.contains(of));
        next.places.sort_by_key(|(of, _)| *of);
        match (next.members.len(), listed.len()) {
            (0, _) => Err(ChangeError::Nobody),
            (_, members @ 64..) => Err(ChangeError::TooMany { members }),
            _ => Ok(next),
        }
    }
}

/// Why members do not change, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// Another replica decides.
    #[error("this replica is not the primary{}", primary.map_or_else(String::new, |it| format!(": ask {it}")))]
    NotPrimary {
        /// Who is, as far as it is known.
        primary: Option<ReplicaId>,
    },
    /// Somebody else has changed the members meanwhile.
    #[error("the members have changed meanwhile, and the group is in epoch {}: look at them, and decide again", now.0)]
    OtherEpoch {
        /// The epoch of the group.
        now: EpochNumber,
    },
    /// The log is full, or the storage is behind: a boundary is an operation like any other (rule B12).
    #[error("the primary's log has no room: look at its disk, and try again when it has stored a snapshot")]
    NoRoom,
    /// The change before is not done.
    #[error("another change of the members is under way: wait until it is done")]
    UnderWay,
    /// A replica that is to be a member has not asked for it.
    #[error(
        "{id} has not asked for admission, or not lately: start it so that it joins, and look at the address that it was given"
    )]
    NotHeard {
        /// Which one.
        id: ReplicaId,
    },
    /// A new storage is to take the seat of a replica, and there is none.
    #[error(
        "{id} takes part in the group, and no new storage asks for its seat: either that was done already, or the new one is not started yet"
    )]
    InItsSeat {
        /// Which one.
        id: ReplicaId,
    },
    /// A replica that is to vote does not have enough of the log.
    #[error("{id} lacks {ops} operations: add it without a vote, and wait until it has caught up")]
    Behind {
        /// Which one.
        id: ReplicaId,
        /// How many.
        ops: u64,
    },
    /// The group could not go on.
    #[error(
        "only {here} of those who would vote are here and have the log, and it takes {needed}: start the others first, or leave them out"
    )]
    NoQuorum {
        /// How many are here.
        here: usize,
        /// How many it takes.
        needed: usize,
    },
    /// Some members run a program that does not know how members change.
    #[error("{} run a version that does not know how members change: upgrade them first", names(ids))]
    OldVersion {
        /// Which ones.
        ids: Vec<ReplicaId>,
    },
    /// Some members run programs that do not know this version of the state machine.
    #[error(
        "{} run a program that does not know version {version} of the state machine: upgrade them first",
        names(ids)
    )]
    OldBuild {
        /// Which ones.
        ids: Vec<ReplicaId>,
        /// The version that was asked for.
        version: u32,
    },
    /// It was proposed, and what came of it was not heard in time.
    #[error("what came of the change was not heard in time: look at the members, and decide again")]
    Unknown,
    /// The change was proposed, but a view change dropped it and another change took its epoch.
    #[error(
        "the change was dropped in a failover, and another change was made instead: look at the members, and repeat it if it is still wanted"
    )]
    Dropped,
    /// Only a member can be replaced.
    #[error("{id} is not a member")]
    NotAMember {
        /// Which one.
        id: ReplicaId,
    },
    /// A replica has one seat.
    #[error(
        "{id} has a vote and a seat of its own: leave the other one out, or, if {id} has lost its storage, replace {id} by itself"
    )]
    VotesAlready {
        /// Which one.
        id: ReplicaId,
    },
    /// Nobody would be left to vote.
    #[error("a group needs a member that votes")]
    Nobody,
    /// More members than a group can have.
    #[error("a group has at most 63 members, not {members}")]
    TooMany {
        /// How many there would be.
        members: usize,
    },
    /// The change depends on members that have not answered recently. The primary has asked them, and knows within a heartbeat timeout.
    #[error(
        "the change depends on {}, and the primary has no recent answer from there: try again in a moment",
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
        Membership { members: vec![member(0, 1), member(1, 1), member(2, 1)], ..Membership::default() }
    }

    fn outside(id: u32, incarnation: u64) -> Outsider {
        Outsider { member: member(id, incarnation), heard: crate::id::Time(0) }
    }

    #[test]
    fn a_learner_that_lost_its_storage_is_added_in_its_new_life() {
        let now = Membership { learners: vec![member(3, 1)], ..now() };
        let next = now.change().learner(ReplicaId(3), "").apply(&now, &[outside(3, 2)]);
        assert_eq!(next.map(|it| it.learners), Ok(vec![member(3, 2)]));
        let next = now.change().learner(ReplicaId(3), "").apply(&now, &[]);
        assert_eq!(next, Ok(now.clone()), "it is one already");
        let next = now.change().voter(ReplicaId(3)).apply(&now, &[outside(3, 2)]);
        assert_eq!(next.map(|it| it.members[3]), Ok(member(3, 2)));
    }

    #[test]
    fn a_seat_is_taken_over_in_its_place() {
        let (now, waits) = (now(), [outside(3, 1), outside(1, 2)]);
        let next = now.change().instead_of(ReplicaId(1), ReplicaId(3)).apply(&now, &waits);
        assert_eq!(next.map(|it| it.members), Ok(vec![member(0, 1), member(3, 1), member(2, 1)]));
        let next = now.change().instead_of(ReplicaId(1), ReplicaId(1)).apply(&now, &waits);
        assert_eq!(next.map(|it| it.members), Ok(vec![member(0, 1), member(1, 2), member(2, 1)]));
        let next = now.change().instead_of(ReplicaId(2), ReplicaId(2)).apply(&now, &waits);
        assert_eq!(next, Err(ChangeError::NotHeard { id: ReplicaId(2) }), "that is its own storage");
        let next = now.change().instead_of(ReplicaId(2), ReplicaId(1)).apply(&now, &waits);
        assert_eq!(next, Err(ChangeError::VotesAlready { id: ReplicaId(1) }), "nobody has two seats");
        let next = now.change().instead_of(ReplicaId(7), ReplicaId(3)).apply(&now, &waits);
        assert_eq!(next, Err(ChangeError::NotAMember { id: ReplicaId(7) }));
    }

    #[test]
    fn a_change_holds_only_where_it_was_made() {
        let (now, waits) = (now(), [outside(3, 1), outside(1, 2)]);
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
                assert_eq!(change.holds_in(intended, actual), intended == actual, "{change:?} in {actual:?}");
            }
        }
        let promotion = now.change().voter(three);
        let promoted = promotion.apply(&now, &waits).expect("it fits");
        assert!(changes[0].holds_in(&results[0], &promoted), "a learner may get a vote afterwards");
        assert!(!promotion.holds_in(&promoted, &results[0]));
    }

    #[test]
    fn what_is_so_already_changes_nothing() {
        let now = now();
        let change = now.change().learner(ReplicaId(1), "").voter(ReplicaId(0)).without(ReplicaId(9));
        assert_eq!(change.apply(&now, &[]), Ok(now.clone()));
        let done = now.change().instead_of(ReplicaId(9), ReplicaId(1)).apply(&now, &[]);
        assert_eq!(done, Ok(now));
    }

    #[test]
    fn a_learner_becomes_a_voter_and_places_go_with_their_members() {
        let now = now();
        let change = now.change().learner(ReplicaId(3), "10.0.0.4:7400");
        let with = change.apply(&now, &[outside(3, 5)]).expect("it waits outside");
        assert_eq!((with.learners.len(), with.place(ReplicaId(3))), (1, Some(&"10.0.0.4:7400".into())));
        let votes = with.change().voter(ReplicaId(3)).apply(&with, &[]).expect("it is a learner");
        assert_eq!((votes.learners.len(), votes.members.last()), (0, Some(&member(3, 5))));
        let left = votes.change().without(ReplicaId(3)).apply(&votes, &[]).expect("three are left");
        assert_eq!(left, now);
        let change = [0, 1, 2].into_iter().fold(now.change(), |it, id| it.without(ReplicaId(id)));
        assert_eq!(change.apply(&now, &[]), Err(ChangeError::Nobody));
    }
}
