//! Seeded runs of real clients and ports. A seed draws each client's line, a load balancer, large requests and
//! replies, operations that the servers do not know, short-lived clients, and faults. Time is virtual, and a
//! seed always gives the same run.

use super::{
    Items, Ledger, NewerLedger, NewerWrite, Report, Write, config, connect_newer, items,
    line::Line,
    ms,
    network::{Fault, Network},
    start, with_queries,
};
use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use vsr_replica::{Cluster, Outcome, RemoteClient, RequestError, Verdict, vsr_core::ClusterId};
use vsr_test_support::Random;

/// What disturbs a run. Only a storm breaks connections, so in the others every call must get its reply.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Weather {
    ShortLivedClients,
    Handovers,
    Storm,
}

/// The result of each item. The items of a client increase in the order of submission.
type Results = BTreeMap<u64, Result<usize, RequestError>>;

const PER_CLIENT: u64 = 1000;
/// Long enough for a whole burst over the slowest line.
const LONG: Duration = Duration::from_secs(120);

struct Worker {
    network: Network,
    line: Line,
    client: RemoteClient<NewerLedger>,
    random: Random,
    weather: Weather,
    first: u64,
    results: Results,
    /// The size of the large requests, replies and answers that it has asked for.
    useful_bytes: usize,
}

impl Worker {
    /// Submits bursts of items, and reads its own writes. Connects again after a restore.
    async fn work(mut self) -> Self {
        let mut next = self.first;
        for _ in 0..12 {
            let deadline = if self.weather == Weather::Storm {
                self.random.pick(&[ms(30), ms(400), ms(20_000)])
            } else {
                LONG
            };
            let (client, burst) =
                (self.client.with_deadline(deadline), next..next + 1 + self.random.below(6));
            next = burst.end;
            self.write(&client, burst).await;
            self.read(&client).await;
            sleep(self.random.millis(400)).await;
        }
        self
    }

    /// Returns a size that is mostly too large for the session table.
    fn large(&mut self) -> usize {
        let bytes = 200_000 + self.random.below(300_000) as usize;
        self.useful_bytes += bytes;
        bytes
    }

    async fn write(&mut self, client: &RemoteClient<NewerLedger>, items: std::ops::Range<u64>) {
        let mut tickets = Vec::new();
        for item in items {
            let (write, is_item) = match self.random.below(24) {
                0 => (NewerWrite::Large(item, self.large()), Some(true)),
                1 => (NewerWrite::Pad("x".repeat(self.large())), Some(false)),
                2 => (NewerWrite::Unknown, None),
                _ => (NewerWrite::Add(item), Some(true)),
            };
            tickets.push((item, is_item, client.submit(write).await));
        }
        for (item, is_item, ticket) in tickets {
            let mut result = async { ticket?.await }.await.map(|(position, _)| position);
            if let Some(request) = result.as_ref().err().and_then(RequestError::request)
                && self.random.below(2) == 0
            {
                result = self.client.resolve(request).await.map(|(position, _)| position);
            }
            let is_rejected = matches!(result, Err(RequestError::Rejected { .. }));
            let is_as_expected = if is_item.is_some() { result.is_ok() } else { is_rejected };
            assert!(is_as_expected || self.weather == Weather::Storm, "{item} got {result:?}");
            assert!(
                if is_item.is_some() { !is_rejected } else { result.is_err() },
                "{item} got {result:?}"
            );
            if is_item == Some(true) {
                self.results.insert(item, result);
            }
        }
    }

    async fn read(&mut self, client: &RemoteClient<NewerLedger>) {
        if self.random.below(12) == 0 {
            let bytes = self.large();
            let answer =
                client.query(Report(bytes, String::new())).await.map(|answer| answer.len());
            assert!(
                answer == Ok(bytes) || self.weather == Weather::Storm,
                "a query got {answer:?}"
            );
        }
        match client.query(Items).await {
            Ok(seen) => {
                let is_missing = |(item, result): &(&u64, &Result<usize, _>)| {
                    result.as_ref().is_ok_and(|at| seen.get(*at) != Some(item))
                };
                assert_eq!(
                    self.results.iter().find(is_missing),
                    None,
                    "a query misses an acknowledged write"
                );
            }
            Err(error) if self.weather != Weather::Storm => panic!("a query got {error:?}"),
            Err(RequestError::Refused { .. }) => self.connect_again().await,
            Err(_) => {}
        }
    }

    async fn connect_again(&mut self) {
        if let Ok(client) = connect_newer(&self.network).await {
            self.client = client;
        }
    }

    /// Makes a call that must succeed. An earlier request that is still in flight may end its session once.
    async fn recover(&mut self) {
        let (last, add) = (self.first + PER_CLIENT - 1, |item| NewerWrite::Add(item));
        let first = self.client.with_deadline(LONG).request(add(last - 1)).await;
        if let Err(RequestError::Refused { .. }) = first {
            self.connect_again().await;
        }
        self.results.insert(last - 1, first.map(|(position, _)| position));
        let (position, _) = self.client.request(add(last)).await.expect("every client recovers");
        self.results.insert(last, Ok(position));
    }
}

fn check(results: &Results, log: &[u64]) {
    for client in log.iter().map(|item| item / PER_CLIENT) {
        let own: Vec<_> = log.iter().filter(|item| *item / PER_CLIENT == client).collect();
        assert!(own.is_sorted_by(|a, b| a < b), "executed twice or out of order: {own:?}");
    }
    for (item, result) in results {
        match result {
            Ok(position) => assert_eq!(log.get(*position), Some(item), "a wrong reply"),
            Err(RequestError::ReplyGone) => assert!(log.contains(item), "{item} was not executed"),
            Err(RequestError::Conflict) => panic!("{item} has a conflict"),
            Err(error) if error.outcome() == Outcome::NotExecuted => {
                assert!(!log.contains(item), "{item} was executed despite: {error}");
            }
            Err(_) => {}
        }
    }
}

/// Crashes, isolates or replaces a replica, or restores the state into a new cluster.
async fn storm(cluster: &mut Arc<Cluster<Ledger>>, network: &Network, random: &mut Random) {
    let primary = cluster.primary().await.unwrap();
    let victim = if random.below(2) == 0 { primary } else { random.pick(cluster.ids()) };
    match random.below(5) {
        0 | 1 => {
            cluster.crash(victim).await.unwrap();
            sleep(random.millis(1500)).await;
            cluster.restart(victim).await.unwrap();
        }
        2 => {
            cluster.isolate(victim).unwrap();
            sleep(random.millis(4000)).await;
            cluster.heal();
        }
        3 => {
            cluster.crash(victim).await.unwrap();
            cluster.wipe(victim).unwrap();
            cluster.replace(victim).await.unwrap();
        }
        _ => {
            // No request may be executed between the copy and the end of the old group.
            network.close();
            for id in cluster.ids() {
                cluster.crash(*id).await.unwrap();
            }
            for id in cluster.ids() {
                cluster.restart(*id).await.unwrap();
            }
            let mut config = config(2);
            config.cluster = ClusterId(random.below(u64::MAX));
            let state = Ledger(items(cluster).await);
            let copy =
                Cluster::builder(3, move || state.clone()).config(config).seed(random.below(99));
            *cluster = Arc::new(copy.start().await.unwrap());
            network.lead_to(cluster, with_queries);
        }
    }
    cluster.await_convergence().await.unwrap();
}

/// What a run has done. `trace` covers the time and the place of every frame.
struct Run {
    results: Results,
    log: Vec<u64>,
    trace: u64,
}

async fn run(seed: u64) -> Run {
    let mut random = Random(seed);
    let weather = random.pick(&[
        Weather::ShortLivedClients,
        Weather::Handovers,
        Weather::Storm,
        Weather::Storm,
    ]);
    let sessions_max = if weather == Weather::Storm { 2 } else { 6 };
    let (mut cluster, network) = start(3, config(sessions_max)).await;
    let (first, between_replicas) = (cluster.clone(), random.millis(4));
    let _delay = first.rule(move |_, _, _| Verdict::Delay(between_replicas));
    let mut workers = Vec::new();
    for index in 0..2 + random.below(3) {
        let line = Line::new(random.pick(&[1, 4, 1000]), ms(random.pick(&[0, 2, 40, 120, 500])));
        let network =
            if random.below(3) == 0 { network.balanced() } else { network.clone() }.over(&line);
        let (client, random) =
            (connect_newer(&network).await.unwrap(), Random(random.below(u64::MAX)));
        let (first, results) = (index * PER_CLIENT, Results::new());
        workers.push(Worker {
            network,
            line,
            client,
            random,
            weather,
            first,
            results,
            useful_bytes: 0,
        });
    }
    let (trace, began) = (Arc::new(Mutex::new(DefaultHasher::new())), Instant::now());
    let (frames, mut faults, rarity) = (trace.clone(), Random(!seed), random.pick(&[30, 100, 400]));
    network.set_rule(move |frame| {
        (frame, began.elapsed()).hash(&mut *frames.lock().unwrap());
        match faults.below(rarity) {
            3 | 4 => Fault::Delay(faults.millis(300)),
            _ if weather != Weather::Storm => Fault::None,
            0 => Fault::Cut(faults.below(80) as usize),
            1 => Fault::HalfOpen,
            2 => Fault::Late(faults.millis(1500)),
            _ => Fault::None,
        }
    });
    let working: JoinSet<_> = workers.into_iter().map(Worker::work).collect();
    for _ in 0..4 {
        sleep(random.millis(3000)).await;
        match weather {
            Weather::ShortLivedClients => {
                for _ in 0..sessions_max {
                    cluster.client().request(Write::Pad(String::new())).await.unwrap();
                }
            }
            Weather::Handovers => {
                let primary = cluster.handle(cluster.primary().await.unwrap()).unwrap();
                primary.hand_over(None).await.unwrap();
            }
            Weather::Storm => storm(&mut cluster, &network, &mut random).await,
        }
    }
    let mut workers = working.join_all().await;
    // After an eviction, the requests in flight are sent again.
    for Worker { line, useful_bytes, .. } in
        workers.iter().filter(|_| weather == Weather::ShortLivedClients)
    {
        assert!(
            line.carried() < 3 * useful_bytes + 100_000,
            "{} bytes for {useful_bytes}",
            line.carried()
        );
    }
    network.heal();
    // Long enough for half-open connections to time out, and for abandoned requests to be executed.
    sleep(Duration::from_secs(10)).await;
    // The group serves without one replica, so every client must find its way to the others.
    let cut_off = random.pick(cluster.ids());
    cluster.isolate(cut_off).unwrap();
    for worker in &mut workers {
        worker.recover().await;
    }
    cluster.heal();
    let (results, log) =
        (workers.into_iter().flat_map(|it| it.results).collect(), items(&cluster).await);
    check(&results, &log);
    Run { results, log, trace: trace.lock().unwrap().finish() }
}

fn run_alone(seed: u64) -> Option<Run> {
    let runtime =
        || tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let run = std::panic::catch_unwind(|| runtime().unwrap().block_on(run(seed)));
    run.inspect_err(|_| println!("seed {seed} failed: VSR_SEED={seed} VSR_SEEDS=1 runs it again"))
        .ok()
}

/// `VSR_SEEDS=2000` runs more seeds, and `VSR_SEED` sets the first one.
#[test]
fn no_request_is_executed_twice_no_error_is_false_and_every_client_makes_progress() {
    let number =
        |name, default| std::env::var(name).map_or(default, |it| it.parse().expect("a number"));
    let (first, count, mut kinds) =
        (number("VSR_SEED", 0), number("VSR_SEEDS", 40), BTreeMap::new());
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let share =
        |start| (start..first + count).step_by(threads).filter_map(run_alone).collect::<Vec<_>>();
    let runs: Vec<_> = thread::scope(|scope| {
        let shares: Vec<_> =
            (first..).take(threads).map(|start| scope.spawn(move || share(start))).collect();
        shares.into_iter().flat_map(|share| share.join().unwrap()).collect()
    });
    assert_eq!(runs.len() as u64, count, "seeds that passed");
    for Run { results, log, .. } in runs {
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
    assert!(kinds.len() == 5 || count < 40, "the runs must reach every outcome: {kinds:?}");
}

#[test]
fn a_seed_always_gives_the_same_run() {
    let trace = |seed| run_alone(seed).map(|run| (run.trace, run.log)).expect("it passes");
    let traces = || (100..108).map(trace).collect::<Vec<_>>();
    let first = traces();
    assert_eq!(first, traces());
    assert_ne!(first[0], first[1]);
}
