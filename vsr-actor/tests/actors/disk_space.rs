//! The files follow the live records, and not their history.
//!
//! The tests are large because below 256 MiB, each compaction rewrites everything anyway.

use super::{
    disk::{HOUR, files_in},
    disk_group::{DAY, drowsy},
    *,
};
use crate::common::Directory;
use futures_util::{StreamExt, stream};
use std::{fs, ops::Range};

const MB: u64 = 1_000_000;

/// One large value stands for thousands of small ones. The engine does not compress it.
const VALUE_BYTES: usize = 200_000;

#[derive(Default, Serialize, Deserialize)]
struct Order(String);

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Action {
    Fill,
    Pay,
    Remove,
}

impl Actor for Order {
    const NAME: &str = "order";
    type Message = Action;
    type Reply = String;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, action: Action) -> String {
        match action {
            Action::Fill => self.0 = "x".repeat(VALUE_BYTES),
            Action::Pay => return "x".repeat(VALUE_BYTES),
            Action::Remove => cx.delete(),
        }
        String::new()
    }
}

async fn start_shop(directory: &Directory) -> (Cluster<Actors<Order>>, ActorSystem) {
    let builder = Cluster::builder(1, Actors::default).config(drowsy()).data_dir(&directory.0);
    let cluster = builder.start().await.unwrap();
    let system = ActorSystem::new(cluster.client());
    (cluster, system)
}

async fn call_each(system: &ActorSystem, numbers: Range<u64>, action: Action) {
    let call = |number| async move {
        let order = system.actor::<Order>(format!("order-{number:09}"));
        let order =
            if let Action::Pay = action { order.with_idempotency_key("pay") } else { order };
        order.request(action).await.unwrap();
    };
    stream::iter(numbers).for_each_concurrent(16, call).await;
}

async fn record_file_bytes(directory: &Directory) -> u64 {
    // Virtual time stands still while a job changes the files.
    sleep(SECOND).await;

    let files = files_in(&directory.0.join("replica-0/actor-records"));
    files.iter().flat_map(fs::metadata).map(|metadata| metadata.len()).sum()
}

/// Idempotency keys sort by their actor's key, so compaction never returns to those of older orders.
#[tokio::test(start_paused = true)]
#[ignore = "writes several GB"]
async fn idempotency_keys_on_ascending_ids_do_not_fill_the_disk() {
    const ORDERS_PER_ROUND: u64 = 275;
    const BYTES_PER_DAY: u64 = 6 * ORDERS_PER_ROUND * VALUE_BYTES as u64;

    let directory = Directory::new();
    let (_cluster, system) = start_shop(&directory).await;

    // They end before the weekly erasure, which would free the space too.
    for round in 0..38 {
        call_each(&system, round * ORDERS_PER_ROUND..(round + 1) * ORDERS_PER_ROUND, Action::Pay)
            .await;
        sleep(4 * HOUR).await;

        let used = record_file_bytes(&directory).await;
        let live = system.stats().await.unwrap().stored_bytes;
        assert!(
            used <= 3 * live.max(BYTES_PER_DAY),
            "round {round}: {used} bytes of files for {live}"
        );
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "writes about 1 GB"]
async fn deleting_actors_frees_their_space_within_eight_days() {
    let directory = Directory::new();
    let (_cluster, system) = start_shop(&directory).await;
    call_each(&system, 0..1800, Action::Fill).await;
    assert!(record_file_bytes(&directory).await > 270 * MB);

    call_each(&system, 0..1800, Action::Remove).await;
    sleep(8 * DAY).await;

    let used = record_file_bytes(&directory).await;
    assert!(used < MB, "the files still have {used} bytes");
}
