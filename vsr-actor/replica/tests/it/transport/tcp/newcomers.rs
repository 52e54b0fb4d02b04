//! Callers that are not members.

use super::{Addresses, End, config, end, listing, refusals::refused};
use vsr_replica::{PeerRefusal, ReplicaId, Side, Transport, observe::TransportEvent};

async fn with_room_for_one(addresses: &Addresses) -> End {
    let mut config = config(0);
    config.newcomers_max = 1;
    end(config, addresses).await
}

#[tokio::test]
async fn a_newcomer_that_became_a_member_makes_room() {
    let addresses = Addresses::default();
    let mut member = with_room_for_one(&addresses).await;
    let (first, mut second) = (end(config(8), &addresses).await, end(config(9), &addresses).await);
    first.reach(&mut member, 1).await;
    second.send(0, 2);
    assert_eq!(
        refused(&mut second, Side::There).await.1,
        PeerRefusal::NotAMember { id: ReplicaId(9) }
    );
    member.tcp.transport().members(&listing(&first, None));
    second.reach(&mut member, 3).await;
    first.reach(&mut member, 4).await;
}

#[tokio::test]
async fn a_newcomer_that_has_gone_is_forgotten() {
    let addresses = Addresses::default();
    let mut member = with_room_for_one(&addresses).await;
    for id in 8..12 {
        end(config(id), &addresses).await.reach(&mut member, id.into()).await;
        let gone = |event: &TransportEvent| {
            matches!(event, TransportEvent::Disconnected { .. }).then_some(())
        };
        member.told("the end of the connection", gone).await;
    }
    let known: Vec<_> = member.tcp.peers().iter().map(|peer| peer.id.0).collect();
    assert_eq!(known, [1, 2, 11]);
}
