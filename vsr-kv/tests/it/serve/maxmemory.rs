//! `--maxmemory` in a group whose replicas have different limits.

use super::process::{KvGroup, Replica};
use std::fs;
use vsr_test_support::until_some;

fn await_metric(replica: &Replica, name: &str, value: u64) {
    let metrics = || replica.get("/metrics").1;
    let is_it = |line: &str| line.starts_with(name) && line.ends_with(&format!(" {value}"));
    until_some(|| metrics().lines().any(is_it).then_some(()), metrics);
}

#[test]
fn each_replica_applies_its_own_limit_and_all_keep_the_same_data() {
    let group = KvGroup::new();
    let file = group.directory.join("settings.toml").display().to_string();
    fs::write(&file, "maxmemory = '1kb'").expect("writable");
    let flags = [
        &["--config", &file][..],
        &["--config", &file, "--maxmemory", "1m"],
        &["--maxmemory", "0"],
    ];
    let start = |id: usize| {
        group.start_with(id, &flags[id].iter().map(|flag| flag.to_string()).collect::<Vec<_>>())
    };
    let replicas = [0, 1, 2].map(start);
    replicas.iter().for_each(Replica::await_ready);
    replicas[1].set("a", &"v".repeat(2000));
    replicas[2].set("b", "1");
    for (replica, limit) in replicas.iter().zip([1024, 1_000_000, 0]) {
        await_metric(replica, "vsr_kv_maxmemory_bytes", limit);
        await_metric(replica, "vsr_kv_store_bytes", 2643);
    }
    assert!(replicas[0].say("SET c 1")[0].starts_with("-OOM "));
    assert_eq!(replicas[0].value("b"), "1");
    // The delete counts at once, also at a replica that has not applied it yet.
    assert_eq!(replicas[1].say("DEL a"), [":1"]);
    replicas[0].set("c", "1");
}
