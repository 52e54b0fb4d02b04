//! What the keys of expired sagas cost on disk.

use super::{DAY, Shop, code::*, skip};
use crate::bank::{MINUTE, sleep};
use futures_util::{StreamExt, stream};
use std::{fs, ops::Range};
use vsr_actor::{
    Cluster, Config, ReplicaId,
    actors::{ActorSystem, workflows::WorkflowCounts},
};
use vsr_test_support::Directory;

/// Small, so that most actors are only on disk.
const MEMORY_BYTES: u64 = 2 << 20;

/// Its debit is refused, which is the quickest end.
const UNCOVERED: u64 = u64::MAX;

/// Those of all threads, from files and from the page cache.
fn bytes_read() -> u64 {
    let counters = fs::read_to_string("/proc/self/io").unwrap();
    counters.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse().ok()).unwrap()
}

/// A key has the length of a UUID.
async fn start_payouts(shop: &Shop, numbers: Range<u64>, cents: u64) {
    let start = async |number| {
        shop.payout(&format!("{number:036}")).start(of_ada(cents)).await.unwrap();
    };
    stream::iter(numbers).for_each_concurrent(256, start).await;
}

/// Also lets the events expire, so that a backup has only the keys.
async fn await_end_of_expiry(shop: &Shop) {
    loop {
        skip(30 * DAY).await;
        let stats = shop.system.stats().await.unwrap();
        if stats.workflows["payout"] == WorkflowCounts::default() && stats.events == 0 {
            return;
        }
    }
}

/// Returns the bytes that a list of ten sagas reads after so many have expired, and the size of a backup.
async fn measure(expired: u64) -> (u64, u64) {
    let directory = Directory::default();
    let mut config = Config::default();
    config.actor_memory_bytes = MEMORY_BYTES;
    config.client.deadline = DAY;
    let builder = Cluster::builder(1, App::default).config(config).data_dir(&*directory);
    let cluster = builder.start().await.unwrap();
    tokio::spawn(App::workflows(()).run_in(&cluster));

    let shop = Shop { system: ActorSystem::new(cluster.client()), cluster: None };
    shop.ada().invoke(Deposit { cents: 1_000_000 }).await.unwrap().unwrap();
    start_payouts(&shop, 0..expired, UNCOVERED).await;
    await_end_of_expiry(&shop).await;

    // A scan also reads deleted records, until a compaction or the regular erasure removes them.
    shop.system.erase().await.unwrap();
    start_payouts(&shop, expired..expired + 10, NEEDS_APPROVAL).await;
    sleep(MINUTE).await;

    let before = bytes_read();
    let page = shop.system.workflows("payout", None).await.unwrap();
    let last = page.last().map(|info| info.key.as_str());
    assert_eq!((page.len(), shop.system.workflows("payout", last).await), (10, Ok(Vec::new())));
    let read = bytes_read() - before;

    let backup = directory.join("backup");
    cluster.handle(ReplicaId(0)).unwrap().backup(&backup, |_| ()).await.unwrap();
    cluster.shutdown().await.unwrap();
    (read, fs::metadata(backup).unwrap().len())
}

#[tokio::test(start_paused = true)]
#[ignore = "counts the reads of its process, so .ci/release runs it alone"]
async fn a_list_of_ten_sagas_reads_no_more_after_ten_times_as_many_have_expired() {
    let (read_after_few, small_backup) = measure(20_000).await;
    let (read_after_many, large_backup) = measure(200_000).await;

    let key_bytes = (large_backup - small_backup) / 180_000;
    println!("read {read_after_few} and {read_after_many} bytes; a key takes {key_bytes} bytes");
    assert!(read_after_few.max(read_after_many) < 100_000);
}
