//! Seeded runs of real clients and ports over faulty connections, while replicas fail and are replaced.
//!
//! A seed fixes the workload and the faults, and time is virtual. Retry jitter and the order in which tokio
//! wakes tasks are not seeded, so a failing seed may have to be run several times.

use super::{
    Items, Ledger, Write, config, items,
    network::{Fault, Network},
    start, with_queries,
};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{task::JoinSet, time::sleep};
use vsr_actor::{Cluster, Outcome, RemoteClient, RequestError, vsr_core::ClusterId};

/// splitmix64.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % bound
    }

    fn millis(&mut self, bound: u64) -> Duration {
        Duration::from_millis(self.below(bound))
    }
}

/// The result of each item. The items of a client increase in the order of submission.
type Results = BTreeMap<u64, Result<usize, RequestError>>;

const PER_CLIENT: u64 = 1000;

/// Submits bursts of items with various deadlines, and reads its own writes. Connects again after a restore.
async fn work(
    network: Network,
    mut client: RemoteClient<Ledger>,
    first: u64,
    mut random: Random,
) -> (RemoteClient<Ledger>, Results) {
    let (mut results, mut next) = (Results::new(), first);
    for _ in 0..12 {
        let hurried =
            client.with_deadline(Duration::from_millis([30, 400, 20_000][random.below(3) as usize]));
        let mut tickets = Vec::new();
        let burst = next..next + 1 + random.below(6);
        next = burst.end;
        for item in burst {
            tickets.push((item, hurried.submit(Write::Add(item)).await));
        }
        for (item, ticket) in tickets {
            let mut result = async { ticket?.await }.await;
            if let Some(request) = result.as_ref().err().and_then(RequestError::request)
                && random.below(2) == 0
            {
                result = client.resolve(request).await;
            }
            results.insert(item, result.map(|(position, _)| position));
        }
        let seen = hurried.query(Items).await;
        if let Err(RequestError::Refused { .. }) = seen {
            client = network.connect_with(RemoteClient::builder()).await.unwrap_or(client);
        }
        if let Ok(seen) = seen {
            let missing =
                results.iter().find(|(item, it)| it.as_ref().is_ok_and(|at| seen.get(*at) != Some(item)));
            assert_eq!(missing, None, "a query misses an acknowledged write");
        }
        sleep(random.millis(400)).await;
    }
    (client, results)
}

fn check(results: &Results, log: &[u64], run: &str) {
    for client in log.iter().map(|item| item / PER_CLIENT) {
        let own: Vec<_> = log.iter().filter(|item| *item / PER_CLIENT == client).collect();
        assert!(own.is_sorted_by(|a, b| a < b), "{run}: executed twice or out of order: {own:?}");
    }
    for (item, result) in results {
        match result {
            Ok(position) => assert_eq!(log.get(*position), Some(item), "{run}: a wrong reply"),
            Err(RequestError::ReplyGone) => assert!(log.contains(item), "{run}: {item} was not executed"),
            Err(RequestError::Conflict) => panic!("{run}: {item} has a conflict"),
            Err(error) if error.outcome() == Outcome::NotExecuted => {
                assert!(!log.contains(item), "{run}: {item} was executed despite: {error}");
            }
            Err(_) => {}
        }
    }
}

/// Crashes, isolates or replaces replicas, or restores the state into a new cluster.
async fn disturb(
    mut cluster: Arc<Cluster<Ledger>>,
    network: &Network,
    random: &mut Random,
) -> Arc<Cluster<Ledger>> {
    for _ in 0..4 {
        sleep(random.millis(1500)).await;
        let primary = cluster.primary().await.unwrap();
        let victim = if random.below(2) == 0 { primary } else { cluster.ids()[random.below(3) as usize] };
        match random.below(5) {
            0 | 1 => {
                cluster.crash(victim).await.unwrap();
                sleep(random.millis(1500)).await;
                cluster.restart(victim).await.unwrap();
            }
            2 => {
                cluster.isolate(victim).unwrap();
                sleep(random.millis(1500)).await;
                cluster.heal();
            }
            3 => {
                cluster.crash(victim).await.unwrap();
                cluster.wipe(victim).unwrap();
                cluster.replace(victim).await.unwrap();
            }
            _ => {
                // No request may be executed between the copy and the end of the old group.
                for id in cluster.ids() {
                    cluster.crash(*id).await.unwrap();
                }
                network.close();
                for id in cluster.ids() {
                    cluster.restart(*id).await.unwrap();
                }
                let mut config = config(2);
                config.cluster = ClusterId(random.below(u64::MAX));
                let state = Ledger(items(&cluster).await);
                let copy = Cluster::builder(3, move || state.clone()).config(config).seed(random.below(99));
                cluster = Arc::new(copy.start().await.unwrap());
                network.lead_to(&cluster, with_queries);
            }
        }
        cluster.await_convergence().await.unwrap();
    }
    cluster
}

async fn run(seed: u64) -> (Results, Vec<u64>) {
    let (cluster, network) = start(3, config(2)).await;
    let mut random = Random(seed);
    let mut clients = Vec::new();
    for _ in 0..2 + random.below(3) {
        clients.push(network.connect::<Ledger>().await);
    }
    let (mut faults, rarity) = (Random(!seed), [30, 100, 400][random.below(3) as usize]);
    network.set_rule(move |_| match faults.below(rarity) {
        0 => Fault::Cut(faults.below(80) as usize),
        1 => Fault::HalfOpen,
        2 => Fault::Late(faults.millis(1500)),
        3 | 4 => Fault::Delay(faults.millis(300)),
        _ => Fault::None,
    });
    let mut workers = JoinSet::new();
    for (client, first) in clients.into_iter().zip((0..).map(|index| index * PER_CLIENT)) {
        workers.spawn(work(network.clone(), client, first, Random(random.below(u64::MAX))));
    }
    let cluster = disturb(cluster, &network, &mut random).await;
    let (clients, results): (Vec<_>, Vec<_>) = workers.join_all().await.into_iter().unzip();
    let mut results: Results = results.into_iter().flatten().collect();
    network.heal();
    // Long enough for half-open connections to time out, and for abandoned requests to be executed.
    sleep(Duration::from_secs(10)).await;
    for (client, last) in clients.iter().zip((1..).map(|index| index * PER_CLIENT - 1)) {
        let (position, _) = match client.request(Write::Add(last)).await {
            Err(RequestError::Refused { .. }) => {
                network.connect::<Ledger>().await.request(Write::Add(last)).await
            }
            other => other,
        }
        .expect("every client works again");
        results.insert(last, Ok(position));
    }
    (results, items(&cluster).await)
}

fn run_alone(seed: u64) -> (Results, Vec<u64>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.unwrap().block_on(run(seed))
}

/// `VSR_SEEDS=1000` runs more seeds.
#[test]
fn no_request_is_executed_twice_and_no_error_is_false() {
    let seeds = std::env::var("VSR_SEEDS").map_or(40, |count| count.parse().expect("a number"));
    let mut kinds = BTreeMap::new();
    for seed in 0..seeds {
        let (results, log) =
            std::panic::catch_unwind(|| run_alone(seed)).unwrap_or_else(|_| panic!("seed {seed}"));
        check(&results, &log, &format!("seed {seed}"));
        for (item, result) in results {
            let kind = match result {
                Ok(_) => "replied",
                Err(RequestError::SessionEvicted) if log.contains(&item) => "evicted, executed",
                Err(RequestError::SessionEvicted) => "evicted, not executed",
                Err(error) if error.outcome() == Outcome::NotExecuted => "not executed",
                Err(_) => "unknown",
            };
            *kinds.entry(kind).or_insert(0) += 1;
        }
    }
    assert_eq!(kinds.len(), 5, "the runs must reach every outcome: {kinds:?}");
}

#[tokio::test(start_paused = true)]
async fn a_cut_before_within_or_after_any_frame_loses_nothing() {
    for fault in [Fault::Cut(0), Fault::Cut(9), Fault::Cut(usize::MAX), Fault::HalfOpen] {
        for at in 0.. {
            let (cluster, network) = start(1, config(2)).await;
            let frames = Arc::new(AtomicUsize::new(0));
            let count = frames.clone();
            network.set_rule(
                move |_| if count.fetch_add(1, Ordering::Relaxed) == at { fault } else { Fault::None },
            );
            let client = network.connect::<Ledger>().await;
            let tickets: Vec<_> = (0..6).map(|item| client.try_submit(Write::Add(item)).unwrap()).collect();
            for (position, ticket) in tickets.into_iter().enumerate() {
                assert_eq!(ticket.await, Ok((position, String::new())), "{fault:?} at frame {at}");
            }
            assert_eq!(client.query(Items).await.unwrap(), [0, 1, 2, 3, 4, 5], "{fault:?} at frame {at}");
            assert_eq!(items(&cluster).await.len(), 6);
            if frames.load(Ordering::Relaxed) <= at {
                assert!(at >= 18, "the handshake, the registration, six requests and a query");
                break;
            }
        }
    }
}
