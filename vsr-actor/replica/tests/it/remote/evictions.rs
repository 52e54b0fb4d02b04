//! A session is evicted while a backup forwards its requests, which the primary then drops.

use super::{Ledger, Write, config, items, ms, network::Network, start};
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};
use tokio::{task::JoinSet, time::sleep};
use vsr_replica::{ClientPort, Cluster, RemoteClient, ReplicaId, Verdict, vsr_core::Body};

const PRIMARY: ReplicaId = ReplicaId(0);
const NEXT_PRIMARY: ReplicaId = ReplicaId(1);
const BACKUP: ReplicaId = ReplicaId(2);

fn delay_forwarding(cluster: &Cluster<Ledger>, millis: u64) -> impl Sized {
    cluster.rule(move |_, _, message| match message.body {
        Body::Request(_) => Verdict::Delay(ms(millis)),
        _ => Verdict::Deliver,
    })
}

/// A client that has added the item 1 through a load balancer. Its first connection leads to the backup, and it
/// opens another one only if it takes the backup for failed.
struct BehindBalancer {
    cluster: Arc<Cluster<Ledger>>,
    network: Network,
    client: RemoteClient<Ledger>,
}

impl BehindBalancer {
    async fn start() -> Self {
        let (cluster, _) = start(3, config(2)).await;
        assert_eq!(cluster.primary().await.unwrap(), PRIMARY);

        let replicas = cluster.clone();
        let is_first = AtomicBool::new(true);
        let network = Network::serving(move |_, stream| {
            let id = if is_first.swap(false, Ordering::Relaxed) { BACKUP } else { PRIMARY };
            tokio::spawn(ClientPort::new(&replicas.handle(id).unwrap()).serve(stream));
            Ok(())
        });

        let client = network.balanced().connect::<Ledger>().await;
        client.request(Write::Add(1)).await.unwrap();
        Self { cluster, network, client }
    }

    /// Waits until the backup has the submitted requests, and evicts their session.
    async fn evict(&self) {
        sleep(ms(1)).await;
        for _ in 0..2 {
            self.cluster.client().request(Write::Pad(String::new())).await.unwrap();
        }
        assert_eq!(items(&self.cluster).await, [1], "the requests are still on their way");
    }

    async fn assert_added_over_one_connection(&self, expected: &[u64]) {
        assert_eq!(items(&self.cluster).await, expected);
        assert_eq!(self.network.connections(), 1, "the client took the backup for failed");
    }
}

#[tokio::test(start_paused = true)]
async fn the_client_resends_to_the_same_backup() {
    let setup = BehindBalancer::start().await;
    let _delay = delay_forwarding(&setup.cluster, 2);

    let ticket = setup.client.try_submit(Write::Add(2)).unwrap();
    setup.evict().await;

    ticket.await.unwrap();
    setup.assert_added_over_one_connection(&[1, 2]).await;
}

/// Two clients get their replies just as the other two repeat their refused registrations. From then on,
/// each pair evicts the other.
#[tokio::test(start_paused = true)]
async fn four_clients_that_share_two_sessions_all_make_progress() {
    let (cluster, _) = start(3, config(2)).await;
    let _delay = delay_forwarding(&cluster, 30);

    let mut clients = JoinSet::new();
    for _ in 0..4 {
        // The first client of each network has the same seed, so all retry at the same time.
        let port = ClientPort::new(&cluster.handle(BACKUP).unwrap());
        let network = Network::serving(move |_, stream| {
            tokio::spawn(port.serve(stream));
            Ok(())
        });

        let client = network.balanced().connect::<Ledger>().await;
        clients.spawn(async move {
            for item in 0..6 {
                client.request(Write::Add(item)).await.unwrap();
            }
        });
    }

    clients.join_all().await;
    assert_eq!(items(&cluster).await.len(), 24);
}

#[tokio::test(start_paused = true)]
async fn a_later_request_that_expires_does_not_keep_an_earlier_one_waiting() {
    let setup = BehindBalancer::start().await;
    let _delay = delay_forwarding(&setup.cluster, 2);

    let patient = setup.client.try_submit(Write::Add(2)).unwrap();
    let hurried = setup.client.with_deadline(ms(30)).try_submit(Write::Pad(String::new())).unwrap();
    setup.evict().await;

    hurried.await.expect_err("its deadline passes before the first retry");
    patient.await.unwrap();
    setup.assert_added_over_one_connection(&[1, 2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_request_that_was_resent_in_a_new_view_is_resent_again() {
    let setup = BehindBalancer::start().await;
    let _delay = delay_forwarding(&setup.cluster, 400);

    let ticket = setup.client.try_submit(Write::Add(2)).unwrap();
    sleep(ms(1)).await;
    setup.cluster.handle(PRIMARY).unwrap().hand_over(Some(NEXT_PRIMARY)).await.unwrap();
    sleep(ms(20)).await;
    setup.evict().await;

    ticket.await.unwrap();
    setup.assert_added_over_one_connection(&[1, 2]).await;
}
