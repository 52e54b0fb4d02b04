//! Tests which connection is kept, and the delays between attempts to connect.

use super::{FROM, LOCAL, TO, numbered};
use crate::{
    observe::tests::alone,
    transport::tcp::{
        ConnectionError, HandshakeError, PeerRefusal, Side, TcpConfig,
        address_book::StaticAddresses,
        peer_task::{Current, PeerTask, goes_with},
        state::TransportState,
    },
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use vsr_core::ReplicaId;

const BOOT: u64 = 7;

#[test]
fn the_side_that_is_not_the_arbiter_accepts_every_incoming_connection() {
    for dialled in [None, Some(1), Some(9)] {
        assert!(goes_with(false, BOOT, 0, Some(Current { boot: BOOT, dialled })));
    }
    assert!(goes_with(false, BOOT, 0, None));
}

#[test]
fn the_arbiter_accepts_an_incoming_connection_unless_both_sides_dialled_at_once() {
    let current = |boot, dialled| Some(Current { boot, dialled });
    assert!(goes_with(true, BOOT, 0, None), "there is no other");
    assert!(
        goes_with(true, BOOT, 0, current(BOOT, None)),
        "the peer dialled both: it has lost the first"
    );
    assert!(!goes_with(true, BOOT, 0, current(BOOT, Some(1))), "both dialled at once");
    assert!(!goes_with(true, BOOT, 3, current(BOOT, Some(4))), "again");
    assert!(goes_with(true, BOOT, 4, current(BOOT, Some(4))), "the peer has seen it, and lost it");
    assert!(goes_with(true, BOOT + 1, 0, current(BOOT, Some(4))), "the peer was restarted");
}

fn peer_task(seed: u64, peer: ReplicaId) -> (PeerTask, Arc<TransportState>) {
    let mut config = TcpConfig::new(ReplicaId(0), [FROM, TO]);
    config.seed = Some(seed);
    config.retry_min = Duration::from_millis(100);
    config.retry_max = Duration::from_secs(10);
    let shared = Arc::new(TransportState::new(config, StaticAddresses::new([]), LOCAL));
    let (peer, accepted) = shared.know(peer);
    (PeerTask::new(peer, shared.clone(), accepted), shared)
}

/// The waits after failures of this kind.
fn waits(peer_task: &mut PeerTask, count: usize, error: &ConnectionError) -> Vec<Duration> {
    let wait = |_| {
        peer_task.failed(error.clone());
        peer_task.not_before - Instant::now()
    };
    (0..count).map(wait).collect()
}

fn unreachable() -> ConnectionError {
    ConnectionError::Dial {
        address: ([127, 0, 0, 1], 1).into(),
        reason: "connection refused".into(),
    }
}

fn refused() -> ConnectionError {
    let refusal = PeerRefusal::NotAMember { id: FROM };
    let error = HandshakeError::Refused { by: Side::There, refusal };
    ConnectionError::Handshake { address: ([127, 0, 0, 1], 1).into(), error }
}

#[tokio::test(start_paused = true)]
async fn waits_double_up_to_the_bound_and_are_a_function_of_the_seed() {
    let _alone = alone().await;
    let first = waits(&mut peer_task(1, FROM).0, 10, &unreachable());
    assert_eq!(first, waits(&mut peer_task(1, FROM).0, 10, &unreachable()));
    assert_ne!(first, waits(&mut peer_task(2, FROM).0, 10, &unreachable()));
    assert_ne!(
        first,
        waits(&mut peer_task(1, TO).0, 10, &unreachable()),
        "peers are not dialled all at once"
    );
    for (index, wait) in first.into_iter().enumerate() {
        let step = (Duration::from_millis(100) * (1 << index)).min(Duration::from_secs(10));
        assert!(wait <= step && wait >= step.mul_f64(0.75), "{index}: {wait:?} of {step:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_dialler_uses_the_maximum_backoff_immediately() {
    let _alone = alone().await;
    let first = waits(&mut peer_task(1, FROM).0, 3, &refused());
    assert!(first.iter().all(|wait| *wait >= Duration::from_millis(7500)), "{first:?}");
    let foreign = HandshakeError::Foreign { reason: "a browser".into() };
    let error = ConnectionError::Handshake { address: ([127, 0, 0, 1], 1).into(), error: foreign };
    let first = waits(&mut peer_task(1, FROM).0, 1, &error);
    assert!(first[0] >= Duration::from_millis(7500), "{first:?}");
}

#[tokio::test(start_paused = true)]
async fn a_peer_whose_connection_lasted_is_dialled_again_at_once() {
    let _alone = alone().await;
    let (mut peer_task, _shared) = peer_task(1, FROM);
    waits(&mut peer_task, 10, &unreachable());
    peer_task.ended_after(Duration::from_secs(3600));
    let wait = peer_task.not_before - Instant::now();
    assert!(wait <= Duration::from_millis(100), "{wait:?}");
    peer_task.ended_after(Duration::from_millis(1));
    peer_task.ended_after(Duration::from_millis(1));
    let wait = peer_task.not_before - Instant::now();
    assert!(
        wait >= Duration::from_millis(150),
        "{wait:?}: one that breaks at once is no better than none"
    );
}

#[tokio::test(start_paused = true)]
async fn queued_messages_are_dropped_when_a_connection_attempt_fails() {
    let _alone = alone().await;
    let (mut peer_task, shared) = peer_task(1, FROM);
    (0..5).for_each(|number| {
        shared.directory.get(FROM).expect("it is a member").queue.push(numbered(number))
    });
    peer_task.failed(unreachable());
    let status = shared.directory.get(FROM).expect("it is a member").status();
    assert_eq!((status.queued, status.queued_bytes, status.dropped), (0, 0, 5));
    assert_eq!(status.last_error, Some(unreachable()));
}
