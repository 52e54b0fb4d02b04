//! The limit on the work that a port has in flight through the log.

use super::*;
use crate::store::{Condition, Expiry, ExpiryCondition, When};
use bytes::Bytes;
use vsr_actor::Cluster;

const VALUE_BYTES: usize = 1_000_000;
/// How many values of that length fit into 16 MiB.
const VALUES_MAX: usize = 16;
const PIPELINE: usize = 1000;

struct Port {
    cluster: Arc<Cluster<Store>>,
    front: Front<InProcess>,
}

impl Port {
    /// Starts a group that stores `large` and `small`. They are written past the port, as a client of another
    /// port would write them.
    async fn start() -> Self {
        let cluster =
            Cluster::builder(3, Store::default).start().await.expect("a valid configuration");
        let cluster = Arc::new(cluster);
        cluster.primary().await.expect("a primary");
        let client = cluster.client_at(ReplicaId(0)).expect("it is there");
        for operation in [set("large", VALUE_BYTES), set("small", 100)] {
            client.request(operation).await.expect("a working group");
        }
        let front =
            Front::new(InProcess(cluster.clone()), ReplicaId(0), &client, Duration::from_secs(10));
        let port = Self { cluster, front };
        port.execute(expire("small")).await;
        port
    }

    async fn execute(&self, operation: Operation) -> Reply {
        self.front.submit(operation).await.expect("room").await.expect("a working group")
    }

    /// Stops all commits, submits the operations, and returns how many of them did not have to wait.
    async fn admitted(&self, operations: impl IntoIterator<Item = Operation>) -> usize {
        for id in [1, 2] {
            self.cluster.crash(ReplicaId(id)).await.expect("it runs");
        }
        let mut tickets = Vec::new();
        for operation in operations {
            let Ok(ticket) = timeout(Duration::from_secs(1), self.front.submit(operation)).await
            else {
                break;
            };
            tickets.push(ticket.expect("no error before the deadline"));
        }
        tickets.len()
    }
}

fn set(key: &'static str, bytes: usize) -> Operation {
    let (condition, expiry) = (Condition::Always, Expiry::Clear);
    Operation::Set {
        key: key.into(),
        value: vec![b'v'; bytes].into(),
        condition,
        get: false,
        expiry,
    }
}

fn expire(key: &'static str) -> Operation {
    Operation::Expire {
        key: key.into(),
        when: When::In(1 << 30),
        condition: ExpiryCondition::Always,
    }
}

/// Returns each short command that hashes or returns the value of `name`, alone and in a transaction.
fn commands_on(name: &'static str) -> Vec<Operation> {
    let (key, condition, expiry) = (|| Bytes::from(name), Condition::Missing, Expiry::Clear);
    let commands = [
        expire(name),
        Operation::Persist { key: key() },
        Operation::Append { key: key(), value: Bytes::new() },
        Operation::Get { key: key() },
        Operation::GetMany { keys: vec!["missing".into(), key()] },
        Operation::GetExpire { key: key(), expiry },
        Operation::GetDelete { key: key() },
        Operation::Set { key: key(), value: Bytes::new(), condition, get: true, expiry },
    ];
    let wrap = |command| Operation::Transaction { watched: Vec::new(), commands: vec![command] };
    commands.clone().into_iter().chain(commands.map(wrap)).collect()
}

#[tokio::test(start_paused = true)]
async fn short_commands_on_a_large_value_wait_for_each_other() {
    for command in commands_on("large") {
        let admitted = Port::start().await.admitted(vec![command.clone(); PIPELINE]).await;
        assert_eq!(admitted, VALUES_MAX, "{command:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn commands_on_a_small_value_do_not_wait_when_the_limit_is_reached() {
    let heavy = vec![expire("large"); VALUES_MAX];
    let light = commands_on("small").into_iter().cycle().take(PIPELINE);
    assert_eq!(
        Port::start().await.admitted(heavy.into_iter().chain(light)).await,
        VALUES_MAX + PIPELINE
    );
}

#[tokio::test(start_paused = true)]
async fn a_value_counts_while_its_writes_are_in_flight() {
    let append = Operation::Append { key: "new".into(), value: vec![b'v'; 400].into() };
    for (writes, reads_max) in
        [(vec![set("new", VALUE_BYTES)], VALUES_MAX), (vec![append; 200], 200)]
    {
        let (count, reads) = (writes.len(), vec![Operation::Get { key: "new".into() }; 500]);
        let admitted = Port::start().await.admitted(writes.into_iter().chain(reads)).await;
        assert!(
            (count + 1..=count + reads_max).contains(&admitted),
            "{admitted} with {count} writes"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn finished_commands_and_replaced_values_do_not_count() {
    let port = Port::start().await;
    port.execute(set("large", VALUE_BYTES)).await;
    // These replies stay unread, as with a slow client.
    let mut tickets = Vec::new();
    for _ in 0..2 * VALUES_MAX {
        tickets.push(port.front.submit(expire("large")).await.expect("room"));
    }
    port.execute(set("large", 1)).await;
    assert_eq!(port.admitted(vec![expire("large"); PIPELINE]).await, PIPELINE);
}

#[tokio::test(start_paused = true)]
async fn commands_on_many_keys_wait_for_each_other() {
    let get_many = Operation::GetMany { keys: vec!["small".into(); 500] };
    for (command, expected_max) in [(get_many, VALUES_MAX), (Operation::Flush, 64)] {
        let admitted = Port::start().await.admitted(vec![command; PIPELINE]).await;
        assert!((1..=expected_max).contains(&admitted), "{admitted}");
    }
}
