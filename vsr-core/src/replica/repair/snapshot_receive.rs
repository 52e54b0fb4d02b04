//! Receives a snapshot in chunks, which the code calls pieces (rule D6). The protocol part is collected in
//! memory. The state may be larger than memory, so each chunk of it goes to the host, and the next is
//! taken once the host has stored it.
//!
//! A request states how much of which snapshot the replica has, so any replica with the same snapshot can
//! continue the transfer. A different snapshot is accepted only after no chunk has arrived for a while.
//! Snapshots are committed, so their chunks stay valid across views. The announced size is checked against
//! `snapshot_bytes_max`, and memory grows only with the data that arrives.
//!
//! Nothing changes until the snapshot is complete and its digest and membership match. The state, the
//! sessions, the log and the commit-number are then replaced together. After a failed check, a storage error
//! or a crash, the snapshot is fetched again from the start.

use super::transfer::Purpose;
use crate::{
    effect::Effect,
    event::{Event, Ignored},
    id::{OpNumber, ReplicaId, StageId, Time, ViewNumber},
    input::Staged,
    mutation::{Mutation, RuleSwitch},
    replica::Replica,
    snapshot::{Arrived, Held, Piece, Snapshot, SnapshotHeader, StagePart},
    state::{BlobError, State},
    suffix::Suffix,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use bytes::Bytes;
use core::hash::{Hash, Hasher};

/// How often a replica that has the log is asked again before another replica's snapshot is
/// accepted.
const OFFERS_DECLINED: u8 = 3;

/// A partly received snapshot.
#[derive(Clone, Debug)]
pub(crate) struct Incoming {
    header: SnapshotHeader,
    /// The protocol part. It grows with the received data, not with the announced size.
    protocol: Vec<u8>,
    state: Staging,
    /// The sender of the last chunk.
    from: ReplicaId,
    /// When the last chunk arrived.
    since: Time,
    /// When that sender's last segment arrived, which may or may not belong to the next chunk.
    segment_at: Time,
}

/// The host's progress in storing the state.
#[derive(Clone, Debug)]
enum Staging {
    /// It has stored this many bytes, and waits for more.
    Through(u64),
    /// It has stored `through` bytes, and is storing those up to `end`.
    UnderWay { id: StageId, through: u64, end: u64 },
    /// It has stored the whole state, which waits here until a transfer uses it.
    Whole(State),
}

impl Staging {
    fn through(&self) -> u64 {
        match self {
            Self::Through(through) | Self::UnderWay { through, .. } => *through,
            Self::Whole(state) => state.len(),
        }
    }
}

impl Incoming {
    pub(crate) fn header(&self) -> &SnapshotHeader {
        &self.header
    }

    /// Whether the host is storing a chunk.
    fn is_under_way(&self) -> bool {
        matches!(self.state, Staging::UnderWay { .. })
    }

    pub(crate) fn held(&self) -> u64 {
        self.protocol.len() as u64 + self.state.through()
    }
}

/// Ignores the timestamps and the stage id, which the exhaustive search does not compare.
impl Hash for Incoming {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let Self { header, protocol, state, from, since: _, segment_at: _ } = self;
        (header, protocol, state.through(), self.is_under_way(), from).hash(hasher);
    }
}

impl Replica {
    /// Returns the received part of a snapshot above `op`, to include in the next request.
    pub(crate) fn held_above(&self, op: OpNumber) -> Option<Held> {
        let incoming = self.incoming.as_ref().filter(|incoming| incoming.header.op > op)?;
        Some(Held {
            op: incoming.header.op,
            digest: incoming.header.digest,
            offset: incoming.held(),
        })
    }

    /// Handles a chunk. Its snapshot must reach beyond the entries that this replica already has, or repair its state.
    pub(crate) fn on_piece(&mut self, from: ReplicaId, piece: &Piece) -> Result<(), Ignored> {
        let Some((view, reached)) = self.fetched_so_far() else { return Err(Ignored::StaleNonce) };
        let oldest = self.oldest_useful_snapshot(reached);
        if piece.header.op < oldest {
            return Err(Ignored::NothingNew);
        }

        self.forget_incoming(|incoming| incoming.header.op < oldest);
        self.check_piece(piece)?;
        self.prefer_log_source(from)?;
        self.make_room_for(from, piece)?;
        self.take_piece(from, piece)?;

        self.note_progress(view);
        // If the host is storing this chunk, `on_staged` asks for the next one afterwards.
        if !self.incoming.as_ref().is_some_and(Incoming::is_under_way) {
            self.fetch();
        }
        Ok(())
    }

    /// Returns the op-number of the oldest snapshot that helps a replica which has the entries up to `reached`. One that
    /// is older than a lost state would move the storage backwards.
    pub(super) fn oldest_useful_snapshot(&self, reached: OpNumber) -> OpNumber {
        self.lost_state.unwrap_or(reached.next())
    }

    /// Takes a chunk of the snapshot that is arriving, although the transfer that asked for it has ended.
    pub(crate) fn continue_snapshot(
        &mut self,
        from: ReplicaId,
        piece: &Piece,
    ) -> Result<(), Ignored> {
        if self.incoming.as_ref().is_none_or(|incoming| incoming.header != piece.header) {
            return Err(Ignored::StaleNonce);
        }
        self.check_piece(piece)?;
        self.take_piece(from, piece)
    }

    /// Keeps a partial snapshot from being replaced while its next chunk is arriving.
    pub(crate) fn note_arriving_chunk(&mut self, from: ReplicaId) {
        if let Some(incoming) = self.incoming.as_mut().filter(|incoming| incoming.from == from) {
            incoming.segment_at = self.now.monotonic;
        }
    }

    /// Records the sender of entries or of a whole snapshot, which keeps the entries that follow.
    pub(crate) fn note_log_source(&mut self, from: ReplicaId) {
        self.log_source = Some((from, OFFERS_DECLINED));

        // A request to any other replica would start a second feed of the same data.
        let is_feeding = self.feeder() == Some(from);
        if let Some(transfer) = self.transfer.as_mut().filter(|_| is_feeding) {
            transfer.source = from;
        }
    }

    /// Declines a new snapshot while another replica may still have the entries. A retry asks any replica, and
    /// would otherwise start the whole transfer again (rule E2).
    fn prefer_log_source(&mut self, from: ReplicaId) -> Result<(), Ignored> {
        let may_decline =
            self.incoming.is_none() && !self.switched_off(RuleSwitch::TakeAnySnapshot);
        let preferred =
            self.log_source.take().filter(|(source, left)| *source != from && *left > 0);
        let Some((source, left)) = preferred.filter(|_| may_decline) else { return Ok(()) };
        let Some(transfer) = &mut self.transfer else { return Ok(()) };

        self.log_source = Some((source, left - 1));
        transfer.source = source;
        self.fetch();
        Err(Ignored::OtherSnapshot)
    }

    /// Returns the view being fetched and how far its log has arrived. Entries that exceed the log's capacity
    /// do not count.
    fn fetched_so_far(&self) -> Option<(ViewNumber, OpNumber)> {
        let transfer = self.transfer.as_ref()?;
        let reached = if self.purpose() == Some(Purpose::FillGap) {
            self.log.op()
        } else if self.has_room_to_stage() {
            transfer.reached()
        } else {
            self.commit
        };
        Some((transfer.view, reached))
    }

    /// Checks a chunk's bounds before anything is allocated.
    fn check_piece(&self, piece: &Piece) -> Result<(), Ignored> {
        let Piece { header, offset, bytes } = piece;
        let announced =
            header.protocol_bytes.checked_add(header.state_bytes).ok_or(Ignored::Malformed)?;
        let end = offset.checked_add(bytes.len()).ok_or(Ignored::Malformed)?;
        let crosses_parts = *offset < header.protocol_bytes && end > header.protocol_bytes;

        if !bytes.is_complete() || bytes.is_empty() || end > announced || crosses_parts {
            Err(Ignored::Malformed)
        } else if announced > self.config.limits.snapshot_bytes_max {
            Err(Ignored::TooLarge)
        } else {
            Ok(())
        }
    }

    /// Only one snapshot is received at a time. A partial one is dropped only after a timeout, because a
    /// replica that has it may still respond. It is never dropped while the host is storing a chunk.
    fn make_room_for(&mut self, from: ReplicaId, piece: &Piece) -> Result<(), Ignored> {
        let now = self.now.monotonic;
        let mixed = self.mutated(Mutation::MixSnapshots);
        let is_other = |incoming: &&Incoming| {
            incoming.header != piece.header && !(mixed && piece.offset == incoming.held())
        };

        if let Some(incoming) = self.incoming.as_ref().filter(is_other) {
            // If this piece is from the same sender, its latest segments were not those of the next chunk.
            let since = if from == incoming.from {
                incoming.since
            } else {
                incoming.since.max(incoming.segment_at)
            };
            if incoming.is_under_way() || now < since.after(self.patience(incoming.held())) {
                return Err(Ignored::OtherSnapshot);
            }
            self.forget_incoming(|_| true);
        }
        Ok(())
    }

    fn take_piece(&mut self, from: ReplicaId, piece: &Piece) -> Result<(), Ignored> {
        let now = self.now.monotonic;
        // A snapshot can only begin with its first chunk.
        if self.incoming.is_none() && piece.offset > 0 {
            return Err(Ignored::NothingNew);
        }

        let two_at_once = self.mutated(Mutation::StageTwoAtOnce);
        let incoming = self.incoming.get_or_insert_with(|| Incoming {
            header: piece.header,
            protocol: Vec::new(),
            state: Staging::Through(0),
            from,
            since: now,
            segment_at: now,
        });

        // Chunks are taken in order and one at a time, so a slow disk cannot fill the memory with
        // them.
        let busy = !matches!(incoming.state, Staging::Through(_)) && !two_at_once;
        if piece.offset != incoming.held() || busy {
            return Err(Ignored::NothingNew);
        }

        incoming.from = from;
        incoming.since = now;
        if piece.offset < incoming.header.protocol_bytes {
            incoming
                .protocol
                .extend_from_slice(&piece.bytes.read().map_err(|_| Ignored::Malformed)?);
            self.note_arrived();
        } else {
            self.stage_part(piece);
        }
        Ok(())
    }

    /// Passes a chunk of the state to the host. The next chunk waits until the host has stored it.
    fn stage_part(&mut self, piece: &Piece) {
        let Some(incoming) = &mut self.incoming else { return };
        self.staged.0 += 1;
        let id = self.staged;
        let through = incoming.state.through();
        incoming.state = Staging::UnderWay { id, through, end: through + piece.bytes.len() };

        let header = piece.header;
        let bytes = piece.bytes.clone();
        self.out.push(Effect::Stage(Box::new(StagePart { id, header, offset: through, bytes })));
    }

    /// Handles the result of storing a chunk.
    pub(crate) fn on_staged(&mut self, id: StageId, result: Result<Staged, BlobError>) {
        let any_id = self.mutated(Mutation::StagedOfAnyName);
        let keeps_failed = self.mutated(Mutation::KeepFailedStage);
        let now = self.now.monotonic;

        let Some(incoming) = &mut self.incoming else { return };
        let Staging::UnderWay { id: asked, end, .. } = incoming.state else { return };
        // The result may be for a chunk of a snapshot that has since been dropped.
        if asked != id && !any_id {
            return;
        }

        match result {
            Ok(Staged::Part) => incoming.state = Staging::Through(end),
            Ok(Staged::Whole(state)) => incoming.state = Staging::Whole(state),
            Err(reason) => {
                let op = incoming.header.op;
                incoming.state = Staging::Through(if keeps_failed { end } else { 0 });
                self.incoming.take_if(|_| !keeps_failed);
                // Retry at the next interval, not immediately, because a full disk stays full for a while.
                return self.observe(Event::StagingFailed { op, reason });
            }
        }

        incoming.since = now;
        self.note_arrived();
        if let Some((view, _)) = self.fetched_so_far() {
            self.note_progress(view);
        }
        self.fetch();
    }

    fn note_arrived(&mut self) {
        let Some(incoming) = &mut self.incoming else { return };
        // An empty state has no chunk, so the host will never report it as whole.
        if incoming.held() == incoming.header.protocol_bytes && incoming.header.state_bytes == 0 {
            incoming.state = Staging::Whole(Bytes::new().into());
        }

        let from = incoming.from;
        let op = incoming.header.op;
        let held = incoming.held();
        let bytes = incoming.header.bytes();
        self.observe(Event::PieceReceived { from, op, held, bytes });
    }

    /// Uses a complete snapshot instead of requesting more. Returns `false` if there is none.
    pub(crate) fn use_whole_snapshot(&mut self) -> bool {
        let Some((_, reached)) = self.fetched_so_far() else { return false };
        let oldest = self.oldest_useful_snapshot(reached);
        self.forget_incoming(|incoming| incoming.header.op < oldest);

        let partial = self.mutated(Mutation::InstallPartialSnapshot);
        let is_whole = |incoming: &mut Incoming| match incoming.state {
            Staging::Whole(_) => true,
            _ => partial && incoming.held() >= incoming.header.protocol_bytes,
        };
        let Some(incoming) = self.incoming.take_if(is_whole) else { return false };

        let from = incoming.from;
        let op = incoming.header.op;
        let used = self.assemble_snapshot(incoming).and_then(|arrived| {
            self.note_log_source(from);
            self.use_arrived(arrived)
        });
        // Another replica is asked at the next interval.
        if let Err(reason) = used {
            self.observe(Event::PiecesDiscarded { from, op, reason });
        }
        true
    }

    /// Checks that the complete snapshot matches its header and belongs to this group.
    fn assemble_snapshot(&self, incoming: Incoming) -> Result<Arrived, Ignored> {
        let Incoming { header, protocol, state, .. } = incoming;
        let protocol = Bytes::from(protocol);
        #[cfg(feature = "inject")]
        if self.mutated(Mutation::SkipSnapshotDigest)
            || self.mutated(Mutation::InstallPartialSnapshot)
        {
            let state = if let Staging::Whole(state) = state { state } else { Bytes::new().into() };
            let snapshot = Snapshot::unchecked(header, protocol, state);
            let replicated = snapshot.replicated().ok_or(Ignored::Malformed)?;
            return Ok(Arrived { snapshot: Arc::new(snapshot), replicated });
        }

        let Staging::Whole(state) = state else { return Err(Ignored::Malformed) };
        let snapshot = Snapshot::assemble(header, protocol, state).ok_or(Ignored::Malformed)?;
        let replicated = snapshot.replicated().ok_or(Ignored::Malformed)?;
        if !self.may_install(&replicated.membership) {
            return Err(Ignored::OtherMembership);
        }
        Ok(Arrived { snapshot: Arc::new(snapshot), replicated })
    }

    fn use_arrived(&mut self, arrived: Arrived) -> Result<(), Ignored> {
        // Above the commit-number, only a backup's log is known to be that of the view which it fetches.
        let fills_gap = self.purpose() == Some(Purpose::FillGap);
        let kept_through = if fills_gap { self.log.op() } else { self.commit };

        if !self.has_state() && arrived.snapshot.op() <= kept_through {
            self.adopt_state(arrived)?;
        } else if fills_gap {
            self.replace_log(arrived);
        } else {
            self.stage_snapshot(arrived);
        }

        if fills_gap {
            let commit = self.transfer.as_ref().map_or(OpNumber(0), |transfer| transfer.commit);
            self.end_transfer_or(true, commit);
        } else {
            self.use_what_is_staged(true);
        }
        Ok(())
    }

    /// Whether the host is storing a chunk, which pauses the transfer.
    pub(crate) fn host_is_busy(&self) -> bool {
        self.incoming.as_ref().is_some_and(Incoming::is_under_way)
    }

    /// Discards everything fetched so far, so that another log can be fetched, even an older one.
    pub(crate) fn forget_what_was_fetched(&mut self) {
        self.forget_incoming(|_| true);
        self.arrived = None;
        self.fetched = Suffix::default();
        self.fetched_view = ViewNumber(0);
    }

    /// Discards incoming snapshots that the commit-number has made useless.
    pub(crate) fn forget_overtaken_snapshots(&mut self) {
        let commit = self.commit;
        let oldest = self.oldest_useful_snapshot(commit);
        self.forget_incoming(|incoming| incoming.header.op < oldest);
        self.arrived.take_if(|arrived| arrived.snapshot.op() <= commit);
    }

    /// Discards the incoming snapshot if it is `useless`, and lets the host free its chunks.
    fn forget_incoming(&mut self, useless: impl FnOnce(&Incoming) -> bool) {
        let gone = self.incoming.take_if(|incoming| useless(incoming));
        let is_kept = |incoming: &Incoming| match incoming.state {
            Staging::Through(through) => through > 0,
            Staging::UnderWay { .. } => true,
            Staging::Whole(_) => false,
        };
        if gone.as_ref().is_some_and(is_kept) {
            self.out.push(Effect::Unstage);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        config::{Config, ReplicatedLimits},
        id::{EpochNumber, Hash as LogHash, Incarnation, Now},
        input::Restored,
        log::Point,
        membership::{Member, Membership},
        session::Sessions,
        snapshot::Replicated,
    };

    fn membership(incarnation: u64) -> Membership {
        let limits = ReplicatedLimits::default();
        let member = |id| Member { id: ReplicaId(id), incarnation: Incarnation(incarnation) };
        let epoch = EpochNumber(0);
        Membership { epoch, members: (0..3).map(member).collect(), limits, ..Membership::default() }
    }

    /// Returns a replica of the group whose members have incarnation 1.
    fn replica() -> Replica {
        let mut config = Config::new(ReplicaId(0), (0..3).map(ReplicaId).collect());
        config.limits.snapshot_bytes_max = 1 << 30;
        let started = Replica::start(Now::default(), config, Restored::default(), &mut Vec::new());
        let mut replica = started.expect("the configuration is valid");
        replica.membership = Some(membership(1));
        replica
    }

    fn snapshot(incarnation: u64) -> Snapshot {
        let sessions = Sessions::new(ReplicatedLimits::default());
        let protocol =
            Replicated { membership: membership(incarnation), sessions, replies: 0 }.encode();
        let at = Point { op: OpNumber(7), hash: LogHash(8), timestamp: 9 };
        Snapshot::new(at, protocol, Bytes::from_static(b"state").into())
    }

    /// Passes a chunk to the replica as if a transfer had asked for it.
    fn take(replica: &mut Replica, from: u32, piece: &Piece) -> Result<(), Ignored> {
        replica.check_piece(piece)?;
        replica.make_room_for(ReplicaId(from), piece)?;
        replica.take_piece(ReplicaId(from), piece)
    }

    /// Returns the chunk that was last handed to the host.
    fn part(replica: &mut Replica) -> StagePart {
        match replica.out.pop() {
            Some(Effect::Stage(part)) => *part,
            other => panic!("a part is to be staged, but {other:?}"),
        }
    }

    /// Feeds in all chunks of a snapshot, and returns the result.
    fn take_all(replica: &mut Replica, snapshot: &Snapshot) -> Result<Arrived, Ignored> {
        take(replica, 1, &snapshot.piece(0, 1 << 20))?;
        take(replica, 2, &snapshot.piece(snapshot.header().protocol_bytes, 1 << 20))?;
        let part = part(replica);
        assert!(part.is_last() && part.offset == 0);
        replica.on_staged(part.id, Ok(Staged::Whole(snapshot.state().clone())));
        let incoming = replica.incoming.take().expect("it waits for a transfer");
        replica.assemble_snapshot(incoming)
    }

    #[test]
    fn a_snapshot_of_another_membership_is_not_taken() {
        let mut replica = replica();
        assert_eq!(take_all(&mut replica, &snapshot(2)).err(), Some(Ignored::OtherMembership));
        let arrived = take_all(&mut replica, &snapshot(1)).expect("it is of this group");
        assert_eq!(*arrived.snapshot, snapshot(1));
    }

    #[test]
    fn the_announced_size_of_a_snapshot_is_checked_and_not_preallocated() {
        let mut replica = replica();
        let mut piece = snapshot(1).piece(0, 10);
        piece.header.state_bytes = (1 << 30) - piece.header.protocol_bytes;
        assert_eq!(take(&mut replica, 1, &piece), Ok(()));
        let incoming = replica.incoming.take().expect("it has begun");
        assert!(incoming.protocol.capacity() < 1 << 10);

        piece.header.state_bytes += 1;
        assert_eq!(take(&mut replica, 1, &piece), Err(Ignored::TooLarge));
        piece.header.state_bytes = u64::MAX;
        assert_eq!(take(&mut replica, 1, &piece), Err(Ignored::Malformed));
    }

    #[test]
    fn a_chunk_that_is_empty_or_exceeds_its_snapshot_or_part_is_malformed() {
        let mut replica = replica();
        let whole = snapshot(1);
        let bytes = whole.header().bytes();
        let mut beyond = whole.piece(bytes - 2, 10);
        beyond.offset += 1;

        assert_eq!(take(&mut replica, 1, &beyond), Err(Ignored::Malformed));
        beyond.offset = u64::MAX;
        assert_eq!(take(&mut replica, 1, &beyond), Err(Ignored::Malformed));
        beyond.offset = whole.header().protocol_bytes - 1;
        assert_eq!(take(&mut replica, 1, &beyond), Err(Ignored::Malformed));

        assert_eq!(take(&mut replica, 1, &whole.piece(bytes, 10)), Err(Ignored::Malformed));
        assert_eq!(take(&mut replica, 1, &whole.piece(5, 10)), Err(Ignored::NothingNew));
        assert!(replica.incoming.is_none());
    }

    #[test]
    fn one_part_at_a_time_is_handed_to_the_host() {
        let mut replica = replica();
        let whole = snapshot(1);
        let start = whole.header().protocol_bytes;

        assert_eq!(take(&mut replica, 1, &whole.piece(0, 1 << 20)), Ok(()));
        assert_eq!(take(&mut replica, 1, &whole.piece(start, 2)), Ok(()));
        let first = part(&mut replica);
        assert_eq!((first.offset, first.bytes.len(), first.is_last()), (0, 2, false));

        assert_eq!(take(&mut replica, 1, &whole.piece(start, 2)), Err(Ignored::NothingNew));
        assert_eq!(take(&mut replica, 1, &whole.piece(start + 2, 2)), Err(Ignored::NothingNew));
        replica.on_staged(StageId(first.id.0 + 1), Ok(Staged::Part));
        assert_eq!(take(&mut replica, 1, &whole.piece(start + 2, 2)), Err(Ignored::NothingNew));

        replica.on_staged(first.id, Ok(Staged::Part));
        assert_eq!(take(&mut replica, 1, &whole.piece(start + 2, 100)), Ok(()));
        assert!(part(&mut replica).is_last());
    }

    /// Each round of a recovery asks the same source again, so its segments never stop for long.
    #[test]
    fn the_segments_of_a_newer_snapshot_do_not_keep_their_sources_older_one() {
        let mut replica = replica();
        let newer = snapshot(2).piece(0, 1 << 20);
        assert_eq!(take(&mut replica, 1, &snapshot(1).piece(0, 1 << 20)), Ok(()));

        replica.now.monotonic = replica.now.monotonic.after(replica.transfer_timeout());
        replica.note_arriving_chunk(ReplicaId(1));
        assert_eq!(take(&mut replica, 2, &newer), Err(Ignored::OtherSnapshot));
        assert_eq!(take(&mut replica, 1, &newer), Ok(()));
    }

    /// Otherwise a replica with a slow disk would never finish any snapshot.
    #[test]
    fn another_snapshot_waits_for_the_part_that_is_being_kept() {
        let mut replica = replica();
        let whole = snapshot(1);
        let other = snapshot(2).piece(0, 1 << 20);
        assert_eq!(take(&mut replica, 1, &whole.piece(0, 1 << 20)), Ok(()));
        assert_eq!(take(&mut replica, 1, &whole.piece(whole.header().protocol_bytes, 2)), Ok(()));
        let part = part(&mut replica);

        let much_later = replica.now.monotonic.after(replica.transfer_timeout() * 10);
        replica.now.monotonic = much_later;
        assert_eq!(take(&mut replica, 2, &other), Err(Ignored::OtherSnapshot));
        replica.on_staged(part.id, Ok(Staged::Part));
        assert_eq!(
            take(&mut replica, 2, &other),
            Err(Ignored::OtherSnapshot),
            "it was worked on just now"
        );

        replica.now.monotonic = much_later.after(replica.transfer_timeout());
        assert_eq!(take(&mut replica, 2, &other), Ok(()));
    }

    #[test]
    fn both_ends_of_a_transfer_that_has_got_far_outlast_a_pause() {
        const CHUNK: usize = 32 << 20;
        let mut replica = replica();
        let small = snapshot(1);
        let at = Point { op: OpNumber(7), hash: LogHash(8), timestamp: 9 };
        let protocol = small.replicated().expect("it is valid").encode();
        let large =
            Arc::new(Snapshot::new(at, protocol, Bytes::from(alloc::vec![0; CHUNK + 1]).into()));

        assert_eq!(take(&mut replica, 1, &large.piece(0, CHUNK)), Ok(()));
        assert_eq!(
            take(&mut replica, 1, &large.piece(large.header().protocol_bytes, CHUNK)),
            Ok(())
        );
        let part = part(&mut replica);
        replica.on_staged(part.id, Ok(Staged::Part));

        replica.keep_for(ReplicaId(1), at.op, Some((large.clone(), CHUNK as u64)));
        for (timeouts, is_kept) in [(2, true), (1, false)] {
            replica.now.monotonic =
                replica.now.monotonic.after(replica.transfer_timeout() * timeouts);
            replica.review_pins();
            assert_eq!(replica.served.with_digest(large.header().digest).is_some(), is_kept);
            assert_eq!(take(&mut replica, 2, &small.piece(0, CHUNK)).is_err(), is_kept);
        }
    }

    #[test]
    fn a_snapshot_transfer_restarts_when_staging_fails() {
        let mut replica = replica();
        let whole = snapshot(1);
        let start = whole.header().protocol_bytes;
        assert_eq!(take(&mut replica, 1, &whole.piece(0, 1 << 20)), Ok(()));
        assert_eq!(take(&mut replica, 1, &whole.piece(start, 2)), Ok(()));
        let first = part(&mut replica);

        replica.on_staged(first.id, Err(BlobError::new("no room")));
        assert!(matches!(replica.out.pop(), Some(Effect::Observe(Event::StagingFailed { .. }))));

        assert_eq!(take(&mut replica, 1, &whole.piece(start, 2)), Err(Ignored::NothingNew));
        assert!(take_all(&mut replica, &whole).is_ok());
    }

    #[test]
    fn an_abandoned_snapshot_transfer_discards_its_staged_data() {
        let mut replica = replica();
        let whole = snapshot(1);
        assert_eq!(take(&mut replica, 1, &whole.piece(0, 1 << 20)), Ok(()));
        replica.forget_incoming(|_| true);
        assert!(!matches!(replica.out.pop(), Some(Effect::Unstage)), "the host has nothing of it");

        assert_eq!(take(&mut replica, 1, &whole.piece(0, 1 << 20)), Ok(()));
        assert_eq!(take(&mut replica, 1, &whole.piece(whole.header().protocol_bytes, 2)), Ok(()));
        replica.forget_incoming(|_| true);
        assert!(matches!(replica.out.pop(), Some(Effect::Unstage)));
    }
}
