//! A data directory and a backup that release `34a88bf` wrote. Both must keep opening, with nothing lost,
//! also when the next version switches them to format 2.
//!
//! The group has activated version 1. Its deliveries are paused, so that due timers and queued messages are
//! still there when a test looks for them.

use super::{gateway::Gateway, *};
use crate::common::Directory;
use std::{fs, path::Path};
use vsr_actor::{
    FileLog, Handle, ReplicaBuilder, ReplicaId, Snapshot, StateMachine,
    actors::{ActorTypes, EffectConfig, EffectStatus},
    vsr_core::ClusterId,
};

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/actors_34a88bf");
const BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/actors_34a88bf.backup");

const ID: ReplicaId = ReplicaId(0);
const SNAPSHOT_INTERVAL: u64 = 64;

/// The two probes, named after the part of the directory that holds their timers, effects, keys and events.
const KEYS: [&str; 2] = ["in the snapshot", "in the log"];

/// The length of each probe's text, which makes it a large actor.
const TEXT_BYTES: usize = 2000;

const RETRIED: u64 = 1;
const FIRED: u64 = 2;
const DELIVERED: u64 = 3;

// What the release answered when it wrote the fixture. The snapshot ends with op 64.
const POSITION: &str = "c9813e1dbf9a5d85-78-0";
const DIGEST: u128 = 7_964_813_912_422_708_124;
const RANDOM_NOTES: [u64; 2] = [3_229_568_817_106_214_489, 1_576_611_824_888_385_441];
const EVENT_POSITIONS: [&str; 2] = ["c9813e1dbf9a5d85-9-1", "c9813e1dbf9a5d85-77-1"];
const PAYMENT_KEYS: [&str; 2] = ["c9813e1dbf9a5d85-9-2", "c9813e1dbf9a5d85-77-2"];
const LETTER_KEYS: [&str; 2] = ["c9813e1dbf9a5d85-9-3", "c9813e1dbf9a5d85-77-3"];

type Types = (Probe, Counter);

async fn open<T: ActorTypes, const VERSION: u32>(
    directory: &Path,
    cluster: ClusterId,
) -> (Handle<Actors<T, VERSION>>, ActorSystem) {
    let mut config = config();
    (config.cluster, config.limits.snapshot_interval_ops) = (cluster, SNAPSHOT_INTERVAL);
    let log = FileLog::new(directory).segment_bytes(1 << 14);
    let replica =
        ReplicaBuilder::new(ID, [ID], Actors::default()).config(config).storage(log).start();
    let replica = replica.await.unwrap();
    let system = ActorSystem::new(replica.client());
    let mut members = replica.watch_members();
    while members.latest().now.version < VERSION {
        timeout(60 * SECOND, members.next()).await.expect("the version is activated").unwrap();
    }
    (replica, system)
}

fn copy_of(directory: impl AsRef<Path>) -> Directory {
    let copy = Directory::new();
    fs::create_dir_all(&copy.0).unwrap();
    for file in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), copy.0.join(file.file_name())).unwrap();
    }
    copy
}

/// Makes the call that each probe has received with an idempotency key.
async fn keyed_call(system: &ActorSystem, key: &str) -> Result<usize, ActorError> {
    let steps = vec![
        NoteRandom,
        Grow(TEXT_BYTES),
        Publish(7),
        timer("due", 0, [Note(FIRED)]),
        timer("never", u64::MAX, [Panic]),
        send(key, [Note(DELIVERED)]),
        Charge(8),
        Mail(9),
    ];
    system.probe(key).with_idempotency_key("once").request(steps).await
}

#[tokio::test(start_paused = true)]
#[ignore = "wrote the fixture, with the library of 34a88bf"]
async fn write_the_fixture() {
    assert!(!Path::new(FIXTURE).exists(), "a released fixture must not change");
    let (replica, system) = open::<Types, 0>(FIXTURE.as_ref(), config().cluster).await;
    system.limit(|it| (it.idempotency_retention, it.dead_letters_max) = (Duration::MAX, 0)).await;
    for key in KEYS {
        system.run(key, [SetBroken(true)]).await;
    }
    // The first message becomes a dead letter, and the second waits until the limit allows another.
    system.run("sender", KEYS.map(|key| send(key, [PanicIfBroken, Note(RETRIED)]))).await;
    replica.shutdown().await.unwrap();

    let (replica, system) = open::<Types, 1>(FIXTURE.as_ref(), config().cluster).await;
    let mut once = EffectConfig::default();
    once.attempts_max = Some(1);
    // Payments have no function, so they stay active.
    let effects = Effects::new().on_with(once, async |_: Letter, _| Err("no such street".into()));
    tokio::spawn(effects.run(replica.clone()));
    keyed_call(&system, KEYS[0]).await.unwrap();
    system.until(|stats| stats.failed_effects == 1).await;
    for _ in 0..SNAPSHOT_INTERVAL {
        system.actor::<Counter>("ada").request(1).await.unwrap();
    }
    system.limit(|it| it.dead_letters_max = 1).await;
    keyed_call(&system, KEYS[1]).await.unwrap();
    system.until(|stats| stats.failed_effects == 2).await;
    replica.backup(BACKUP, |_| ()).await.unwrap();
    replica.shutdown().await.unwrap();
}

/// Checks everything that the fixture holds, and changes nothing.
async fn assert_whole(system: &ActorSystem) {
    let stats = system.stats().await.unwrap();
    assert_eq!(stats.actors, [("counter".into(), 1), ("probe".into(), 3)].into());
    assert_eq!([stats.timers, stats.queued_messages, stats.idempotency_keys], [4, 2, 2]);
    assert_eq!([stats.events, stats.limits.dead_letters_max], [SNAPSHOT_INTERVAL + 2, 1]);
    assert_eq!(system.actor::<Counter>("ada").state().await.unwrap().0.0, SNAPSHOT_INTERVAL);

    let (letters, effects) =
        (system.dead_letters(None).await.unwrap(), system.effects(None).await.unwrap());
    assert_eq!((letters.len(), effects.len()), (2, 4));
    for (index, key) in KEYS.into_iter().enumerate() {
        let probe = Probe {
            notes: vec![RANDOM_NOTES[index]],
            text: "x".repeat(TEXT_BYTES),
            is_broken: true,
        };
        assert_eq!(system.probe(key).state().await.unwrap().0, probe);

        let timers = system.inspect("probe", key).await.unwrap().unwrap().timers;
        assert!(timers.iter().map(|timer| &timer.name).eq(["due", "never"]), "{timers:?}");

        let letter = &letters[index];
        assert_eq!((letter.to.key(), letter.from.as_ref().unwrap().key()), (key, "sender"));
        assert_eq!(letter.reason, format!("panic: {SECRET}"));

        let of_probe = effects.iter().filter(|effect| effect.actor.key() == key);
        let found: Vec<_> =
            of_probe.map(|it| (it.name(), it.id.to_string(), it.status.clone())).collect();
        let payment = ("payment", PAYMENT_KEYS[index].into(), EffectStatus::Active);
        let mail =
            ("letter", LETTER_KEYS[index].into(), EffectStatus::Failed("no such street".into()));
        assert_eq!(found, [payment, mail]);

        let event = take(&mut system.probe(key).watch(Position::START), 1).await;
        assert_eq!(event, (vec![7], EVENT_POSITIONS[index].parse().unwrap()));
    }
}

/// Lets all the work in the fixture finish, and checks that each piece is done once.
async fn finish_the_work<T: ActorTypes, const VERSION: u32>(
    replica: &Handle<Actors<T, VERSION>>,
    system: &ActorSystem,
) {
    for key in KEYS {
        system.run(key, [SetBroken(false), Publish(10)]).await;
    }
    assert_eq!(system.retry_dead_letters(None).await, Ok(2));
    system.until(|stats| stats.timers == 2 && stats.queued_messages == 0).await;

    let (mut gateway, effects) = Gateway::new(|_| ());
    let (mailed, mut mailbox) = tokio::sync::mpsc::unbounded_channel();
    let effects = effects.on(move |_: Letter, attempt| {
        let sent = mailed.send(attempt.key);
        async move { Ok(sent?) }
    });
    let runner = tokio::spawn(effects.run(replica.clone()));
    for _ in KEYS {
        let call = gateway.call().await;
        let index = KEYS.iter().position(|key| *key == call.attempt.actor.key()).unwrap();
        assert_eq!(call.attempt.key, PAYMENT_KEYS[index]);
        call.answer.send(call.number).unwrap();
    }
    for key in LETTER_KEYS {
        assert_eq!(system.retry_effects(Some(key.parse().unwrap())).await, Ok(1));
        assert_eq!(timeout(60 * SECOND, mailbox.recv()).await.unwrap().unwrap(), key);
    }
    system.until(|stats| stats.pending_effects + stats.queued_messages == 0).await;
    runner.abort();
    assert_finished(system).await;
}

async fn assert_finished(system: &ActorSystem) {
    for (index, key) in KEYS.into_iter().enumerate() {
        // A second execution would count all notes.
        assert_eq!(keyed_call(system, key).await, Ok(1));
        let mut notes = system.notes(key).await;
        notes.sort_unstable();
        assert_eq!(notes, [RETRIED, FIRED, DELIVERED, 8, RANDOM_NOTES[index]]);
        let mut resumed = system.probe(key).watch(EVENT_POSITIONS[index].parse().unwrap());
        assert_eq!(take(&mut resumed, 1).await.0, [10]);
    }
    let stats = system.stats().await.unwrap();
    assert_eq!([stats.timers, stats.dead_letters, stats.pending_effects], [2, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn the_directory_opens_whole() {
    let copy = copy_of(FIXTURE);
    let (replica, system) = open::<Types, 1>(&copy.0, config().cluster).await;
    // Replicas of different releases must agree on these.
    assert_eq!(system.position().await.unwrap().to_string(), POSITION);
    assert_eq!(replica.client().read_linearizable(Snapshot::digest).await, Ok(Some(DIGEST)));
    assert_whole(&system).await;
    finish_the_work(&replica, &system).await;
    assert!(!replica.members().now.logs_results(), "it can still be rolled back");
    replica.shutdown().await.unwrap();
    assert!(!copy.0.join("actor-records").exists());
}

#[tokio::test(start_paused = true)]
async fn the_backup_is_restored_whole() {
    let (directory, cluster) = (Directory::new(), ClusterId(8));
    FileLog::new(&directory.0)
        .force_from(BACKUP, ID, cluster, Actors::<Types, 1>::default())
        .await
        .unwrap();
    let (replica, system) = open::<Types, 1>(&directory.0, cluster).await;
    assert_whole(&system).await;
    system.resume_effects().await.unwrap();
    finish_the_work(&replica, &system).await;
    assert!(!replica.members().now.logs_results(), "it can still be rolled back");
    replica.shutdown().await.unwrap();
}

/// A later release of `Probe`, with which any replay of an earlier message would have another outcome.
#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
struct Changed(Probe);

impl Actor for Changed {
    const NAME: &str = Probe::NAME;
    type Message = Vec<Step>;
    type Reply = usize;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, _: Vec<Step>) -> usize {
        self.0 = Probe::default();
        usize::MAX
    }
}

/// Opens a group of format 1 with the next version, and waits until it has no requests left to replay.
async fn switch(directory: &Path, cluster: ClusterId) -> (Handle<Actors<Types, 2>>, ActorSystem) {
    let (replica, system) = open::<Types, 2>(directory, cluster).await;
    let (now, mut statuses) = (replica.members().now, replica.watch_status());
    assert!(now.logs_results());
    while statuses.latest().protocol.snapshot < now.since {
        timeout(60 * SECOND, statuses.next()).await.expect("the switch causes a snapshot").unwrap();
    }
    (replica, system)
}

/// Stops a replica without the snapshot of a graceful stop, so that the next start replays its log.
async fn crash<M: StateMachine>(replica: Handle<M>) {
    let mut statuses = replica.watch_status();
    drop(replica);
    timeout(60 * SECOND, async { while statuses.next().await.is_some() {} })
        .await
        .expect("no clone is left");
}

#[tokio::test(start_paused = true)]
async fn the_next_version_switches_to_format_2_and_keeps_everything() {
    let (copy, cluster) = (copy_of(FIXTURE), config().cluster);
    let (replica, system) = switch(&copy.0, cluster).await;
    assert_whole(&system).await;
    finish_the_work(&replica, &system).await;

    // The fixture's events age with the wall clock, and a checkpoint drops those that are a week old.
    let mut limits = vsr_actor::actors::DiskLimits::default();
    limits.event_retention = Duration::MAX;
    system.set_disk_limits(limits).await.unwrap();

    super::disk::pass_checkpoints(&system).await;
    let stats = system.stats().await.unwrap();
    assert!(stats.is_on_disk && stats.stored_bytes > 2 * TEXT_BYTES as u64, "{stats:?}");
    crash(replica).await;
    assert!(copy.0.join("actor-records").exists());

    let (replica, system) = open::<(Changed, Counter), 2>(&copy.0, cluster).await;
    assert_finished(&system).await;
    assert_eq!(system.run(KEYS[0], []).await, usize::MAX, "the changed handler gets new messages");
    replica.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn changed_handlers_do_not_replay_the_log_of_format_1_after_the_switch() {
    let (copy, cluster) = (copy_of(FIXTURE), config().cluster);
    crash(switch(&copy.0, cluster).await.0).await;

    let (replica, system) = open::<(Changed, Counter), 2>(&copy.0, cluster).await;
    assert_whole(&system).await;
    crash(replica).await;

    let (replica, system) = open::<Types, 2>(&copy.0, cluster).await;
    finish_the_work(&replica, &system).await;
    replica.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_is_restored_with_the_next_version_switches_too() {
    let (directory, cluster) = (Directory::new(), ClusterId(8));
    FileLog::new(&directory.0)
        .force_from(BACKUP, ID, cluster, Actors::<Types, 2>::default())
        .await
        .unwrap();
    let (replica, system) = switch(&directory.0, cluster).await;
    assert_whole(&system).await;
    system.resume_effects().await.unwrap();
    finish_the_work(&replica, &system).await;
    replica.shutdown().await.unwrap();
}
