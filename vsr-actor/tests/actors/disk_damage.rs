//! Damaged records cost a replica neither its log nor its vote, and the tools for recovery name them.

use super::{
    disk::{ID, cold, data_of, files_in, pass_checkpoints},
    *,
};
use crate::common::Directory;
use std::{collections::BTreeMap, fs, path::PathBuf};
use vsr_actor::{
    ErrorChain, FileLog, ReplicaId,
    vsr_core::{ClusterId, Unready},
};

const IDS: [ReplicaId; 3] = [ID, ReplicaId(1), ReplicaId(2)];

struct Damageable {
    cluster: Cluster<Machine>,
    directory: Directory,
}

impl Damageable {
    /// Each replica has the note 1 of "ada" in a table.
    async fn start() -> Self {
        let directory = Directory::new();
        let builder = Cluster::builder(3, Machine::default).config(cold()).data_dir(&directory.0);
        let group = Self { cluster: builder.start().await.unwrap(), directory };

        group.through(ID).run("ada", [Grow(4000), Note(1)]).await;
        pass_checkpoints(&group.through(ID)).await;
        group
    }

    fn through(&self, id: ReplicaId) -> ActorSystem {
        ActorSystem::new(self.cluster.client_at(id).unwrap())
    }

    fn data(&self, id: ReplicaId) -> PathBuf {
        data_of(&self.directory, id)
    }

    async fn crash(&self, ids: &[ReplicaId]) {
        for id in ids {
            self.cluster.crash(*id).await.unwrap();
        }
    }

    async fn restart(&self, ids: &[ReplicaId]) {
        for id in ids {
            self.cluster.restart(*id).await.unwrap();
        }
    }

    /// Flips a bit of the largest table, at an offset that is computed from its size. Returns the table's number.
    fn flip_bit(&self, id: ReplicaId, offset: fn(usize) -> usize) -> String {
        let files = files_in(&self.data(id).join("actor-records"));
        let tables = files.iter().filter(|file| file.parent().unwrap().ends_with("tables"));
        let table = tables.max_by_key(|table| fs::metadata(table).unwrap().len()).unwrap();

        let mut bytes = fs::read(table).unwrap();
        let at = offset(bytes.len());
        bytes[at] ^= 128;
        fs::write(table, bytes).unwrap();
        table.file_name().unwrap().to_string_lossy().into_owned()
    }

    async fn own_notes(&self, id: ReplicaId) -> Vec<u64> {
        let replica = self.cluster.handle(id).unwrap();
        Wait::every(SECOND).until("it is ready", async || replica.status().is_ready()).await;
        sleep(SECOND).await;

        let notes = |actors: &Machine| actors.get::<Probe>("ada").unwrap().notes;
        replica.client().read_stale(notes).await.unwrap().value
    }
}

/// Each start reads the end of a table.
fn in_trailer(bytes: usize) -> usize {
    bytes - 12
}

fn in_data(bytes: usize) -> usize {
    bytes / 3
}

#[tokio::test(start_paused = true)]
async fn a_write_that_only_the_damaged_replica_has_survives() {
    let [damaged, lost, lagging] = IDS;
    let group = Damageable::start().await;
    group.crash(&[lagging]).await;
    group.through(damaged).run("ada", [Note(2)]).await;

    group.crash(&[damaged, lost]).await;
    group.cluster.wipe(lost).unwrap();
    group.flip_bit(damaged, in_trailer);
    group.restart(&[damaged, lagging]).await;

    assert_eq!(group.own_notes(lagging).await, [1, 2]);
    assert_eq!(group.own_notes(damaged).await, [1, 2]);
    assert_eq!(group.through(damaged).run("ada", [Note(3)]).await, 3);
}

#[tokio::test(start_paused = true)]
async fn two_damaged_replicas_wait_for_the_third_and_fetch_from_it() {
    let group = Damageable::start().await;
    group.through(ID).run("ada", [Note(2)]).await;
    group.crash(&IDS).await;
    group.flip_bit(IDS[0], in_trailer);
    fs::remove_dir_all(group.data(IDS[1]).join("actor-records")).unwrap();

    group.restart(&IDS[..2]).await;
    sleep(60 * SECOND).await;
    for id in &IDS[..2] {
        let replica = group.cluster.handle(*id).unwrap();
        assert_eq!(replica.status().protocol.unready, Some(Unready::Damaged));

        let read = replica.client().read_stale(|actors: &Machine| actors.get::<Probe>("ada")).await;
        assert!(read.is_err(), "a replica without its actors has answered {read:?}");
    }

    group.restart(&IDS[2..]).await;
    for id in IDS {
        assert_eq!(group.own_notes(id).await, [1, 2]);
    }

    // The repair is on their disks.
    group.crash(&IDS).await;
    group.restart(&IDS[..2]).await;
    assert_eq!(group.own_notes(ID).await, [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn inspect_and_force_name_the_damaged_file_and_change_nothing() {
    let group = Damageable::start().await;
    group.crash(&IDS).await;
    let log = FileLog::new(group.data(ID));
    assert_eq!(log.inspect().unwrap().unwrap().records_damage, None);

    let table = group.flip_bit(ID, in_data);
    let contents = || {
        let files = files_in(&group.data(ID)).into_iter();
        BTreeMap::from_iter(files.map(|file| (file.clone(), fs::read(file).unwrap())))
    };
    let before = contents();
    let found = log.inspect().unwrap().unwrap();
    assert!(contents() == before);
    assert_eq!(found.damage, None);

    let target = Directory::new();
    let copy = FileLog::new(&target.0);
    let forced = copy.force_from(group.data(ID), ID, ClusterId(9), Machine::default()).await;
    let error = ErrorChain(&forced.unwrap_err()).to_string();

    for text in [found.records_damage.unwrap(), error] {
        assert!(text.contains(&format!("tables/{table}")), "{text}");
        assert!(text.contains(&group.data(ID).display().to_string()), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn inspect_misses_neither_absent_nor_outdated_records() {
    let group = Damageable::start().await;
    let records = group.data(ID).join("actor-records");
    let earlier = Directory::new();
    disk::copy(&records, &earlier.0);
    group.through(ID).run("ada", [Note(2)]).await;
    pass_checkpoints(&group.through(ID)).await;
    group.crash(&IDS).await;

    let damage = || FileLog::new(group.data(ID)).inspect().unwrap().unwrap().records_damage;
    fs::remove_dir_all(&records).unwrap();
    assert!(damage().is_some());

    disk::copy(&earlier.0, &records);
    assert!(damage().is_some());
}

#[tokio::test(start_paused = true)]
async fn inspect_does_not_take_a_failed_read_for_damage() {
    let group = Damageable::start().await;
    group.crash(&IDS).await;

    // Unlike a missing permission, a link to itself fails for root too.
    let records = group.data(ID).join("actor-records");
    fs::remove_dir_all(&records).unwrap();
    std::os::unix::fs::symlink(&records, &records).unwrap();

    let found = FileLog::new(group.data(ID)).inspect().unwrap().unwrap();
    assert_eq!(found.records_damage, None);
    assert!(found.records_unchecked.unwrap().contains("actor-records"));
}
