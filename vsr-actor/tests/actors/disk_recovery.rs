//! Recovery accepts every good input, only reads it, and brings back nothing that was erased.

use super::{
    disk::files_in,
    disk_group::{DiskGroup, calm, files_with},
    workflows::Flows,
    *,
};
use crate::common::Directory;
use std::{collections::BTreeMap, fs};
use vsr_actor::{FileLog, Handle, ReplicaId, vsr_core::ClusterId};

#[tokio::test(start_paused = true)]
async fn forcing_from_a_directory_changes_none_of_its_files() {
    let source = Directory::new();
    let group = DiskGroup::start(1, &source.0, calm()).await;
    group.system.run("ada", [Note(1)]).await;
    group.erase_everywhere().await;
    group.shutdown().await;

    // An engine that opens here deletes this table as unfinished.
    let manifest = files_in(&source.0).into_iter().find(|file| file.ends_with("current")).unwrap();
    fs::write(manifest.with_file_name("tables/999"), "torn").unwrap();
    let contents = || {
        BTreeMap::from_iter(
            files_in(&source.0).iter().map(|file| (file.clone(), fs::read(file).unwrap())),
        )
    };
    let before = contents();

    let target = Directory::new();
    let log = FileLog::new(&target.0);
    log.force_from(source.0.join("replica-0"), ReplicaId(0), ClusterId(9), Flows::default())
        .await
        .unwrap();
    assert!(contents() == before);
    assert!(!files_in(&target.0).iter().any(|file| file.is_symlink()));
    assert!(!files_with("ada", &target.0).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_binary_that_reads_none_of_the_timers_accepts_its_own_backup() {
    #[derive(Default, Serialize, Deserialize)]
    struct Later(Probe);

    impl Actor for Later {
        const NAME: &str = Probe::NAME;
        type Message = bool;
        type Reply = ();

        fn handle_commit(&mut self, _: &mut ActorContext<Self>, _: bool) {}
    }

    let directory = Directory::new();
    let replica: Handle<Actors<Probe>> = started(&directory, false).await;
    ActorSystem::new(replica.client()).run("ada", [timer("later", 9_000_000, [])]).await;
    let backup = directory.0.join("backup");
    replica.backup(&backup, |_| ()).await.unwrap();

    Actors::<Later>::verify_backup(&backup, |_, _| ()).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_has_lost_its_log_repeats_the_erasure() {
    const CUSTOMER: &str = "ada@example.com";

    let directory = Directory::new();
    let group = DiskGroup::start(3, &directory.0, calm()).await;
    group.system.run(CUSTOMER, [Note(1)]).await;
    group.system.run(CUSTOMER, [Delete]).await;
    group.erase_everywhere().await;

    let id = ReplicaId(2);
    group.cluster.crash(id).await.unwrap();
    group.cluster.lose_log(id).unwrap();
    group.cluster.restart(id).await.unwrap();
    group.cluster.await_convergence().await.unwrap();

    group.until_erased(id, 0).await;
    assert_eq!(files_with(CUSTOMER, &directory.0), [""; 0]);
}
