//! The formats of the actor layer. A stored directory must keep opening, and its log must keep its meaning.

use super::{gateway::Gateway, *};
use crate::common::Directory;
use std::{fs, path::Path};
use vsr_actor::{FileLog, Handle, ReplicaBuilder, ReplicaId, Snapshot, actors::EffectStatus};

const FORMAT_1: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/actors_v1");
const WAITING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/actors_v2_waiting");
const FORMAT_2: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/actors_v2");

async fn open(directory: &Path) -> (Handle<Machine>, ActorSystem) {
    let (id, log) = (ReplicaId(0), FileLog::new(directory).segment_bytes(1 << 14));
    let mut config = config();
    (config.limits.snapshot_interval_ops, config.limits.operation_bytes_max) = (64, 2048);
    let replica =
        ReplicaBuilder::new(id, [id], Machine::default()).config(config).storage(log).start().await;
    let replica = replica.unwrap();
    let system = ActorSystem::new(replica.client());
    (replica, system)
}

/// Commits every kind of operation, and leaves something in every table.
async fn use_everything(replica: &Handle<Machine>, system: &ActorSystem, key: &str) {
    system.limit(|it| it.idempotency_retention = Duration::MAX).await;
    let steps = vec![
        NoteRandom,
        Publish(1),
        timer("never", u64::MAX, [Note(0)]),
        timer("soon", 1, [Note(2)]),
    ];
    system.probe(key).with_idempotency_key("once").request(steps).await.unwrap();
    system.run(key, vec![send(key, [Panic]); 3]).await;
    let letters = system.dead_letters(None).await.unwrap();
    system.discard_dead_letters(Some(letters[0].id)).await.unwrap();
    system.retry_dead_letters(Some(letters[1].id)).await.unwrap();
    system.until(|stats| stats.timers == stats.idempotency_keys).await;

    let (mut gateway, effects) = Gateway::new(|config| config.attempts_max = Some(1));
    let mut once = vsr_actor::actors::EffectConfig::default();
    once.attempts_max = Some(1);
    let effects = effects.on_with(once, async |_: Letter, _| Err("no such street".into()));
    let runner = tokio::spawn(effects.run(replica.clone()));
    system.run(key, [Charge(1), Mail(2), Mail(3)]).await;
    gateway.call().await.answer.send(3).unwrap();
    system.until(|stats| stats.failed_effects == stats.pending_effects).await;
    system.discard_effects(Some(system.effects(None).await.unwrap()[0].id)).await.unwrap();
    system.retry_effects(None).await.unwrap();
    system.resume_effects().await.unwrap();
    system.until(|stats| stats.failed_effects == stats.pending_effects).await;
    runner.abort();
}

#[tokio::test(start_paused = true)]
#[ignore = "writes the fixture for a new format"]
async fn write_the_fixture() {
    assert!(!Path::new(FORMAT_2).exists(), "a released fixture must not change");
    let directory = Directory::new();
    let (replica, system) = open(&directory.0).await;
    use_everything(&replica, &system, "in the snapshot").await;
    for _ in 0..64 {
        system.actor::<Counter>("ada").request(1).await.unwrap();
    }
    use_everything(&replica, &system, "in the log").await;
    // A patch, a deletion, and a result in parts.
    let large = system.probe("large");
    for steps in
        [vec![Grow(1000)], vec![Note(1)], vec![Delete], vec![Grow(3000), Note(2)], vec![Note(3)]]
    {
        large.request(steps).await.unwrap();
    }
    // A graceful stop would replace the log with a snapshot.
    sleep(SECOND).await;
    copy(&directory.0, FORMAT_2.as_ref());
}

/// Leaves a hold, cancelled effects, repeating timers, and waiting actors with traced messages.
#[tokio::test(start_paused = true)]
#[ignore = "writes the fixture for a new format"]
async fn write_the_fixture_of_waiting_actors() {
    assert!(!Path::new(WAITING).exists(), "a released fixture must not change");
    let directory = Directory::new();
    let (_replica, system) = open(&directory.0).await;
    system.hold_effects(Some("payment")).await.unwrap();
    for (key, calls_before) in [("in the snapshot", 0), ("in the log", 64)] {
        for _ in 0..calls_before {
            system.actor::<Counter>("ada").request(1).await.unwrap();
        }
        let (effect, name) =
            if calls_before == 0 { (Charge(1), "payment") } else { (Mail(1), "letter") };
        system.limit(|it| it.effects_max = 2).await;
        system
            .run(key, [effect.clone(), effect.clone(), SetInterval("t".into(), u64::MAX, vec![])])
            .await;
        let id =
            system.effects(None).await.unwrap().iter().find(|it| it.name() == name).unwrap().id;
        system.with_trace(trace()).run(key, [CancelEffect(id), send(key, [effect])]).await;
    }
    sleep(SECOND).await;
    copy(&directory.0, WAITING.as_ref());
}

fn trace() -> vsr_actor::TraceContext {
    vsr_actor::TraceContext::new(1, 2, 1).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_directory_with_waiting_actors_opens_whole() {
    let directory = Directory::new();
    copy(WAITING.as_ref(), &directory.0);
    let (_replica, system) = open(&directory.0).await;
    let stats = system.stats().await.unwrap();
    assert_eq!((stats.waiting_actors, stats.held_effect_types), (2, vec!["payment".into()]));
    system.limit(|it| it.effects_max = 3).await;
    for key in ["in the snapshot", "in the log"] {
        let overview = system.overview("probe", key).await.unwrap();
        assert_eq!(overview.actor.unwrap().timers[0].period, Some(Duration::from_nanos(u64::MAX)));
        let effects =
            overview.effects.first.iter().map(|it| {
                (it.status == EffectStatus::Discarded, it.progress.trace == Some(trace()))
            });
        assert!(effects.eq([(true, false), (false, false), (false, true)]), "{key}");
    }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for file in
        fs::read_dir(from).unwrap().map(Result::unwrap).filter(|file| file.file_name() != "lock")
    {
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_directory_of_format_1_opens_whole() {
    let randoms = [4_661_449_356_349_711_855, 5_546_495_774_591_594_213];
    assert_opens_whole(FORMAT_1, "380396825d56edbb-100-0", 6_418_991_189_448_095_398, randoms)
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_directory_of_format_2_opens_whole() {
    let randoms = [11_420_577_098_311_953_798, 8_818_266_387_653_208_065];
    let large =
        assert_opens_whole(FORMAT_2, "c5c9fe014a840553-123-0", 1_972_862_561_445_620_681, randoms)
            .await;
    assert_eq!((large.text.len(), large.notes), (3000, vec![2, 3]));
}

/// Returns the probe "large".
async fn assert_opens_whole(
    fixture: &str,
    position: &str,
    digest: u128,
    randoms: [u64; 2],
) -> Probe {
    let directory = Directory::new();
    copy(fixture.as_ref(), &directory.0);
    let (replica, system) = open(&directory.0).await;
    let stats = system.stats().await.unwrap();
    let counts = [
        stats.timers,
        stats.dead_letters,
        stats.failed_effects,
        stats.idempotency_keys,
        stats.events,
    ];
    assert_eq!(counts, [2, 4, 2, 2, 66]);

    // Replicas of different releases must agree on these.
    assert_eq!(stats.position.to_string(), position);
    assert_eq!(replica.client().read_linearizable(Snapshot::digest).await, Ok(Some(digest)));
    assert_eq!(system.list::<Probe>(None).await.unwrap()[..2], ["in the log", "in the snapshot"]);
    for (key, random) in ["in the snapshot", "in the log"].into_iter().zip(randoms) {
        let steps = vec![
            NoteRandom,
            Publish(1),
            timer("never", u64::MAX, [Note(0)]),
            timer("soon", 1, [Note(2)]),
        ];
        assert_eq!(system.probe(key).with_idempotency_key("once").request(steps).await, Ok(1));
        assert_eq!(system.notes(key).await, [random, 2, 3]);
        assert_eq!(take(&mut system.probe(key).watch(Position::START), 1).await.0, [1]);
    }
    let effect = system.effects(None).await.unwrap().remove(0);
    assert_eq!(effect.status, EffectStatus::Failed("no such street".into()));
    assert_eq!(system.actor::<Counter>("ada").request(1).await, Ok(65));
    let large = system.probe("large").state().await.unwrap().0;
    replica.shutdown().await.unwrap();
    large
}

/// A log is replayed from its start with these values.
#[test]
fn the_default_limits_are_part_of_the_format() {
    let expected = serde_json::json!({
        "state_bytes_max": 1 << 20, "message_bytes_max": 1 << 16, "outputs_max": 4096, "timers_max": 1024,
        "queue_max": 100_000, "effects_max": 100_000, "dead_letters_max": 10_000,
        "deliveries_per_request": 16, "deliveries_per_tick": 1024, "event_bytes_max": 32 << 20,
        "idempotency_bytes_max": 256 << 20, "idempotency_retention": "1day",
    });
    assert_eq!(serde_json::to_value(ActorLimits::default()).unwrap(), expected);
}

#[test]
fn a_snapshot_of_another_format_or_machine_or_a_short_one_is_refused() {
    let mut bytes = Vec::new();
    Machine::default().snapshot().write(&mut bytes).unwrap();
    let restore = |mut bytes: &[u8]| {
        Machine::default().restore(&mut bytes).map_err(|error| error.to_string())
    };
    assert_eq!((&bytes[..11], restore(&bytes)), (&b"vsr-actors\x01"[..], Ok(())));
    assert!((0..bytes.len()).all(|length| restore(&bytes[..length]).is_err()));
    bytes[10] = 9;
    assert_eq!(
        restore(&bytes).unwrap_err(),
        "the actors have format 9, but this binary reads 1 to 8: upgrade it"
    );
    assert!(restore(b"any other state").unwrap_err().contains("not written by `Actors`"));
}
