//! After a reconfiguration, every majority can still connect.

use super::{Addresses, PATIENCE};
use tokio::time::timeout;
use vsr_replica::{
    Change, ChangeError, Handle, MemoryStorage, ReplicaBuilder, ReplicaId, Tcp, TcpConfig,
    doc_example::Counter,
};

const FOUNDERS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];

struct Process {
    tcp: Tcp,
    replica: Handle<Counter>,
}

/// Starts a founder or a joiner with the default `TcpConfig`. Only founders are in the address book.
async fn start(id: u32, book: &Addresses, storage: MemoryStorage) -> Process {
    let id = ReplicaId(id);
    let tcp =
        Tcp::bind("127.0.0.1:0", TcpConfig::new(id, FOUNDERS), book.clone()).await.expect("a port");
    let builder = if FOUNDERS.contains(&id) {
        book.set(id, tcp.local_addr());
        ReplicaBuilder::new(id, FOUNDERS, Counter::default())
    } else {
        ReplicaBuilder::join(id, FOUNDERS, Counter::default())
    };
    let replica = tcp.start(builder.storage(storage)).await.expect("it starts");
    Process { tcp, replica }
}

/// Asks each replica in turn until the primary has made the change.
async fn change(group: &[&Process], steps: impl Fn(Change) -> Change) {
    let mut last: Option<ChangeError> = None;
    let changed = timeout(PATIENCE, async {
        for Process { replica, .. } in group.iter().cycle() {
            match replica.change(steps(replica.members().now.change())).await {
                Ok(_) => break,
                Err(error) => last = Some(error),
            }
        }
    });
    changed.await.unwrap_or_else(|_| panic!("the members do not change: {last:?}"));
}

async fn serves(process: &Process) {
    let served =
        timeout(PATIENCE, async { while process.replica.client().request(1).await.is_err() {} });
    served.await.unwrap_or_else(|_| panic!("no quorum: {:?}", process.tcp.peers()));
}

#[tokio::test]
async fn a_member_that_missed_a_change_lets_the_new_member_in() {
    let (book, disk) = (Addresses::default(), MemoryStorage::default());
    let fresh = |id| start(id, &book, MemoryStorage::default());
    let (first, second, third) =
        (fresh(0).await, fresh(1).await, start(2, &book, disk.clone()).await);
    serves(&third).await;
    third.replica.shutdown().await.expect("it runs");
    drop(third);
    let new = fresh(3).await;
    let (id, address) = (new.replica.id(), new.tcp.local_addr().to_string());
    change(&[&first, &second], |it| it.learner(id, &*address)).await;
    change(&[&first, &second], |it| it.instead_of(FOUNDERS[1], id)).await;
    serves(&new).await;
    drop((first, second));
    let _third = start(2, &book, disk).await;
    serves(&new).await;
}

#[tokio::test]
async fn voters_that_were_added_without_an_address_find_each_other() {
    let book = Addresses::default();
    let fresh = |id| start(id, &book, MemoryStorage::default());
    let (first, second, third) = (fresh(0).await, fresh(1).await, fresh(2).await);
    serves(&third).await;
    let (fourth, fifth) = (fresh(3).await, fresh(4).await);
    for (old, new) in [(&second, &fourth), (&third, &fifth)] {
        let (group, id) = ([&first, &second, &third, &fourth], new.replica.id());
        change(&group, |it| it.learner(id, "")).await;
        change(&group, |it| it.instead_of(old.replica.id(), id)).await;
        serves(new).await;
    }
    drop((first, second, third));
    serves(&fourth).await;
}
