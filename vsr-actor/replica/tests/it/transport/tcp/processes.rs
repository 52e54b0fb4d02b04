//! Two processes that use one replica id.

use super::{Addresses, End, config, end, listing};
use vsr_replica::{TcpConfig, Transport, vsr_core::Incarnation};

/// R0, and two processes that run as R1 with different storages.
async fn ends(config: fn(u32) -> TcpConfig) -> (End, End, End) {
    let addresses = Addresses::default();
    let (other, first) = (end(config(0), &addresses).await, end(config(1), &addresses).await);
    let second = End { incarnation: Incarnation(78), ..end(config(1), &addresses).await };
    (other, first, second)
}

#[tokio::test]
async fn a_replaced_process_does_not_lock_out_its_successor() {
    for config in [config, |id| config(id).many_groups()] {
        let (mut other, replaced, successor) = ends(config).await;
        replaced.reach(&mut other, 1).await;
        successor.reach(&mut other, 2).await;
        other.tcp.transport().members(&listing(&successor, None));
        replaced.reach(&mut other, 3).await;
        successor.reach(&mut other, 4).await;
    }
}

#[tokio::test]
async fn a_refusal_ends_with_the_process_that_caused_it() {
    let (mut other, first, second) = ends(config).await;
    first.reach(&mut other, 1).await;
    second.reach(&mut other, 2).await;
    first.reach(&mut other, 3).await;
    drop(first);
    second.reach(&mut other, 4).await;
}
