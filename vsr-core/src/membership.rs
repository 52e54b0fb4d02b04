//! The membership of a group, and the record: the metadata that a replica keeps across crashes.

use crate::{
    config::ReplicatedLimits,
    history::History,
    id::{ClusterId, EpochNumber, GroupId, Hash, Incarnation, OpNumber, ReplicaId, ViewNumber},
};
use alloc::{
    string::{String, ToString},
    vec::Vec,
};
use core::fmt;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error as _, MapAccess, SeqAccess, Visitor, value::MapAccessDeserializer},
    ser::SerializeStruct,
};

/// A member of a group: a replica id, and the storage that holds that id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Member {
    /// The id of the replica.
    pub id: ReplicaId,
    /// The incarnation of its storage. A storage with any other incarnation is not this member (rule P12).
    pub incarnation: Incarnation,
}

/// The members of a group during one epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Membership {
    /// The epoch, which is 0 until the first reconfiguration.
    pub epoch: EpochNumber,
    /// The voters, in the order that determines the primary of each view.
    pub members: Vec<Member>,
    /// The limits that affect the replicated state.
    pub limits: ReplicatedLimits,
    /// The learners, which receive the log but count towards no quorum.
    pub learners: Vec<Member>,
    /// The op-number of the reconfiguration entry that created this membership and ended the previous epoch.
    pub since: OpNumber,
    /// The hash of that entry, because the op-number alone does not identify it (rule R6).
    pub since_hash: Hash,
    /// The addresses of the members, where known. They are meant for transports and clients.
    pub places: Vec<(ReplicaId, Place)>,
    /// The active version of the state machine in this epoch (rule R14).
    pub version: u32,
}

/// The addresses of a replica, as text that transports and clients interpret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Place {
    /// The address for other replicas.
    pub replicas: String,
    /// The address for clients.
    pub clients: String,
}

impl From<&str> for Place {
    fn from(replicas: &str) -> Self {
        Self { replicas: replicas.into(), clients: String::new() }
    }
}

impl From<String> for Place {
    fn from(replicas: String) -> Self {
        Self { replicas, clients: String::new() }
    }
}

impl Membership {
    /// Returns the identity of a group that began with a seed, a restore or a force. Returns `None` for a
    /// founded group, and for one that a release without histories created.
    #[must_use]
    pub fn history(&self) -> Option<History> {
        self.limits.extras.history()
    }

    /// Returns whether the primary executes requests, and the log carries their results (rule L4). Otherwise
    /// the log carries the requests, and every replica executes them.
    #[must_use]
    #[inline]
    pub fn logs_results(&self) -> bool {
        self.limits.extras.logs_results
    }

    /// Returns all members: first the voters, then the learners.
    pub fn everybody(&self) -> impl Iterator<Item = Member> + '_ {
        self.members.iter().chain(&self.learners).copied()
    }

    /// Returns whether the member at index `place` has this incarnation. Learners follow the voters.
    pub(crate) fn is_at(&self, place: usize, incarnation: Incarnation) -> bool {
        let learner = || self.learners.get(place - self.members.len());
        self.members
            .get(place)
            .or_else(learner)
            .is_some_and(|member| member.incarnation == incarnation)
    }

    /// Returns whether a voter or learner has this id and incarnation.
    #[must_use]
    pub fn lists(&self, member: Member) -> bool {
        self.everybody().any(|listed| listed == member)
    }

    /// Returns the addresses of a member, if known.
    #[must_use]
    pub fn place(&self, id: ReplicaId) -> Option<&Place> {
        self.places.iter().find(|(of, _)| *of == id).map(|(_, place)| place)
    }

    /// Returns the history of a group that replaces this one, forced at the replica with incarnation `own`.
    pub(crate) fn forced_history(&self, id: u64, own: Incarnation) -> History {
        if let Some(previous) = self.history() {
            return History::after(id, previous);
        }
        let others =
            self.everybody().map(|member| member.incarnation).filter(|other| *other != own);
        History::after_founded(id, [own].into_iter().chain(others))
    }

    /// Whether `history` names this group as one that it replaces.
    pub(crate) fn is_replaced_by(&self, history: History) -> bool {
        match self.history() {
            Some(own) => history.replaces(own),
            None => self.everybody().any(|member| history.replaces_storage(member.incarnation)),
        }
    }
}

/// The encoded fields, in order. Epoch 0 has only the first three, so that older releases can read it.
const FIELDS: [&str; 9] = [
    "epoch",
    "members",
    "limits",
    "learners",
    "since",
    "since_hash",
    "places",
    "version",
    "history",
];

/// Set in the encoded epoch if a history follows the other fields. Without a history the encoding is that of
/// earlier releases.
const HAS_HISTORY: u64 = 1 << 32;

/// The encoded version of a membership that logs results. Earlier releases take it for a version that they do
/// not support, and stop before they misread an entry. The real version is the client address of a last
/// place, which has the id [`VERSION_PLACE`].
const VERSION_WITH_RESULTS: u32 = u32::MAX;
const VERSION_PLACE: ReplicaId = ReplicaId(u32::MAX);

impl Serialize for Membership {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (fields, flag) = match self.history() {
            _ if self.epoch == EpochNumber(0) => (3, 0),
            None => (8, 0),
            Some(_) => (9, HAS_HISTORY),
        };

        let mut out = serializer.serialize_struct("Membership", fields)?;
        out.serialize_field(FIELDS[0], &EpochNumber(self.epoch.0 | flag))?;
        out.serialize_field(FIELDS[1], &self.members)?;
        out.serialize_field(FIELDS[2], &self.limits)?;

        if fields > 3 {
            out.serialize_field(FIELDS[3], &self.learners)?;
            out.serialize_field(FIELDS[4], &self.since)?;
            out.serialize_field(FIELDS[5], &self.since_hash)?;

            let mut places = self.places.clone();
            let mut version = self.version;
            if self.logs_results() {
                let clients = core::mem::replace(&mut version, VERSION_WITH_RESULTS).to_string();
                places.push((VERSION_PLACE, Place { replicas: String::new(), clients }));
            }
            out.serialize_field(FIELDS[6], &places)?;
            out.serialize_field(FIELDS[7], &version)?;
        }

        if let Some(history) = self.history().filter(|_| fields > 8) {
            out.serialize_field(FIELDS[8], &history)?;
        }
        out.end()
    }
}

impl<'de> Deserialize<'de> for Membership {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_struct("Membership", &FIELDS, Fields)
    }
}

struct Fields;

impl<'de> Visitor<'de> for Fields {
    type Value = Membership;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a membership")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut from: A) -> Result<Membership, A::Error> {
        fn next<'de, T: Deserialize<'de>, A: SeqAccess<'de>>(from: &mut A) -> Result<T, A::Error> {
            from.next_element()?
                .ok_or_else(|| A::Error::custom("a field of the membership is missing"))
        }

        let mut membership = Membership {
            epoch: next(&mut from)?,
            members: next(&mut from)?,
            limits: next(&mut from)?,
            ..Membership::default()
        };

        if membership.epoch > EpochNumber(0) {
            membership.learners = next(&mut from)?;
            membership.since = next(&mut from)?;
            membership.since_hash = next(&mut from)?;
            membership.places = next(&mut from)?;
            membership.version = next(&mut from)?;
        }
        if membership.epoch.0 & HAS_HISTORY != 0 {
            membership.epoch.0 &= !HAS_HISTORY;
            membership.limits.extras.set_history(Some(next(&mut from)?));
        }
        checked(membership)
    }

    /// Used by formats with named fields.
    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Membership, A::Error> {
        #[derive(Deserialize)]
        struct Named {
            epoch: EpochNumber,
            members: Vec<Member>,
            limits: ReplicatedLimits,
            #[serde(default)]
            learners: Vec<Member>,
            #[serde(default)]
            since: OpNumber,
            #[serde(default)]
            since_hash: Hash,
            #[serde(default)]
            places: Vec<(ReplicaId, Place)>,
            #[serde(default)]
            version: u32,
            #[serde(default, deserialize_with = "some")]
            history: Option<History>,
        }

        fn some<'de, D: Deserializer<'de>>(from: D) -> Result<Option<History>, D::Error> {
            History::deserialize(from).map(Some)
        }

        let Named {
            epoch,
            members,
            mut limits,
            learners,
            since,
            since_hash,
            places,
            version,
            history,
        } = Named::deserialize(MapAccessDeserializer::new(map))?;
        let epoch = EpochNumber(epoch.0 & !HAS_HISTORY);
        limits.extras.set_history(history);
        checked(Membership { epoch, members, limits, learners, since, since_hash, places, version })
    }
}

/// Finds the real version of a membership that logs results. Refuses that, and a history, in the first epoch:
/// the encoding of that epoch has no room for them, so they would be lost when the membership is stored.
fn checked<E: serde::de::Error>(mut membership: Membership) -> Result<Membership, E> {
    let has_results = membership.version == VERSION_WITH_RESULTS;
    if let Some((_, place)) =
        membership.places.pop_if(|(id, _)| has_results && *id == VERSION_PLACE)
    {
        let is_exact =
            |version: &u32| version.to_string() == place.clients && place.replicas.is_empty();
        let version = place.clients.parse().ok().filter(is_exact);
        membership.version =
            version.ok_or_else(|| E::custom("the version of the membership is no number"))?;
        membership.limits.extras.logs_results = true;
    }

    if membership.epoch == EpochNumber(0)
        && (membership.history().is_some() || membership.logs_results())
    {
        return Err(E::custom(
            "a membership of the first epoch can neither have a history nor log results",
        ));
    }
    Ok(membership)
}

/// The durable metadata that a replica keeps in addition to its log: its identity, its membership, and the
/// views that it has promised.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Record {
    /// The cluster that the storage belongs to.
    pub cluster: ClusterId,
    /// The group that the storage belongs to.
    pub group: GroupId,
    /// The replica that the storage belongs to.
    pub replica: ReplicaId,
    /// The random id of the storage, drawn when it was first used.
    pub incarnation: Incarnation,
    /// The membership that this replica is bound to. Once set, it never changes within an epoch.
    pub membership: Option<Membership>,
    /// In epoch 0, whether all members are known to be bound to the membership. The replica does not vote
    /// before that. In a later epoch, `false` means that the replica was permanently removed (rule R7).
    pub formed: bool,
    /// The highest view that this replica has entered. It has promised not to take part in earlier ones.
    pub view: ViewNumber,
    /// The latest view whose log was installed.
    pub log_view: ViewNumber,
    /// The op-number at which `log_view` started.
    pub start_op: OpNumber,
}

impl Record {
    /// Returns whether the group has permanently removed this replica (rule R7). The group then relies on
    /// nothing else in the record.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        !self.formed
            && self.membership.as_ref().is_some_and(|membership| membership.epoch > EpochNumber(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode_value, encode_value};
    use alloc::vec;

    fn membership(epoch: u64) -> Membership {
        let member = |id| Member { id: ReplicaId(id), incarnation: Incarnation(7) };
        let epoch = EpochNumber(epoch);
        Membership { epoch, members: vec![member(0), member(1)], ..Membership::default() }
    }

    /// A group that never changed its members must keep the files and messages of earlier releases.
    #[test]
    fn epoch_0_has_three_fields() {
        let now = membership(0);
        let before = encode_value(&(now.epoch, &now.members, now.limits));
        assert_eq!(encode_value(&now), before);
        assert_eq!(decode_value::<Membership>(&before), Ok(now));
    }

    #[test]
    fn a_history_is_encoded_behind_the_other_fields() {
        let plain = membership(1);
        let mut restored = membership(1);
        restored.limits.extras.set_history(Some(History::new(7)));
        let decoded =
            decode_value::<Membership>(&encode_value(&restored)).expect("it was just encoded");
        assert_eq!((decoded.epoch, decoded.history()), (EpochNumber(1), restored.history()));
        assert_eq!(encode_value(&restored).len(), encode_value(&plain).len() + 28);
    }

    #[test]
    fn a_membership_of_a_later_epoch_round_trips_with_all_fields() {
        let learners = vec![Member { id: ReplicaId(9), incarnation: Incarnation(8) }];
        let places = vec![(ReplicaId(9), Place::from("10.0.0.4:7400"))];
        let since = OpNumber(5);
        let since_hash = Hash(6);
        let now = Membership { learners, since, since_hash, places, version: 3, ..membership(1) };
        assert_eq!(decode_value::<Membership>(&encode_value(&now)), Ok(now));
    }

    #[test]
    fn earlier_releases_read_a_version_that_they_lack_if_results_are_logged() {
        let mut now = Membership { version: 3, ..membership(1) };
        now.limits.extras.logs_results = true;
        let decoded = decode_value::<Membership>(&encode_value(&now)).expect("it was just encoded");
        assert!(decoded.logs_results() && decoded == now);
        let places =
            vec![(ReplicaId(u32::MAX), Place { replicas: String::new(), clients: "3".into() })];
        let as_they_read_it = Membership { version: u32::MAX, places, ..membership(1) };
        assert_eq!(encode_value(&now), encode_value(&as_they_read_it));

        let highest = Membership { version: u32::MAX, ..membership(1) };
        let decoded =
            decode_value::<Membership>(&encode_value(&highest)).expect("it was just encoded");
        assert!(!decoded.logs_results() && decoded == highest);
    }

    fn founded(incarnations: &[u64]) -> Membership {
        let member = |number: &u64| Member {
            id: ReplicaId(*number as u32),
            incarnation: Incarnation(*number),
        };
        Membership { members: incarnations.iter().map(member).collect(), ..Membership::default() }
    }

    fn with_history(history: History) -> Membership {
        let mut membership = founded(&[99]);
        membership.limits.extras.set_history(Some(history));
        membership
    }

    #[test]
    fn a_forced_history_replaces_its_ancestors_and_nothing_else() {
        let group = founded(&[11, 12, 13]);
        let first = group.forced_history(100, Incarnation(12));
        let rival = group.forced_history(200, Incarnation(13));
        let second = with_history(first).forced_history(300, Incarnation(99));
        assert!(founded(&[13, 14, 15]).is_replaced_by(first), "one common member proves it");
        assert!(!founded(&[21, 22, 23]).is_replaced_by(first));
        assert!(
            !with_history(rival).is_replaced_by(first)
                && !with_history(first).is_replaced_by(rival)
        );
        assert!(
            with_history(first).is_replaced_by(second)
                && group.is_replaced_by(second)
                && !with_history(rival).is_replaced_by(second)
        );
        assert!(!with_history(second).is_replaced_by(first));
    }

    #[test]
    fn a_restored_history_replaces_nothing() {
        let restored = History::new(1 << 40 | 7);
        assert!(!restored.has_predecessor() && !founded(&[0, 7]).is_replaced_by(restored));
        assert_eq!(alloc::format!("{restored}"), "0000010000000007");
    }
}
