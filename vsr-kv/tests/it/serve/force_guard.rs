//! `vsr-kv force` proceeds only if no replica of the group can still serve.

use super::{lost_majority::told, process::KvGroup};
use std::{fs, net::TcpListener};
use vsr_actor::{
    Cluster, FileLog, ReplicaId, Verdict,
    vsr_core::{Body, ClusterId},
};
use vsr_kv::store::{Operation, Store};
use vsr_test_support::free_ports;

impl KvGroup {
    fn force(&self, id: usize, more: &[&str]) -> (bool, String) {
        let data = self.data(id).display().to_string();
        let peers: Vec<&str> = self.peers.iter().flat_map(|peer| ["--peer", peer]).collect();
        told(&[&["force", "--yes", "--data", &data], &peers[..], more].concat())
    }

    /// Forms the group, writes a key that all replicas store, and stops them.
    fn form_and_stop(&self, more: &[String]) {
        let replicas: Vec<_> = (0..self.peers.len()).map(|id| self.start_with(id, more)).collect();
        replicas[0].set("a", "1");
        replicas.iter().for_each(|replica| assert_eq!(replica.value("a"), "1"));
        replicas.into_iter().for_each(|replica| assert_eq!(replica.terminate(), Some(0)));
    }
}

#[test]
fn a_serving_group_stops_force_although_it_is_a_minority_of_the_old_record() {
    let mut group = KvGroup::new();
    group.peers.extend((3..5).map(|id| format!("{id}=127.0.0.1:{}", free_ports(1))));
    group.form_and_stop(&[]);
    let (done, text) = group.force(0, &[]);
    assert!(done, "{text}");
    let first = group.start(0);
    first.set("a", "2");
    // With swapped addresses, R0 answers where R2 is expected.
    let swapped = [group.peers[2].replacen('2', "0", 1), group.peers[0].replacen('0', "2", 1)];
    for _ in 0..2 {
        let (done, text) = group.force(1, &[]);
        assert!(!done && text.contains("still running: R0 at 127.0.0.1:"), "{text}");
        group.peers[0].clone_from(&swapped[0]);
        group.peers[2].clone_from(&swapped[1]);
    }
    assert_eq!(first.value("a"), "2");
}

#[test]
fn wiped_replicas_do_not_stop_force() {
    let group = KvGroup::new();
    group.form_and_stop(&[]);
    let _wiped = [1, 2].map(|id| {
        fs::remove_dir_all(group.data(id)).expect("it exists");
        group.start(id)
    });
    let (done, text) = group.force(0, &[]);
    assert!(done && text.contains("R1 runs on an empty directory"), "{text}");
    assert_eq!(group.start(0).value("a"), "1");
}

#[test]
fn a_process_that_does_not_identify_itself_stops_force() {
    let group = KvGroup::new();
    let secret = group.directory.join("secret").display().to_string();
    fs::write(&secret, "s".repeat(64)).expect("writable");
    group.form_and_stop(&["--peer-secret-file".to_owned(), secret.clone()]);
    let (done, text) = group.force(0, &[]);
    assert!(!done && text.contains("give --peer-secret-file"), "{text}");

    // This is how a frozen replica looks.
    let address = group.peers[1].split_once('=').expect("an id").1;
    let _frozen = TcpListener::bind(address).expect("the replica has ended");
    let (done, text) = group.force(0, &["--peer-secret-file", &secret]);
    assert!(!done && text.contains(&format!("--assume-lost {address}")), "{text}");
    let (done, text) = group.force(0, &["--peer-secret-file", &secret, "--assume-lost", address]);
    assert!(done, "{text}");
    assert_eq!(group.refuses(0, &[]).0, Some(2), "it still needs its secret");
}

#[tokio::test]
async fn an_address_that_is_only_in_the_log_is_asked() {
    // R1 has moved to an address at which a replica of the cluster serves.
    let moved = KvGroup::alone();
    let serving = moved.start_with(0, &["--cluster-id".to_owned(), "7".to_owned()]);
    serving.await_ready();
    let address = moved.peers[0].split_once('=').expect("an id").1;

    // The primary has the change in its log, and never learns that it is committed.
    let (group, mut config) = (KvGroup::new(), vsr_actor::Config::default());
    config.cluster = ClusterId(7);
    let cluster =
        Cluster::builder(3, Store::default).config(config).data_dir(group.directory.join(""));
    let cluster = cluster.start().await.expect("a valid configuration");
    cluster.client().request(Operation::Size).await.expect("a reply");
    let primary = cluster.handle(cluster.primary().await.expect("a primary")).expect("it runs");
    let (proposed, mut is_proposed) = tokio::sync::watch::channel(false);
    let _rule = cluster.rule(move |_, _, message| {
        if matches!(&message.body, Body::Prepare { entry, .. } if entry.decides().is_some()) {
            proposed.send_replace(true);
        }
        if *proposed.borrow() { Verdict::Drop } else { Verdict::Deliver }
    });
    let change =
        || primary.change(primary.members().now.change().at(ReplicaId(1), address.to_owned()));
    tokio::select! {
        // A change is refused until the backups have confirmed that they are ready for it.
        () = async { loop { change().await.expect_err("it cannot commit"); tokio::task::yield_now().await } } => {}
        _ = is_proposed.wait_for(|it| *it) => {}
    }
    let id = primary.id().0 as usize;
    cluster.shutdown().await.expect("healthy replicas");
    fs::rename(group.directory.join(format!("replica-{id}")), group.data(id)).expect("it exists");
    let record = FileLog::new(group.data(id)).record().expect("readable").expect("a replica");
    assert!(record.membership.is_some_and(|it| it.places.is_empty()));

    let (done, text) = group.force(id, &[]);
    assert!(!done && text.contains(address), "{text}");
}
