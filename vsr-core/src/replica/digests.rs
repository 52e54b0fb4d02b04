//! Whether the user's code is deterministic: replicas compare digests of what it answered (P14).
//!
//! The digest rolls over (op, reply), so one that differs stays different: that the last few are told, now and then, is enough.

use super::{Mode, Replica};
use crate::{
    event::{Event, Ignored},
    id::OpNumber,
    message::{Body, Digest},
    mutation::Mutation,
    stop::StopReason,
};
use alloc::{collections::VecDeque, vec, vec::Vec};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Digests that are remembered, told and compared.
const KEPT_MAX: usize = 32;

/// How often the newest digest is told: messages get lost.
const TELLINGS: u8 = 3;

/// Set in the op of a digest that has a [`ReplyDigest`], so that earlier releases never compare it with their rolling digest.
const OF_INTERVAL: u64 = 1 << 63;

/// A host's own digest of the replies since the previous [`TakeDigest`](crate::Effect::TakeDigest).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplyDigest(u64);

impl ReplyDigest {
    /// Creates a digest that is only compared with those of the same `schema`, which identifies the encoding of the replies.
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
    /// Over the replies of all operations so far.
    rolling: u64,
    /// The host owes the state's digest at these ops.
    due: VecDeque<OpNumber>,
    /// The newest, in order of their ops.
    own: VecDeque<Digest>,
    /// What each replica told last, in order of the ops.
    peers: Vec<Peer>,
    sends_left: u8,
}

#[derive(Clone, Debug, Default)]
struct Peer {
    told: Vec<Digest>,
    /// The highest op at which it was seen to agree.
    agreed: OpNumber,
    /// Nobody wants to hear of the same difference twice.
    alarmed: bool,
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

    /// What the host owes to the one before, which was of other members.
    pub(crate) fn owing(self, before: &Self) -> Self {
        Self { due: before.due.clone(), ..self }
    }

    /// The digest over all replies so far: part of every snapshot, or who installs one would differ from then on.
    pub(crate) fn rolling(&self) -> u64 {
        self.rolling
    }

    /// Goes on from a snapshot.
    pub(crate) fn resume(&mut self, rolling: u64) {
        self.rolling = rolling;
        self.own.clear();
    }

    pub(crate) fn roll(&mut self, op: OpNumber, reply: &[u8]) {
        self.rolling = rolled(self.rolling, op.0, reply);
    }

    /// The same from op `first` on.
    pub(crate) fn roll_all<'a>(&mut self, first: OpNumber, replies: impl Iterator<Item = &'a [u8]>) {
        self.rolling = replies.zip(first.0..).fold(self.rolling, |it, (reply, op)| rolled(it, op, reply));
    }

    pub(crate) fn expect(&mut self, op: OpNumber) {
        self.due.push_back(op);
    }

    /// Whether somebody may not have heard of the newest.
    pub(crate) fn are_unsent(&self) -> bool {
        self.sends_left > 0
    }

    pub(crate) fn are_owed(&self) -> bool {
        !self.due.is_empty()
    }

    fn keep(&mut self, op: OpNumber, digest: Option<Digest>) {
        assert_eq!(self.due.pop_front(), Some(op), "digests are handed in once, in the order of the effects");
        let Some(digest) = digest else { return };
        if self.own.len() == KEPT_MAX {
            self.own.pop_front();
        }
        self.own.push_back(digest);
        self.sends_left = TELLINGS;
    }

    /// Who agrees with whom at an op of this replica: how many say something else together, at most, and who differs.
    fn others_at(&self, own: &Digest, voters: usize) -> (usize, Vec<usize>) {
        let said: Vec<_> = self.peers.iter().map(|peer| peer.at(own)).collect();
        let differ = |found: &Option<&Digest>| found.is_some_and(|found| found != own);
        let together =
            |found: &Option<&Digest>| said.iter().take(voters).filter(|other| *other == found).count();
        let most = said.iter().filter(|found| differ(found)).map(together).max().unwrap_or(0);
        (most, (0..said.len()).filter(|index| differ(&said[*index])).collect())
    }
}

impl Peer {
    /// Returns this peer's digest that can be compared with `own`.
    fn at(&self, own: &Digest) -> Option<&Digest> {
        let index = self.told.binary_search_by_key(&own.op, |digest| digest.op).ok()?;
        let has_same_schema =
            |told: &&Digest| own.op.0 & OF_INTERVAL == 0 || told.replies >> 32 == own.replies >> 32;
        Some(&self.told[index]).filter(has_same_schema)
    }
}

impl Replica {
    /// Hands in the state machine's own digest, if it has one, after [`TakeDigest`](crate::Effect::TakeDigest) and before the next
    /// input.
    ///
    /// # Panics
    /// When `op` is not the one whose digest is due.
    pub fn digested(&mut self, op: OpNumber, state: Option<u128>) {
        self.digests.keep(op, Some(Digest { op, replies: self.digests.rolling, state }));
    }

    /// Replaces [`digested`](Self::digested) for a host whose replicas may encode equal replies differently. `replies` is `None` if the
    /// host has not applied the whole interval, because it restored a snapshot. A host calls only one of the two methods.
    ///
    /// # Panics
    /// When `op` is not the one whose digest is due.
    pub fn digested_with_replies(&mut self, op: OpNumber, state: Option<u128>, replies: Option<ReplyDigest>) {
        let digest = |ReplyDigest(replies)| Digest { op: OpNumber(op.0 | OF_INTERVAL), replies, state };
        self.digests.keep(op, replies.map(digest));
    }

    /// Tells the others, while there is something they may not have heard.
    pub(super) fn send_digests(&mut self) {
        let may_speak = self.durability.view() >= self.view
            && self.is_member()
            && !self.mutated(Mutation::KeepDigestsSecret);
        if self.digests.sends_left > 0 && may_speak {
            self.digests.sends_left -= 1;
            let body = Body::Digests(self.digests.own.iter().copied().collect());
            self.broadcast(|| body.clone());
            self.compare_digests();
        }
    }

    pub(super) fn on_digests(&mut self, from: usize, told: Vec<Digest>) -> Result<(), Ignored> {
        if told.len() > KEPT_MAX || !told.windows(2).all(|pair| pair[0].op < pair[1].op) {
            return Err(Ignored::Malformed);
        }
        self.digests.peers[from].told = told;
        self.compare_digests();
        Ok(())
    }

    /// Where a quorum says something else this replica is the one whose state cannot be trusted; where it does not, nobody knows.
    fn compare_digests(&mut self) {
        if matches!(self.mode, Mode::Stopped) {
            return;
        }
        let needed = if self.mutated(Mutation::StopForOneDigest) { 1 } else { self.quorum() };
        let Digests { own, peers, .. } = &mut self.digests;
        for peer in peers.iter_mut() {
            let newest = own.iter().rev().find(|digest| peer.at(digest).is_some());
            let agreed = own.iter().rev().find(|digest| peer.at(digest) == Some(*digest));
            if let Some(digest) = agreed {
                peer.agreed = peer.agreed.max(taken_at(digest));
                peer.alarmed &= agreed != newest;
            }
        }
        let mut first = vec![None; peers.len()];
        let mut outvoted = None;
        let Digests { own, peers, .. } = &self.digests;
        let in_doubt =
            |digest: &&Digest| peers.iter().any(|peer| peer.at(digest).is_some_and(|said| said != *digest));
        for digest in own.iter().filter(in_doubt) {
            let (together, differ) = self.digests.others_at(digest, self.roles.voters);
            for peer in differ {
                first[peer].get_or_insert(taken_at(digest));
            }
            if together >= needed && outvoted.is_none() {
                outvoted = Some(taken_at(digest));
            }
        }
        if let Some(until) = outvoted {
            let after = self.digests.peers.iter().map(|peer| peer.agreed).filter(|agreed| *agreed < until);
            let after = after.max().unwrap_or_default();
            return self.stop(StopReason::NotDeterministic { after, until });
        }
        for (index, until) in first.into_iter().enumerate() {
            let (Some(until), peer) = (until, &mut self.digests.peers[index]) else { continue };
            let after = peer.agreed.min(OpNumber(until.0 - 1));
            if !core::mem::replace(&mut peer.alarmed, true) {
                self.observe(Event::DigestsDiffer { from: self.id_of(index), after, until });
            }
        }
    }
}
