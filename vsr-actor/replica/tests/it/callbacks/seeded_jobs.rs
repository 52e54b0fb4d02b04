//! Draws faults around a server that runs jobs only as the primary.

use super::jobs::{MILLISECOND, Runner, SECOND, World};
use std::sync::Mutex;
use tokio::time::{sleep, timeout};
use vsr_replica::{Cluster, Config, Verdict};
use vsr_test_support::Random;

const SEEDS: u64 = 16;
const FAULTS: usize = 14;

/// A fault that does not apply, such as the crash of a replica that is down, is left out.
async fn inject_fault(cluster: &Cluster<Runner>, random: &mut Random) {
    let ids = cluster.ids().to_vec();
    let primary = cluster.statuses().into_iter().find(|status| {
        status.health.is_running() && status.protocol.is_primary && random.below(4) > 0
    });
    let victim = primary.map_or_else(|| random.pick(&ids), |status| status.protocol.replica);

    match random.below(9) {
        0 | 1 => _ = cluster.crash(victim).await,
        2 | 3 => _ = cluster.isolate(victim),
        4 => {
            for id in &ids {
                _ = cluster.crash(*id).await;
            }
            repair(cluster).await;
        }
        5 => {
            if let Ok(replica) = cluster.handle(victim) {
                _ = timeout(SECOND, replica.hand_over(None)).await;
            }
        }
        6 => {
            // A new address begins an epoch, which another replica or the same one may lead.
            if let Ok(replica) = cluster.handle(victim) {
                let address = format!("host-{}:1", random.below(1000));
                let change = replica.members().now.change().at(victim, address);
                _ = timeout(SECOND, replica.change(change)).await;
            }
        }
        _ => repair(cluster).await,
    }
}

async fn repair(cluster: &Cluster<Runner>) {
    cluster.heal();
    for id in cluster.ids() {
        cluster.running(*id).await.unwrap();
    }
}

async fn play(seed: u64) -> World {
    let mut random = Random(seed);
    let mut config = Config::default();
    config.seed = Some(seed);
    config.limits.snapshot_interval_ops = random.pick(&[20, 10_000]);
    config.limits.log_keep_ops = 10;
    config.limits.turn_ops_max = random.pick(&[3, 4096]);
    config.replicated.window = random.pick(&[2, 1024]);

    let world = World::default();
    let cluster = world.start(config).await;
    let latency_max = random.pick(&[2, 40]);
    let luck = Mutex::new(random.fork());
    let _network = cluster.rule(move |_, _, _| {
        let mut luck = luck.lock().unwrap();
        match luck.below(50) {
            0 => Verdict::Drop,
            _ => Verdict::Delay(MILLISECOND + luck.millis(latency_max)),
        }
    });

    let client = cluster.client();
    let add_jobs = async {
        for job in 0..u64::MAX {
            _ = world.add(&client, job).await;
            sleep(60 * MILLISECOND).await;
        }
    };
    let inject_faults = async {
        for _ in 0..FAULTS {
            sleep(random.millis(1500)).await;
            inject_fault(&cluster, &mut random).await;
        }
        repair(&cluster).await;
        sleep(3 * SECOND).await;
    };
    tokio::select! {
        biased;
        () = add_jobs => {}
        () = inject_faults => {}
    }

    sleep(10 * SECOND).await;
    cluster.shutdown().await.unwrap();
    world
}

#[tokio::test(start_paused = true)]
async fn no_job_is_missed_or_started_when_finished_and_nothing_commits_in_a_later_view() {
    let mut roles = 0;
    let mut repeated_starts = 0;

    for seed in 1..=SEEDS {
        let world = play(seed).await;
        let seen = world.seen();
        assert_eq!(seen.wrongs, [""; 0], "seed {seed}");

        let unfinished = seen.acknowledged.keys().find(|job| !seen.finished.contains_key(job));
        assert_eq!(unfinished, None, "seed {seed}");
        assert!(seen.acknowledged.len() > 5, "seed {seed}");

        roles += seen.roles as u64;
        repeated_starts += (seen.started.len() - seen.finished.len()) as u64;
    }
    assert!(roles > 4 * SEEDS && repeated_starts > 4 * SEEDS, "{roles}, {repeated_starts}");
}
