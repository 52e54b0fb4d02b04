//! Three servers and two front ends under load, with kills, a lost disk and a rolling upgrade.
//!
//! `CHAOS_SEED` changes the choices of the users and the order of the faults. Timing still varies.

mod check;
mod faults;
mod load;

use crate::{
    http::{Events, get},
    process::Site,
};
use check::{History, Violation};
use faults::{FRONTS, Faults};
use load::{BIDDERS, LAST, Load, wallet};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{sync::atomic::Ordering::SeqCst, thread};
use vsr_test_support::{Random, until};

/// A wallet of either release.
#[derive(Serialize, Deserialize)]
struct StoredWallet {
    cents: u64,
    declined_top_ups: u64,
    #[serde(default)]
    given: u64,
}

/// Stops the users when the test fails, because the scope would wait for them forever.
struct Abort<'a>(&'a Load);

impl Drop for Abort<'_> {
    fn drop(&mut self) {
        self.0.is_aborted.store(true, SeqCst);
    }
}

/// Waits until no open auction, message or effect is left.
fn await_idle(site: &Site) {
    let stats = until(|| {
        let stats = site.operate(async |system| system.stats().await);

        // Each top-up that has ended keeps one timer, for its expiry.
        let expiries =
            stats.workflows.get("top-up").map_or(0, |sagas| sagas.completed + sagas.failed);
        let work = stats.timers - expiries + stats.queued_messages + stats.pending_effects;
        if work == 0 { Ok(stats) } else { Err(format!("work is left: {stats:?}")) }
    });
    assert_eq!((stats.dead_letters, stats.failures_total), (0, 0));
}

/// Runs the users during `script`. Returns the history, and the number of interrupted requests.
fn run(is_careless: bool, script: impl FnOnce(&mut Faults<'_>, &mut Random)) -> (History, u64) {
    let seed =
        std::env::var("CHAOS_SEED").map_or(1, |seed| seed.parse().expect("CHAOS_SEED is a number"));
    println!("CHAOS_SEED={seed}");
    let (site, mut random) = (Site::new(3), Random(seed));
    let (_mock, load) =
        (site.start_mock(), &Load { fronts: site.fronts, is_careless, ..Load::default() });
    let mut faults = Faults::start(&site, load);
    let start = &until(|| {
        let mut events = Events::open(site.fronts[0], "", None).expect("it listens");
        std::iter::from_fn(|| events.next().ok())
            .find_map(|frame| frame.id)
            .ok_or("no position".into())
    });
    load.open(&mut random, "first", 2);
    for index in 0..BIDDERS {
        load.request(
            &mut random,
            "top-ups",
            "first",
            json!({ "wallet": wallet(index), "cents": 2000 }),
        );
    }

    let (watchers, events) = thread::scope(|scope| {
        let _abort = Abort(load);
        let watchers =
            [0, 1, 0].map(|front| scope.spawn(move || load.watch(front, start, !is_careless)));
        let users = (0..=BIDDERS).map(|index| {
            let random = random.fork();
            scope.spawn(
                move || if index < BIDDERS { load.bid(random, index) } else { load.sell(random) },
            )
        });
        let users: Vec<_> = users.collect();
        faults.await_bids(100);
        script(&mut faults, &mut random);
        faults.report("the last fault is over");

        load.is_over.store(true, SeqCst);
        users.into_iter().for_each(|user| user.join().expect("the user got valid answers"));
        await_idle(&site);
        load.open(&mut random, LAST, 1);
        await_idle(&site);
        let reference = scope.spawn(|| load.watch(0, start, true));
        let is_done = || reference.is_finished() && watchers.iter().all(|it| it.is_finished());
        until(|| if is_done() { Ok(()) } else { Err("a watcher misses the last event".into()) });
        let join = |watcher: thread::ScopedJoinHandle<'_, _>| {
            watcher.join().expect("the frames are valid")
        };
        (watchers.map(join).into(), join(reference).events)
    });

    let wallets = site.operate(async |system| {
        let mut wallets = std::collections::BTreeMap::new();
        for name in system.list_by_name("wallet", None).await? {
            let stored = system.inspect("wallet", &name).await?.expect("it was listed");
            wallets.insert(name, json!(stored.state.decode::<StoredWallet>()?));
        }
        Ok(wallets)
    });
    let auctions = serde_json::from_value(get(site.fronts[1], "/api/auctions")).expect("a list");
    let ledger = get(site.mock, "/");
    let entries = |name: &str| ledger[name].as_object().expect("a map").values().cloned().collect();
    let (charges, webhooks) = (entries("charges"), entries("webhooks"));
    faults.finish();
    let acknowledged = load.acknowledged.lock().expect("no panic").clone();
    let history = History { acknowledged, charges, webhooks, events, watchers, auctions, wallets };
    let findings = history.check().0;
    // Failing here keeps the logs.
    assert!(is_careless || findings.is_empty(), "{findings:#?}");
    (history, load.interrupted.load(SeqCst))
}

#[test]
#[ignore = "takes a minute: see .ci/release"]
fn the_site_survives_kills_a_lost_disk_and_an_upgrade() {
    let (mut kills, mut failovers) = ([0; 5], 0);
    let (history, interrupted) = run(false, |faults, random| {
        faults.crash_each_role(random);
        faults.replace_disk();
        faults.crash_each_role(random);
        faults.crash_all_servers();

        let first = random.below(3) as usize;
        faults.upgrade(first);
        faults.upgrade(FRONTS[0]);
        faults.crash_each_role(random);
        faults.upgrade((first + 1) % 3);
        faults.let_both_releases_lead();
        faults.expect_gift_to_be_refused();
        faults.upgrade((first + 2) % 3);
        // The second front end still has the old types, now that the new ones are active.
        faults.crash_each_role(random);
        faults.upgrade(FRONTS[1]);
        faults.allow_gifts();

        faults.crash_all_servers();
        while faults.kills.iter().sum::<u64>() < 30 {
            faults.crash_each_role(random);
        }
        (kills, failovers) = (faults.kills, faults.failovers);
    });

    let repeated = |entries: &[Value]| entries.iter().filter(|it| it["attempts"] != 1).count();
    let late = history.bids("Refunded").filter(|(_, auction)| auction["is_open"] == false).count();
    let reconnects =
        history.watchers.iter().map(|it| it.connections - 1).min().expect("there are watchers");
    // A run in which little happened would prove little.
    for (what, count, least) in [
        ("kills of servers", kills[..3].iter().sum::<u64>() as usize, 15),
        ("kills of front ends", kills[3..].iter().sum::<u64>() as usize, 8),
        ("failovers", failovers as usize, 5),
        ("interrupted requests", interrupted as usize, 1),
        ("auctions", history.auctions.len(), 20),
        ("accepted bids", history.bids("Accepted").count(), 300),
        ("bids that were too low", history.bids("Refunded").count() - late, 20),
        ("bids that were too late", late, 20),
        ("gifts", history.requests("gifts").count(), 10),
        ("charges", history.charges.len(), 30),
        ("declined charges", history.charges.iter().filter(|it| it["status"] == 402).count(), 1),
        ("repeated charges", repeated(&history.charges), 5),
        ("repeated webhooks", repeated(&history.webhooks), 3),
        ("events for each watcher", history.events.len(), 1000),
        ("reconnects of each watcher", reconnects as usize, 4),
    ] {
        println!("{count:>6} {what}");
        assert!(count >= least, "only {count} {what}");
    }
    assert!(
        history.watchers.iter().all(|it| it.resets == 0),
        "the group keeps all events of so short a run"
    );
}

#[test]
fn the_checker_finds_each_kind_of_damage() {
    run(false, |_, _| {}).0.expect_damage_to_be_found();
}

#[test]
#[ignore = "part of the chaos test: see .ci/release"]
fn careless_users_are_detected() {
    let (history, _) =
        run(true, |faults, _| FRONTS.into_iter().for_each(|front| faults.crash(front)));
    let found = history.check().0;
    assert!(
        found.contains_key(&Violation::BidDoubled) && found.contains_key(&Violation::WatcherGap),
        "{found:#?}"
    );
    assert!(
        !found.contains_key(&Violation::BidLost)
            && !found.contains_key(&Violation::MoneyNotConserved),
        "{found:#?}"
    );
}
