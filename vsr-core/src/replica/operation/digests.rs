//! Detects a nondeterministic state machine by comparing digests between replicas (rule P14).
//!
//! The digest rolls over all op-numbers and replies, so a difference never disappears. It is therefore enough
//! to send the latest few digests with a few heartbeats. Snapshots contain the rolling digest.
//!
//! With the named encoding, an upgrade may change the reply type. The host then digests each interval
//! separately and tags the result with its reply type. With different tags, only the states are compared.
//!
//! A replica that has restarted computes its digests long after the others have stopped sending theirs. So a
//! replica sends its digests again when a peer comes up, and answers digests that differ from its own.

use crate::{
    event::{Event, Ignored},
    id::{OpNumber, Time},
    message::{Body, Digest},
    mutation::{Mutation, RuleSwitch},
    replica::{Mode, Replica},
    stop::StopReason,
};
use alloc::{collections::VecDeque, vec, vec::Vec};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The number of digests that are kept, sent and compared.
const KEPT_MAX: usize = 32;

/// How many times the newest digest is sent, because messages can be lost.
const TELLINGS: u8 = 3;

/// Set in the op of a digest that has a [`ReplyDigest`], so that earlier releases never compare it with their
/// rolling digest.
const OF_INTERVAL: u64 = 1 << 63;

/// A host's own digest of the replies since the previous [`TakeDigest`](crate::Effect::TakeDigest).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplyDigest(u64);

impl ReplyDigest {
    /// Creates a digest that is only compared with those of the same `schema`, which identifies the encoding
    /// of the replies.
    #[must_use]
    pub fn new(schema: u32, digest: u32) -> Self {
        Self(u64::from(schema) << 32 | u64::from(digest))
    }
}

/// Returns the operation that a digest was taken at.
fn taken_at(digest: &Digest) -> OpNumber {
    OpNumber(digest.op.0 & !OF_INTERVAL)
}

#[derive(Clone, Debug)]
pub(crate) struct Digests {
    /// The digest of all replies so far.
    rolling: u64,
    /// The op-numbers at which the host still has to supply a digest.
    due: VecDeque<OpNumber>,
    /// The newest local digests, in order.
    own: VecDeque<Digest>,
    /// The latest digests received from each replica, in order.
    peers: Vec<Peer>,
    sends_left: u8,
}

#[derive(Clone, Debug, Default)]
struct Peer {
    /// The digests in this peer's latest message.
    told: Vec<Digest>,
    /// The highest op-number at which this peer was seen to agree.
    agreed: OpNumber,
    /// Whether the current difference was already reported.
    alarmed: bool,
    /// When this peer's differing digests may be answered again. The peer answers too, so without a
    /// pause the exchange would never end.
    answer_at: Time,
}

/// Returns whether two digests of one operation are equal, or `None` if they cannot be compared.
fn are_equal(one: &Digest, other: &Digest) -> Option<bool> {
    if one.op.0 & OF_INTERVAL == 0 || one.replies >> 32 == other.replies >> 32 {
        return Some(one == other);
    }
    one.state.zip(other.state).map(|(one, other)| one == other)
}

fn rolled(rolling: u64, op: u64, reply: &[u8]) -> u64 {
    xxh3_64_with_seed(reply, rolling.rotate_left(1) ^ op)
}

impl Digests {
    pub(crate) fn new(replicas: usize, rolling: u64) -> Self {
        Self {
            rolling,
            due: VecDeque::new(),
            own: VecDeque::new(),
            peers: vec![Peer::default(); replicas],
            sends_left: 0,
        }
    }

    /// Carries over the digests that the host still has to supply when the membership changes.
    pub(crate) fn owing(self, before: &Self) -> Self {
        Self { due: before.due.clone(), ..self }
    }

    /// Returns the digest of all replies so far. Snapshots include it, or a replica that installs one would
    /// differ from then on.
    pub(crate) fn rolling(&self) -> u64 {
        self.rolling
    }

    /// Continues from the digest in a snapshot.
    pub(crate) fn resume(&mut self, rolling: u64) {
        self.rolling = rolling;
        self.own.clear();
    }

    pub(crate) fn roll(&mut self, op: OpNumber, reply: &[u8]) {
        self.rolling = rolled(self.rolling, op.0, reply);
    }

    /// Calls `roll` for consecutive operations, starting at `first`.
    pub(crate) fn roll_all<'a>(
        &mut self,
        first: OpNumber,
        replies: impl Iterator<Item = &'a [u8]>,
    ) {
        self.rolling = replies
            .zip(first.0..)
            .fold(self.rolling, |rolling, (reply, op)| rolled(rolling, op, reply));
    }

    pub(crate) fn expect(&mut self, op: OpNumber) {
        self.due.push_back(op);
    }

    /// Whether the newest digest still has to be sent.
    pub(crate) fn are_unsent(&self) -> bool {
        self.sends_left > 0
    }

    pub(crate) fn send_again(&mut self) {
        self.sends_left = if self.own.is_empty() { 0 } else { TELLINGS };
    }

    pub(crate) fn are_owed(&self) -> bool {
        !self.due.is_empty()
    }

    fn keep(&mut self, op: OpNumber, digest: Option<Digest>) {
        assert_eq!(
            self.due.pop_front(),
            Some(op),
            "digests are handed in once, in the order of the effects"
        );

        let Some(digest) = digest else { return };
        if self.own.len() == KEPT_MAX {
            self.own.pop_front();
        }
        self.own.push_back(digest);
        self.sends_left = TELLINGS;
    }

    /// Returns the size of the largest set of voters that agree on a digest other than `own`, and all
    /// replicas that differ from `own`.
    fn others_at(&self, own: &Digest, voters: usize) -> (usize, Vec<usize>) {
        let differing =
            self.peers.iter().enumerate().filter(|(_, peer)| peer.agrees(own) == Some(false));
        let (differ, their_digests): (Vec<_>, Vec<_>) =
            differing.map(|(index, peer)| (index, peer.at(own))).unzip();

        let together = |digest: &Digest| {
            differ
                .iter()
                .filter(|index| {
                    **index < voters && self.peers[**index].agrees(digest) == Some(true)
                })
                .count()
        };
        (their_digests.into_iter().flatten().map(together).max().unwrap_or(0), differ)
    }
}

impl Peer {
    /// Returns this peer's digest of the same operation as `own`.
    fn at(&self, own: &Digest) -> Option<&Digest> {
        let index = self.told.binary_search_by_key(&own.op, |digest| digest.op).ok()?;
        Some(&self.told[index])
    }

    fn agrees(&self, own: &Digest) -> Option<bool> {
        are_equal(own, self.at(own)?)
    }
}

impl Replica {
    /// Supplies the state machine's digest, if it has one. The host must call this after
    /// [`TakeDigest`](crate::Effect::TakeDigest) and before the next input.
    ///
    /// # Panics
    /// Panics if `op` is not the next op-number that needs a digest.
    pub fn digested(&mut self, op: OpNumber, state: Option<u128>) {
        self.digests.keep(op, Some(Digest { op, replies: self.digests.rolling, state }));
    }

    /// Replaces [`digested`](Self::digested) for a host whose replicas may encode equal replies differently.
    /// `replies` is `None` if the host has not applied the whole interval, because it restored a snapshot. A
    /// host calls only one of the two methods.
    ///
    /// # Panics
    /// Panics if `op` is not the next op-number that needs a digest.
    pub fn digested_with_replies(
        &mut self,
        op: OpNumber,
        state: Option<u128>,
        replies: Option<ReplyDigest>,
    ) {
        let digest =
            |ReplyDigest(replies)| Digest { op: OpNumber(op.0 | OF_INTERVAL), replies, state };
        self.digests.keep(op, replies.map(digest));
    }

    /// Returns the digest of all replies so far. A host can store it, to check that the replay after its next
    /// start arrives at the same value. See [`stop_applying_at`](Self::stop_applying_at).
    #[must_use]
    pub fn reply_digest(&self) -> u64 {
        self.digests.rolling
    }

    fn may_send_digests(&self) -> bool {
        self.durability.view() >= self.view
            && self.is_member()
            && !self.mutated(Mutation::KeepDigestsSecret)
    }

    fn digests_message(&self) -> Body {
        Body::Digests(self.digests.own.iter().copied().collect())
    }

    /// Broadcasts the latest digests, unless they have been sent often enough.
    pub(crate) fn send_digests(&mut self) {
        if self.digests.sends_left > 0 && self.may_send_digests() {
            self.digests.sends_left -= 1;
            let body = self.digests_message();
            self.broadcast(|| body.clone());
            self.compare_digests();
        }
    }

    pub(crate) fn on_digests(&mut self, from: usize, told: Vec<Digest>) -> Result<(), Ignored> {
        if told.len() > KEPT_MAX || !told.windows(2).all(|pair| pair[0].op < pair[1].op) {
            return Err(Ignored::Malformed);
        }

        let answers =
            self.may_send_digests() && !self.switched_off(RuleSwitch::TellDigestsOnlyAtFirst);
        let now = self.now.monotonic;
        let Digests { own, peers, sends_left, .. } = &mut self.digests;
        let peer = &mut peers[from];
        peer.told = told;

        // The peer may have computed its digests after this replica stopped sending, as after a
        // restart. Without an answer it would never learn that it differs.
        let differs = own.iter().any(|digest| peer.agrees(digest) == Some(false));
        if differs && answers && *sends_left == 0 && now >= peer.answer_at {
            peer.answer_at = now.after(self.config.heartbeat_timeout * 2);
            self.send(from, self.digests_message());
        }
        self.compare_digests();
        Ok(())
    }

    /// Stops this replica if a quorum contradicts it. Other differences are only reported, because either
    /// side may be wrong.
    fn compare_digests(&mut self) {
        if matches!(self.mode, Mode::Stopped) {
            return;
        }
        let needed = if self.mutated(Mutation::StopForOneDigest) { 1 } else { self.quorum() };

        // The last agreement with each peer is the start of the range in which a divergence is
        // reported.
        let Digests { own, peers, .. } = &mut self.digests;
        for peer in peers.iter_mut() {
            let newest = own.iter().rev().find(|digest| peer.agrees(digest).is_some());
            let agreed = own.iter().rev().find(|digest| peer.agrees(digest) == Some(true));
            if let Some(digest) = agreed {
                peer.agreed = peer.agreed.max(taken_at(digest));
                peer.alarmed &= agreed != newest;
            }
        }

        // One differing peer does not show which side is wrong. A quorum that agrees on another
        // digest does.
        let mut first_difference = vec![None; peers.len()];
        let mut outvoted = None;
        let Digests { own, peers, .. } = &self.digests;
        let in_doubt =
            |digest: &&Digest| peers.iter().any(|peer| peer.agrees(digest) == Some(false));
        for digest in own.iter().filter(in_doubt) {
            let (together, differ) = self.digests.others_at(digest, self.roles.voters);
            for peer in differ {
                first_difference[peer].get_or_insert(taken_at(digest));
            }
            if together >= needed && outvoted.is_none() {
                outvoted = Some(taken_at(digest));
            }
        }

        if let Some(until) = outvoted {
            let after =
                self.digests.peers.iter().map(|peer| peer.agreed).filter(|agreed| *agreed < until);
            let after = after.max().unwrap_or_default();
            return self.stop(StopReason::NotDeterministic { after, until });
        }

        for (index, until) in first_difference.into_iter().enumerate() {
            let Some(until) = until else { continue };
            let peer = &mut self.digests.peers[index];
            let after = peer.agreed.min(OpNumber(until.0 - 1));
            if !core::mem::replace(&mut peer.alarmed, true) {
                self.observe(Event::DigestsDiffer { from: self.id_of(index), after, until });
            }
        }
    }
}
