//! Reports each event once, in isolation, and checks the result.

use super::{Capture, agree, alone, metrics_fit};
use crate::{
    Config, FaultTolerance, LogStorage, Members, MemoryStorage, Persisted, ReplicaError,
    StorageError,
    observe::{EVENTS, Listeners, METRICS, Observer, Record, Telemetry, Value},
    util::clock::Clock,
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use vsr_core::{
    Asked, BlobError, ClientId, EpochNumber, Event, Ignored, MessageName, OpNumber, PeerFlow,
    Refusal, Replica, ReplicaId, RequestNumber, SessionId, StatusName, TraceContext, ViewNumber,
    WriteId,
};

async fn replica(clock: Clock) -> Replica {
    let members: Vec<_> = (0..3).map(ReplicaId).collect();
    let restored = MemoryStorage::default().open(Persisted::default()).await.expect("it is empty");
    let config = Config::default().core(ReplicaId(1), members, 7);
    Replica::start(clock.now(), config, restored, &mut Vec::new())
        .expect("the configuration is valid")
}

fn listener(observer: impl Observer) -> Listeners {
    Listeners { observers: vec![Arc::new(observer)], off: false }
}

/// One of each. Those with state in between come in an order in which they could happen.
fn samples() -> Vec<Event> {
    let (me, from, to) = (ReplicaId(1), ReplicaId(0), ReplicaId(0));
    let (view, old) = (ViewNumber(4), ViewNumber(1));
    let [first, last, commit, op, after] = [11, 12, 10, 12, 9].map(OpNumber);
    let session = SessionId { slot: 0, number: OpNumber(3) };
    let of = Asked::Request(session, RequestNumber(5));
    let reason = Ignored::OldView;
    vec![
        Event::Bound,
        Event::Formed,
        Event::PrimaryTimedOut { view: old, timeout: Duration::from_millis(500) },
        Event::VoteCast { view: old },
        Event::VoteCancelled { view: old },
        Event::VoteReceived { from, view: old, votes: 2 },
        Event::StatusChanged { from: StatusName::Normal, to: StatusName::ViewChange },
        Event::ViewEntered { from: old, to: view },
        Event::DoViewChangeSent { to, view, log_view: old, op, commit },
        Event::LogWithheld { view },
        Event::DoViewChangeReceived { from, log_view: old, op, commit },
        Event::LogChosen { view, of: from, log_view: old, op, commit },
        Event::LeadershipStarted { view },
        Event::ViewStarted { view, primary: me, start_op: op },
        Event::StartViewSent { to, op },
        Event::Abdicated { view },
        Event::LeadershipStopped { view },
        Event::StartViewReceived { from, view: ViewNumber(6), op },
        Event::ViewInstalled { view: ViewNumber(6), op },
        Event::Appended { first, last },
        Event::Truncated { above: commit, until: op },
        Event::PrepareSent { first, last, commit },
        Event::PrepareReceived { from, first, last, commit },
        Event::Retransmitted { to, after },
        Event::PrepareOkSent { to, op },
        Event::PrepareOkReceived { from, op },
        Event::QuorumReached { op },
        Event::CommitSent { commit, heartbeat: true },
        Event::CommitReceived { from, commit, fresh: true },
        Event::CommitAdvanced { from: after, to: op },
        Event::GetStateSent { to, view, after },
        Event::GetStateReceived { from, view, after },
        Event::NewStateSent { to, after, op },
        Event::NewStateReceived { from, after, op },
        Event::PieceSent { to, op, offset: 0 },
        Event::PieceReceived { from, op, held: 1, bytes: 2 },
        Event::PiecesDiscarded { from, op, reason },
        Event::StagingFailed { op, reason: BlobError::new("no room") },
        Event::RolledBack { view, op },
        Event::RecoveryStarted { view },
        Event::RecoveryReceived { from, view },
        Event::RecoveryResponseReceived { from, view, op: None },
        Event::RecoveryTargetKnown { view, op },
        Event::Recovered { view, op },
        Event::MemoryLossProven { replicas: 2 },
        Event::SnapshotInstalled { op },
        Event::SnapshotTaken { op, bytes: 100 },
        Event::SnapshotFailed { op, reason: BlobError::new("no room") },
        Event::SnapshotSkipped { op },
        Event::Trimmed { through: after },
        Event::CatchUpAbandoned { replica: from, bytes: 100 },
        Event::SessionRegistered { client: ClientId(9), session },
        Event::SessionEvicted { session },
        Event::Duplicate { of },
        Event::Held { of: Asked::Register(ClientId(9)) },
        Event::Forwarded { to, requests: 3 },
        Event::Refused { of, reason: Refusal::NoPrimary },
        Event::ReadsAsked { round: 1, reads: 2 },
        Event::ReadsLeased { reads: 2 },
        Event::ProbeOkReceived { from, round: 1 },
        Event::ReadIndexReceived { from, round: 1, index: op },
        Event::ReadRefused { reason: Refusal::Behind },
        Event::Conflict { of },
        Event::DigestsDiffer { from, after, until: op },
        Event::ClockAhead { by: Duration::from_secs(60) },
        Event::ClockBehind { by: Duration::from_secs(60) },
        Event::TimeSkipped { by: Duration::from_secs(60) },
        Event::PeerDown { peer: from },
        Event::EpochEntered { epoch: EpochNumber(1), since: op },
        Event::EpochFormed { epoch: EpochNumber(1) },
        Event::Outside { replica: from },
        Event::HandedOver { to, view },
        Event::RivalHeard { peer: from },
        Event::PredecessorHeard { peer: from },
        Event::PeerUp { peer: from },
        Event::Ignored { from, message: MessageName::Prepare, reason },
    ]
}

/// Tells everything there is to tell: of the protocol by its events, of the runtime by its methods.
fn tell_all(telemetry: &mut Telemetry, core: &Replica) {
    telemetry.started(core, &[ReplicaId(0), ReplicaId(1)]);
    for event in samples() {
        if let Event::SnapshotTaken { op, .. } = event {
            telemetry.snapshot_begun(core, op);
        }
        telemetry.event(core, &event);
    }
    let persisted = Persisted::default();
    persisted.flushed(512, Duration::from_millis(1));
    persisted.note("a bit had turned");
    let stall = |telemetry: &mut Telemetry| {
        persisted.stalled(StorageError::new("no room"));
        telemetry.storage(core, &persisted.take_events().unwrap_or_default());
    };
    stall(telemetry);
    persisted.advance(WriteId { boot: 1, sequence: 1 });
    telemetry.storage(core, &persisted.take_events().unwrap_or_default());
    stall(telemetry);
    let what = (SessionId { slot: 0, number: OpNumber(3) }, RequestNumber(5), core.deadline());
    telemetry.request_started(core, what.0, what.1);
    let trace = TraceContext::new(1, 2, TraceContext::SAMPLED).expect("neither is zero");
    telemetry.traced_request(core, what.0, what.1, &trace);
    telemetry.traced_forward(core, ReplicaId(0), &trace);
    telemetry.traced_commit(core, trace, OpNumber(12), ViewNumber(4));
    telemetry.request_answered(core, what, None);
    telemetry.request_answered(core, what, Some("Conflict"));
    let begun = telemetry.operation_started(core, OpNumber(12));
    telemetry.operation_stopped(core, OpNumber(12), begun);
    let error = ReplicaError::Poisoned { op: OpNumber(13), reason: "asked to".into() };
    telemetry.operation_failed(core, OpNumber(13), &error);
    telemetry.snapshot_slow(Duration::from_secs(1), false);
    telemetry.callback_slow("handle_call", "Get", Duration::from_secs(1));
    telemetry.mailbox_taken(core, 1, 2, 3, || 4);
    telemetry.flows(std::iter::once(PeerFlow::default()));
    telemetry.handing_over(core, ViewNumber(1));
    let mut tolerance = FaultTolerance::default();
    tolerance.missing_links.push((ReplicaId(1), ReplicaId(2)));
    telemetry.members(core, &Members { fault_tolerance: Some(tolerance), ..Members::default() });
    telemetry.piece_unreadable(core, ReplicaId(0), &BlobError::new("the disk is gone"));
}

#[tokio::test(start_paused = true)]
async fn every_event_reaches_tracing_metrics_and_observers_with_all_its_fields() {
    let _alone = alone().await;
    let capture = Capture::default();
    let _subscriber = tracing::subscriber::set_default(capture.clone());
    let recorder = capture.clone();
    let _recorder = metrics::set_default_local_recorder(&recorder.metrics);
    let clock = Clock::new();
    let core = replica(clock).await;
    let telemetry =
        || Telemetry::new(Config::default().group, core.status(), clock, listener(capture.clone()));
    for ending in 0..3 {
        let mut telemetry = telemetry();
        tell_all(&mut telemetry, &core);
        // What the table says an event changes was changed.
        for definition in EVENTS {
            for metric in
                definition.metrics.iter().filter(|name| !name.ends_with("vsr_up") && ending > 0)
            {
                assert_ne!(capture.metrics.total(metric), 0, "{} and {metric}", definition.name);
            }
        }
        match ending {
            0 => telemetry.ended(None),
            1 => telemetry.ended(Some(&ReplicaError::Aborted)),
            _ => {}
        }
    }
    agree(&capture);
    metrics_fit(&capture);
    let told: BTreeSet<_> = capture.observed().iter().map(|heard| heard.name).collect();
    let rows: BTreeSet<_> = EVENTS.iter().map(|definition| definition.name).collect();
    assert_eq!(told, rows, "every row is told");
    let core_names: BTreeSet<_> = samples().iter().map(Event::name).collect();
    assert_eq!(
        core_names,
        Event::NAMES.iter().copied().collect(),
        "one sample of each of the protocol's events"
    );
    let used: BTreeSet<_> = capture.metrics.series().into_keys().map(|(name, _)| name).collect();
    assert_eq!(used, METRICS.iter().map(|metric| metric.name.to_owned()).collect());
    assert_eq!(capture.metrics.total("vsr_operations_committed_total"), 3 * 3);
    assert_eq!(
        capture.metrics.gauge("vsr_link_missing", &[("link", "R1-R2")]),
        Some(0.0),
        "the replica has ended"
    );
    assert!(
        capture.metrics.gauge("vsr_tolerated_failures", &[]).is_some_and(f64::is_nan),
        "the replica has ended"
    );
    let acknowledged =
        capture.metrics.gauge("vsr_peer_acknowledged_number", &[("replica", "1"), ("peer", "0")]);
    assert!(acknowledged.is_some_and(f64::is_nan), "nobody is behind a view that is over");
    // Whatever ended it: nothing is said to be the case that is so no more.
    for gauge in [
        "up",
        "ready",
        "is_primary",
        "status",
        "storage_stalled",
        "peer_up",
        "reads_waiting",
        "requests_waiting",
    ] {
        assert_eq!(capture.metrics.total(&format!("vsr_{gauge}")), 0, "{gauge}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_protocol_event_reaches_the_observer() {
    let _alone = alone().await;
    let capture = Capture::default();
    let clock = Clock::new();
    let core = replica(clock).await;
    let mut telemetry =
        Telemetry::new(Config::default().group, core.status(), clock, listener(capture.clone()));
    for event in samples() {
        let before = capture.observed().len();
        telemetry.event(&core, &event);
        assert!(capture.observed().len() > before, "nothing is told of {event:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_view_change_and_a_leadership_are_reported_with_their_true_durations() {
    let _alone = alone().await;
    let capture = Capture::default();
    let _subscriber = tracing::subscriber::set_default(capture.clone());
    let clock = Clock::new();
    let core = replica(clock).await;
    let mut telemetry =
        Telemetry::new(Config::default().group, core.status(), clock, listener(capture.clone()));
    let (from, to, primary) = (ViewNumber(0), ViewNumber(1), ReplicaId(1));
    telemetry.event(&core, &Event::ViewEntered { from, to });
    tokio::time::advance(Duration::from_millis(1500)).await;
    telemetry.event(&core, &Event::ViewEntered { from: to, to: ViewNumber(4) });
    tokio::time::advance(Duration::from_millis(500)).await;
    telemetry.event(&core, &Event::LeadershipStarted { view: ViewNumber(4) });
    telemetry
        .event(&core, &Event::ViewStarted { view: ViewNumber(4), primary, start_op: OpNumber(0) });
    let complete = &capture.named("vsr.view_change.complete")[0];
    assert_eq!(complete.field("duration"), &Value::F64(2.0), "since the first view was left");
    let span = || {
        capture.spans().into_iter().find(|span| span.name == "vsr.leadership").expect("it is open")
    };
    assert!(!span().is_closed());
    tokio::time::advance(Duration::from_secs(60)).await;
    telemetry.event(&core, &Event::LeadershipStopped { view: ViewNumber(4) });
    assert_eq!(capture.named("vsr.leadership.stop")[0].field("duration"), &Value::F64(60.0));
    assert!(span().is_closed() && span().fields.contains(&("duration", Value::F64(60.0))));
}

#[tokio::test(start_paused = true)]
async fn events_that_no_observer_wants_are_skipped() {
    let _alone = alone().await;
    let clock = Clock::new();
    let core = replica(clock).await;
    let group = Config::default().group;
    assert!(!Telemetry::new(group, core.status(), clock, Listeners::default()).is_watched());

    struct Changes(Capture);
    impl Observer for Changes {
        fn observe(&self, record: &Record<'_>) {
            self.0.observe(record);
        }
        fn wants(&self, definition: &'static crate::observe::Definition) -> bool {
            definition.name.starts_with("vsr.view_change.")
        }
    }
    let capture = Capture::default();
    let changes = Changes(capture.clone());
    let mut telemetry = Telemetry::new(group, core.status(), clock, listener(changes));
    assert!(!telemetry.is_watched(), "view changes are no single operations");
    tell_all(&mut telemetry, &core);
    let told = capture.observed();
    assert!(!told.is_empty() && told.iter().all(|heard| heard.target == "vsr::view_change"));

    let recorder = Capture::default();
    let _recorder = metrics::set_default_local_recorder(&recorder.metrics);
    let telemetry = Telemetry::new(group, core.status(), clock, Listeners::default());
    assert!(!telemetry.is_watched(), "a recorder counts what happens together");
}

#[tokio::test(start_paused = true)]
async fn metrics_are_recorded_in_batches_when_no_observer_wants_single_operations() {
    let _alone = alone().await;
    let capture = Capture::default();
    let recorder = capture.clone();
    let _recorder = metrics::set_default_local_recorder(&recorder.metrics);
    let clock = Clock::new();
    let core = replica(clock).await;
    let group = Config::default().group;
    let mut telemetry = Telemetry::new(group, core.status(), clock, Listeners::default());
    let early = clock.now().monotonic;
    telemetry.requests_started(3);
    tokio::time::advance(Duration::from_secs(1)).await;
    let late = clock.now().monotonic;
    let begun = telemetry.operations_started();
    tokio::time::advance(Duration::from_secs(1)).await;
    telemetry.operations_stopped(begun, 3, 2);
    for since in [early, early, late] {
        telemetry.requests_stopped(since, 1);
    }
    telemetry.count_answered();
    telemetry.count_answered();
    assert_eq!(capture.metrics.total("vsr_requests_total"), 3);
    assert_eq!(capture.metrics.seconds("vsr_request_duration_seconds"), [2.0, 2.0, 1.0]);
    assert_eq!(
        capture.metrics.total("vsr_operations_started_total"),
        3,
        "with the one that failed"
    );
    assert_eq!(
        capture.metrics.seconds("vsr_operation_duration_seconds"),
        [0.5, 0.5],
        "each took as long"
    );
}

#[tokio::test(start_paused = true)]
async fn the_view_is_exact_in_a_high_epoch() {
    let _alone = alone().await;
    let capture = Capture::default();
    let recorder = capture.clone();
    let _recorder = metrics::set_default_local_recorder(&recorder.metrics);
    let clock = Clock::new();
    let mut status = replica(clock).await.status();
    let mut telemetry =
        Telemetry::new(Config::default().group, status, clock, Listeners::default());
    status.view = ViewNumber(900_000_001 << 32 | 7);
    telemetry.status(&status);
    let shown = ["vsr_epoch", "vsr_view_in_epoch"].map(|name| capture.metrics.gauge(name, &[]));
    assert_eq!(shown, [Some(900_000_001.0), Some(7.0)]);
}
