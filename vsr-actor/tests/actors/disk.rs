//! Actors in a data directory, on the real engine.

use super::*;
use crate::common::Directory;
use std::{
    fs,
    path::{Path, PathBuf},
};
use vsr_actor::{
    Backup, FileLog, Handle, ReplicaBuilder, ReplicaError, ReplicaId, StateMachine,
    actors::DiskLimits, vsr_core::ClusterId,
};

pub(super) const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/actors_v3");
const BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/actors_v3.backup");

pub(super) const ID: ReplicaId = ReplicaId(0);
pub(super) const HOUR: Duration = Duration::from_secs(3600);
const PROBES: u64 = 40;

/// No actor fits into the cache, and idle hours pass quickly.
pub(super) fn cold() -> Config {
    let mut config = config();
    (config.actor_memory_bytes, config.idle_heartbeat_interval) = (4000, Some(100 * SECOND));
    config
}

async fn group(directory: &Directory) -> (Cluster<Machine>, ActorSystem) {
    let cluster = Cluster::builder(3, Machine::default)
        .config(cold())
        .data_dir(&directory.0)
        .start()
        .await
        .unwrap();
    let system = ActorSystem::new(cluster.client());
    (cluster, system)
}

pub(super) async fn start_alone<M: StateMachine + Default>(
    directory: &Path,
    config: Config,
) -> Result<Handle<M>, ReplicaError> {
    let log = FileLog::new(directory).segment_bytes(1 << 14);
    let config = log.record().unwrap().into_iter().fold(config, |mut config, record| {
        config.cluster = record.cluster;
        config
    });
    ReplicaBuilder::new(ID, [ID], M::default()).config(config).storage(log).start().await
}

async fn alone(directory: &Path) -> (Handle<Machine>, ActorSystem) {
    let replica = start_alone(directory, cold()).await.unwrap();
    let system = ActorSystem::new(replica.client());
    (replica, system)
}

pub(super) fn data_of(directory: &Directory, id: ReplicaId) -> PathBuf {
    directory.0.join(format!("replica-{}", id.0))
}

fn first_steps(number: u64) -> Vec<Step> {
    vec![Grow(400), Note(number), Publish(number), timer("never", u64::MAX, [Panic])]
}

/// Gives each probe a key, two events, a timer and a patch, and deletes one more.
async fn fill(system: &ActorSystem) {
    system.limit(|it| it.idempotency_retention = Duration::MAX).await;
    system.set_disk_limits(disk_limits(|it| it.event_retention = Duration::MAX)).await.unwrap();
    system.run("deleted", [Note(0), timer("never", u64::MAX, [Panic])]).await;
    for number in 0..PROBES {
        system
            .probe(&number.to_string())
            .with_idempotency_key("once")
            .request(first_steps(number))
            .await
            .unwrap();
    }
    system.run("deleted", [Delete]).await;
    for number in 0..PROBES {
        system.run(&number.to_string(), [Note(1000), Publish(PROBES + number)]).await;
    }
}

pub(super) async fn assert_filled(system: &ActorSystem) {
    let stats = system.stats().await.unwrap();
    assert_eq!(
        [stats.actors["probe"], stats.timers, stats.idempotency_keys, stats.events / 2],
        [PROBES; 4]
    );
    let keys = system.list::<Probe>(None).await.unwrap();
    assert_eq!(system.list::<Probe>(Some(&keys[9])).await.unwrap(), keys[10..]);
    for key in &keys {
        let number = key.parse().unwrap();
        assert_eq!(
            system.probe(key).with_idempotency_key("once").request(first_steps(number)).await,
            Ok(1)
        );
        assert_eq!(system.notes(key).await, [number, 1000]);
    }
    assert_eq!(take(&mut system.probe("7").watch(Position::START), 2).await.0, [7, PROBES + 7]);
    assert_eq!(
        take(&mut system.watch::<Probe>(Position::START), 2 * PROBES as usize).await.0,
        numbers(0..2 * PROBES)
    );
    let events = system.overview("probe", "7").await.unwrap().events;
    assert!(events.iter().map(|it| it.event.decode::<u64>().unwrap()).eq([PROBES + 7, 7]));
}

fn disk_limits(change: impl FnOnce(&mut DiskLimits)) -> DiskLimits {
    let mut limits = DiskLimits::default();
    change(&mut limits);
    limits
}

/// Makes enough calls for all earlier changes to leave the memory.
pub(super) async fn pass_checkpoints(system: &ActorSystem) {
    for _ in 0..100 {
        system.run("nobody", [Delete]).await;
    }
    sleep(SECOND).await;
}

pub(super) fn files_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

pub(super) fn copy(from: &Path, to: &Path) {
    for file in files_in(from).into_iter().filter(|file| !file.ends_with("lock")) {
        let copy = to.join(file.strip_prefix(from).unwrap());
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::copy(file, copy).unwrap();
    }
}

/// Flips a bit in each stored actor with this text.
fn damage(directory: &Path, text: &str) {
    let mut flipped = 0;
    for file in files_in(&directory.join("actor-records")) {
        let mut bytes = fs::read(&file).unwrap();
        if let Some(at) = bytes.windows(text.len()).position(|window| window == text.as_bytes()) {
            (bytes[at], flipped) = (bytes[at] ^ 1, flipped + 1);
            fs::write(file, bytes).unwrap();
        }
    }
    assert!(flipped > 0, "{text} is on disk");
}

#[tokio::test(start_paused = true)]
async fn everything_is_read_from_the_disk_after_all_replicas_crash() {
    let directory = Directory::new();
    let (cluster, system) = group(&directory).await;
    fill(&system).await;
    assert_filled(&system).await;
    for id in cluster.ids() {
        cluster.crash(*id).await.unwrap();
    }
    for id in cluster.ids() {
        cluster.restart(*id).await.unwrap();
    }
    assert_filled(&system).await;
    let stats = system.stats().await.unwrap();
    assert!(stats.is_on_disk && stats.stored_bytes > 400 * PROBES, "{stats:?}");
    let sum =
        |actors: &Machine| actors.iter::<Probe>().map(|(_, probe)| probe.notes[0]).sum::<u64>();
    assert_eq!(cluster.client().read_linearizable(sum).await, Ok((0..PROBES).sum()));
    cluster.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_checkpoint_has_only_what_has_changed() {
    let directory = Directory::new();
    let (replica, system) = alone(&directory.0).await;
    fill(&system).await;
    pass_checkpoints(&system).await;
    replica.shutdown().await.unwrap();
    let snapshots = directory.files("", "snapshot-");
    assert!(
        snapshots.len() == 2
            && snapshots.iter().all(|file| file.metadata().unwrap().len() < 100 * PROBES)
    );
    let refused = Backup::load(&snapshots[0], Machine::default()).unwrap_err().to_string();
    assert!(refused.contains("only the changes to actors on disk. Use a backup"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn a_replaced_replica_gets_the_stream_and_serves_from_its_own_engine() {
    let directory = Directory::new();
    let (cluster, system) = group(&directory).await;
    fill(&system).await;
    for id in cluster.ids().to_vec() {
        cluster.replace(id).await.unwrap();
        cluster.await_convergence().await.unwrap();
    }
    assert_filled(&system).await;
    cluster.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_engine_of_a_state_that_a_transfer_has_replaced_is_removed() {
    let directory = Directory::new();
    let (cluster, system) = group(&directory).await;
    pass_checkpoints(&system).await;
    let behind = cluster.ids()[2];
    let engines = || fs::read_dir(data_of(&directory, behind).join("actor-records")).unwrap();
    let names = || engines().map(|entry| entry.unwrap().file_name()).collect::<Vec<_>>();
    let before = names();
    cluster.isolate(behind).unwrap();
    fill(&system).await;
    cluster.heal();
    cluster.await_convergence().await.unwrap();
    pass_checkpoints(&system).await;
    assert!(
        before.len() == 1 && names().len() == 1 && names() != before,
        "{before:?} {:?}",
        names()
    );
    cluster.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_backup_needs_no_copy_and_is_restored_to_disk_or_to_memory() {
    let (directory, files) = (Directory::new(), Directory::new());
    let (replica, system) = alone(&directory.0).await;
    fill(&system).await;
    fs::create_dir(&files.0).unwrap();
    replica.backup(files.0.join("written"), |_| ()).await.unwrap();
    let (mut reader, mut bytes) =
        (replica.backup_reader().await.unwrap().expect("it is on disk"), Vec::new());
    let length = reader.left();
    // Later checkpoints replace the one that it reads.
    system.run("0", [Delete]).await;
    pass_checkpoints(&system).await;
    while reader.left() > 0 {
        bytes.extend(reader.next_chunk(1000).unwrap());
        assert_eq!(directory.files("", "stage-"), [] as [PathBuf; 0]);
    }
    assert_eq!(bytes.len() as u64, length);
    fs::write(files.0.join("streamed"), bytes).unwrap();
    for file in ["written", "streamed"] {
        assert_restored(&files.0.join(file)).await;
        let (_, actors) = Backup::load(files.0.join(file), Machine::default()).unwrap();
        let stats = actors.stats();
        assert_eq!(
            [
                actors.iter::<Probe>().count() as u64,
                stats.timers,
                stats.idempotency_keys,
                stats.events / 2
            ],
            [PROBES; 4]
        );
    }
}

async fn assert_restored(from: &Path) {
    let restored = Directory::new();
    FileLog::new(&restored.0).force_from(from, ID, ClusterId(9), Machine::default()).await.unwrap();
    let (replica, system) = alone(&restored.0).await;
    assert_filled(&system).await;
    replica.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_survivor_is_forced_in_place_or_from_a_copy() {
    let directory = Directory::new();
    let (cluster, system) = group(&directory).await;
    fill(&system).await;
    cluster.await_convergence().await.unwrap();
    cluster.crash(ID).await.unwrap();
    cluster.shutdown().await.unwrap();
    let survivor = data_of(&directory, ID);
    assert_restored(&survivor).await;
    FileLog::new(&survivor).force(Machine::default()).await.unwrap();
    let (replica, system) = alone(&survivor).await;
    assert_filled(&system).await;
    replica.shutdown().await.unwrap();
    FileLog::new(&survivor).wipe().unwrap();
    assert_eq!(files_in(&survivor), [survivor.join("lock")]);
}

#[tokio::test(start_paused = true)]
async fn keys_and_events_stay_for_their_retention_and_no_longer() {
    let directory = Directory::new();
    let (_replica, system) = alone(&directory.0).await;
    // The limits for memory do not apply.
    system.limit(|it| (it.idempotency_bytes_max, it.event_bytes_max) = (1, 1)).await;
    let once = async || {
        system.probe("ada").with_idempotency_key("once").request(vec![Note(1), Publish(1)]).await
    };
    let first_event = async || {
        pass_checkpoints(&system).await;
        next(&mut system.probe("ada").watch(Position::START)).await
    };
    assert_eq!(once().await, Ok(1));
    pass_checkpoints(&system).await;
    sleep(23 * HOUR).await;
    assert_eq!(once().await, Ok(1));
    sleep(HOUR + 5 * SECOND).await;
    assert_eq!(system.stats().await.unwrap().idempotency_keys, 0);
    assert_eq!([once().await, once().await], [Ok(2), Ok(2)]);

    sleep(143 * HOUR).await;
    assert!(matches!(first_event().await, Watched::Event { .. }));
    sleep(HOUR).await;
    assert!(matches!(first_event().await, Watched::Reset));
    assert_eq!(system.stats().await.unwrap().events, 1);
}

#[tokio::test(start_paused = true)]
async fn a_full_budget_refuses_new_keys_and_drops_old_events() {
    let directory = Directory::new();
    let (_replica, system) = alone(&directory.0).await;
    system
        .set_disk_limits(disk_limits(|it| {
            (it.idempotency_disk_bytes_max, it.event_disk_bytes_max) = (1000, 3000)
        }))
        .await
        .unwrap();
    system.limit(|it| it.idempotency_retention = HOUR).await;
    let call = async |key: u64| {
        system.probe("ada").with_idempotency_key(key.to_string()).request(vec![Publish(key)]).await
    };
    let mut accepted = 0;
    // A key counts more while it is in memory.
    while call(accepted).await.is_ok() {
        accepted += 1;
        pass_checkpoints(&system).await;
    }
    let full = Failure::Overloaded { limit: "idempotency_disk_bytes_max".into() };
    assert_eq!((call(accepted).await, call(0).await), (Err(full.into()), Ok(0)));
    sleep(HOUR + 5 * SECOND).await;
    assert_eq!(call(accepted).await, Ok(0));

    for event in 0..100 {
        system.run("ada", [Publish(event)]).await;
    }
    pass_checkpoints(&system).await;
    assert!((2500..=3000).contains(&system.stats().await.unwrap().event_bytes));
    assert!(matches!(next(&mut system.probe("ada").watch(Position::START)).await, Watched::Reset));
}

#[tokio::test(start_paused = true)]
async fn stored_timers_fire_in_order_and_a_cancelled_one_does_not() {
    let directory = Directory::new();
    let (cluster, system) = group(&directory).await;
    system.limit(|it| it.deliveries_per_tick = 3).await;
    for number in 0..PROBES {
        system
            .run(&number.to_string(), [timer("t", 60_000 + number, [send("sum", [Note(number)])])])
            .await;
    }
    pass_checkpoints(&system).await;
    for number in (0..PROBES).step_by(2) {
        system.run(&number.to_string(), [CancelTimer("t".into())]).await;
    }
    cluster.crash(cluster.primary().await.unwrap()).await.unwrap();
    sleep(70 * SECOND).await;
    assert_eq!(system.notes("sum").await, (1..PROBES).step_by(2).collect::<Vec<_>>());
    let position = system.stats().await.unwrap().position;
    sleep(HOUR).await;
    assert_eq!(system.stats().await.unwrap().position, position, "no tick is left");
}

/// Stores the probe "rotten", whose block no other actor shares.
async fn store_rotten(system: &ActorSystem) -> &'static str {
    system.run("rotten", [Grow(9000), Note(1)]).await;
    pass_checkpoints(system).await;
    "xxxxxxxxxxxxxxxx"
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_needs_a_damaged_actor_stops_and_is_repaired_by_the_others() {
    let directory = Directory::new();
    let (cluster, system) = group(&directory).await;
    let (text, primary) = (store_rotten(&system).await, cluster.primary().await.unwrap());
    damage(&data_of(&directory, primary), text);
    assert_eq!(system.run("rotten", [Note(2)]).await, 2);
    let stopped = cluster.handle(primary).unwrap().join().await.unwrap_err().to_string();
    assert!(stopped.contains("fetches them from the other replicas"), "{stopped}");
    cluster.restart(primary).await.unwrap();
    cluster.await_convergence().await.unwrap();
    let notes = |actors: &Machine| actors.get::<Probe>("rotten").unwrap().notes;
    assert_eq!(
        cluster.handle(primary).unwrap().client().read_stale(notes).await.unwrap().value,
        [1, 2]
    );
    assert_eq!(system.stats().await.unwrap().failures_total, 0);
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_records_are_missing_or_older_than_its_log_fetches_the_state() {
    let (directory, old) = (Directory::new(), Directory::new());
    let (cluster, system) = group(&directory).await;
    let records = data_of(&directory, ID).join("actor-records");
    pass_checkpoints(&system).await;
    copy(&records, &old.0);
    fill(&system).await;
    for replacement in [Some(&old.0), None] {
        pass_checkpoints(&system).await;
        cluster.crash(ID).await.unwrap();
        fs::remove_dir_all(&records).unwrap();
        replacement.into_iter().for_each(|old| copy(old, &records));
        cluster.restart(ID).await.unwrap();
        cluster.await_convergence().await.unwrap();
        assert_filled(&ActorSystem::new(cluster.handle(ID).unwrap().client())).await;
    }
}

#[tokio::test(start_paused = true)]
async fn damage_that_no_call_needs_stops_nothing_but_holds_back_a_new_version() {
    let directory = Directory::new();
    let (replica, system) = alone(&directory.0).await;
    let text = store_rotten(&system).await;
    replica.shutdown().await.unwrap();
    damage(&directory.0, text);
    let replica = start_alone::<Actors<(Probe, Counter), 1>>(&directory.0, config()).await.unwrap();
    assert_eq!(ActorSystem::new(replica.client()).actor::<Counter>("ada").request(1).await, Ok(1));
    timeout(60 * SECOND, replica.join()).await.expect_err("the replica keeps running");
    assert_eq!(replica.members().now.version, 0);
    let refused = replica.backup(directory.0.join("backup"), |_| ()).await.unwrap_err().to_string();
    assert!(refused.contains("are damaged"), "{refused}");
    replica.shutdown().await.unwrap();

    fs::remove_dir_all(directory.0.join("actor-records")).unwrap();
    let refused = start_alone::<Machine>(&directory.0, config()).await.unwrap_err().to_string();
    assert!(
        refused.ends_with("This group has no other voter: restore it from a backup"),
        "{refused}"
    );
}

/// Creates more actors than a start decodes, all of which sort before a probe.
#[derive(Default, Serialize, Deserialize)]
struct Crowd;

impl Actor for Crowd {
    const NAME: &str = "crowd";
    type Message = u32;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, children: u32) {
        (0..children).for_each(|child| cx.send::<Self>(format!("{}/{child}", cx.key()), 0));
    }
}

#[derive(Default, Serialize, Deserialize)]
struct ChangedProbe {
    missing: u64,
}

impl Actor for ChangedProbe {
    const NAME: &str = "probe";
    type Message = ();
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, (): ()) {}
}

#[tokio::test(start_paused = true)]
async fn a_binary_that_cannot_decode_a_sleeping_actor_stops_before_its_version_is_active() {
    let directory = Directory::new();
    let replica =
        start_alone::<Actors<(Crowd, Probe)>>(&directory.0, Config::default()).await.unwrap();
    let system = ActorSystem::new(replica.client());
    system.run("sleeper", [Note(1)]).await;
    for parent in 0..13 {
        system.actor::<Crowd>(parent.to_string()).request(4000).await.unwrap();
    }
    system.until(|stats| stats.queued_messages == 0).await;
    replica.shutdown().await.unwrap();

    let changed = start_alone::<Actors<(Crowd, ChangedProbe), 1>>(&directory.0, Config::default())
        .await
        .unwrap();
    let stopped = changed.join().await.unwrap_err().to_string();
    assert!(
        stopped.contains("cannot decode the stored actors") && stopped.contains("sleeper"),
        "{stopped}"
    );
    assert_eq!(
        FileLog::new(&directory.0).record().unwrap().unwrap().membership.unwrap().version,
        0
    );
}

/// The log has only a patch, but the checkpoint holds the whole actor.
#[tokio::test(start_paused = true)]
async fn small_changes_to_large_cold_actors_stay_within_the_memory_budget() {
    let (directory, mut config) = (Directory::new(), Config::default());
    config.actor_memory_bytes = 1 << 20;
    let replica = start_alone::<Machine>(&directory.0, config.clone()).await.unwrap();
    let system = ActorSystem::new(replica.client());
    for number in 0..200 {
        system.run(&number.to_string(), [Grow(50_000)]).await;
    }
    replica.shutdown().await.unwrap();

    let replica = start_alone::<Machine>(&directory.0, config).await.unwrap();
    let system = ActorSystem::new(replica.client());
    for number in 0..200 {
        system.run(&number.to_string(), [SetBroken(true)]).await;
    }
    // This takes a checkpoint, all of which is in memory at once.
    drop(replica.backup_reader().await.unwrap());
    replica.shutdown().await.unwrap();
    let sizes =
        directory.files("", "snapshot-").into_iter().map(|file| file.metadata().unwrap().len());
    let largest = sizes.max().unwrap();
    assert!(largest <= 1 << 20, "one checkpoint has {largest} bytes");
}

/// A start that is killed, or that finds the disk full, leaves its engine behind in the same way.
#[tokio::test(start_paused = true)]
async fn starts_that_fail_to_load_a_stream_do_not_pile_up_engines() {
    let (directory, restored) = (Directory::new(), Directory::new());
    let replica = start_alone::<Actors<(Crowd, Probe)>>(&directory.0, cold()).await.unwrap();
    let system = ActorSystem::new(replica.client());
    system.run("sleeper", [Note(1)]).await;
    pass_checkpoints(&system).await;
    let backup = directory.0.join("backup");
    replica.backup(&backup, |_| ()).await.unwrap();
    replica.shutdown().await.unwrap();
    let machine = Actors::<(Crowd, Probe)>::default();
    FileLog::new(&restored.0).force_from(&backup, ID, ClusterId(9), machine).await.unwrap();
    for _ in 0..4 {
        if let Ok(changed) =
            start_alone::<Actors<(Crowd, ChangedProbe), 1>>(&restored.0, cold()).await
        {
            changed.join().await.unwrap_err();
        }
        sleep(SECOND).await;
    }
    let engines = fs::read_dir(restored.0.join("actor-records")).into_iter().flatten().count();
    assert!(engines <= 1, "{engines} engines are left");
}

#[tokio::test(start_paused = true)]
async fn two_readers_of_one_checkpoint_both_outlast_it() {
    let directory = Directory::new();
    let (replica, system) = alone(&directory.0).await;
    fill(&system).await;
    sleep(SECOND).await;
    let readers = [
        replica.backup_reader().await.unwrap().unwrap(),
        replica.backup_reader().await.unwrap().unwrap(),
    ];
    pass_checkpoints(&system).await;
    for mut reader in readers {
        while reader.left() > 0 {
            reader.next_chunk(1000).unwrap();
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct ShortProbe {
    notes: Vec<u8>,
    text: String,
    is_broken: bool,
}

impl Actor for ShortProbe {
    const NAME: &str = "probe";
    type Message = ();
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, (): ()) {}
}

#[tokio::test(start_paused = true)]
async fn a_new_version_also_decodes_the_actors_that_only_the_log_has_patched() {
    let (directory, crashed) = (Directory::new(), Directory::new());
    let (replica, system) = alone(&directory.0).await;
    system.run("patched", [Grow(1000), Note(1)]).await;
    replica.shutdown().await.unwrap();
    let replica = start_alone::<Machine>(&directory.0, Config::default()).await.unwrap();
    ActorSystem::new(replica.client()).run("patched", [Note(1000)]).await;
    sleep(SECOND).await;
    copy(&directory.0, &crashed.0);
    let stopped = match start_alone::<Actors<ShortProbe, 1>>(&crashed.0, Config::default()).await {
        Ok(changed) => timeout(60 * SECOND, changed.join()).await.expect("it stops").unwrap_err(),
        Err(error) => error,
    };
    assert!(stopped.to_string().contains("probe \"patched\""), "{stopped}");
}

#[tokio::test(start_paused = true)]
#[ignore = "writes the fixtures for a new format"]
async fn write_the_fixtures() {
    assert!(!Path::new(FIXTURE).exists(), "a released fixture must not change");
    let directory = Directory::new();
    let replica = start_alone::<Machine>(&directory.0, config()).await.unwrap();
    fill(&ActorSystem::new(replica.client())).await;
    replica.backup(BACKUP, |_| ()).await.unwrap();
    // A graceful stop would replace the log with a checkpoint.
    sleep(SECOND).await;
    copy(&directory.0, FIXTURE.as_ref());
}

#[tokio::test(start_paused = true)]
async fn a_directory_and_a_backup_of_format_3_open_whole() {
    let directory = Directory::new();
    copy(FIXTURE.as_ref(), &directory.0);
    assert_filled(&alone(&directory.0).await.1).await;
    assert_restored(BACKUP.as_ref()).await;
}

#[tokio::test(start_paused = true)]
async fn replicas_that_all_start_without_their_records_lose_nothing_once_those_are_back() {
    let directory = Directory::new();
    let (cluster, system) = group(&directory).await;
    fill(&system).await;
    pass_checkpoints(&system).await;
    for (from, to) in [("actor-records", "../aside"), ("../aside", "actor-records")] {
        for id in cluster.ids() {
            drop(cluster.crash(*id).await);
            let place = |name: &str| {
                data_of(&directory, *id).join(name.replace("aside", &format!("aside-{}", id.0)))
            };
            fs::rename(place(from), place(to)).unwrap();
        }
        for id in cluster.ids() {
            drop(cluster.restart(*id).await);
        }
        sleep(60 * SECOND).await;
    }
    assert_filled(&ActorSystem::new(cluster.client())).await;
}

#[tokio::test(start_paused = true)]
async fn a_disk_is_replaced_although_the_primary_has_damage() {
    let directory = Directory::new();
    let (cluster, system) = group(&directory).await;
    let (text, primary) = (store_rotten(&system).await, cluster.primary().await.unwrap());
    damage(&data_of(&directory, primary), text);
    let replaced = *cluster.ids().iter().find(|id| **id != primary).unwrap();
    cluster.replace(replaced).await.unwrap();
    cluster.await_convergence().await.unwrap();
    let notes = |actors: &Machine| actors.get::<Probe>("rotten").unwrap().notes;
    assert_eq!(
        cluster.handle(replaced).unwrap().client().read_stale(notes).await.unwrap().value,
        [1]
    );
}
