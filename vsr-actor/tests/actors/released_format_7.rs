//! A data directory and a backup that release `42f9a8ff` wrote, with the parts of format 7 that its order service never
//! stores: a pause, the customers of effects, the rounds of a dead letter, and marked defaults.
//!
//! Version 1 is active. A binary of version 2 has served for a while, and was rolled back.

use std::{
    future::pending,
    path::Path,
    process::Command,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};
use tokio::{sync::mpsc, time::timeout};
use vsr_actor::{
    Backup, Config, FileLog, Handle, ReplicaBuilder, ReplicaId,
    actors::{ActorTypes, EffectConfig, prelude::*},
    vsr_core::ClusterId,
};
use vsr_test_support::{Directory, Wait};

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/actors_42f9a8ff");
const BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/actors_42f9a8ff.backup");

const ID: ReplicaId = ReplicaId(0);
const WAIT: Wait = Wait::every(Duration::from_millis(20));
const HANDLER_TIMEOUT: Duration = Duration::from_millis(200);

/// So long that no further round is due while the files lie in the repository.
const PERIOD: Duration = Duration::from_secs(16 * 365 * 86_400);
const MISSED_ROUNDS: u32 = 3;

/// The effects of the customer `slow` alone would fill this concurrency.
const CONCURRENCY: usize = 5;

/// Set only while the fixture is written.
static HAS_BUGS: AtomicBool = AtomicBool::new(false);

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Meter {
    readings: u64,
    missed_rounds: Vec<u64>,
}

#[derive(Serialize, Deserialize)]
enum Task {
    Subscribe,
    Bill,
    Read,
    ReadLater,
    Notify(String),
}

impl Actor for Meter {
    const NAME: &str = "meter";
    type Message = Task;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, task: Task) {
        match task {
            Task::Subscribe => {
                let first = cx.now() - PERIOD * MISSED_ROUNDS - Duration::from_secs(1);
                cx.set_interval_at("bill", first, PERIOD, Task::Bill);
            }
            Task::Bill => {
                assert!(!HAS_BUGS.load(Relaxed), "no tariff");
                self.missed_rounds.push(cx.missed_rounds());
            }
            Task::Read if HAS_BUGS.load(Relaxed) => std::thread::sleep(3 * HANDLER_TIMEOUT),
            Task::Read => self.readings += 1,
            Task::ReadLater => cx.set_timer("read", Duration::ZERO, Task::Read),
            Task::Notify(customer) => cx.effect(Notice(customer)),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Notice(String);

impl Effect for Notice {
    const NAME: &str = "notice";
    type Actor = Meter;
    type Output = ();

    fn fairness_key(&self) -> Option<String> {
        Some(self.0.clone())
    }
}

/// What version 2 makes of a [`Meter`].
#[derive(Default, Serialize, Deserialize)]
struct TieredMeter {
    readings: u64,
    missed_rounds: Vec<u64>,
    #[serde(default)]
    tier: Tier,
}

#[derive(Default, Serialize, Deserialize)]
enum Tier {
    #[default]
    Basic,
    Gold,
}

impl Actor for TieredMeter {
    const NAME: &str = Meter::NAME;
    type Message = Task;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, _: Task) {
        self.readings += 1;
        if cx.key() == "gold" {
            self.tier = Tier::Gold;
        }
    }
}

type Meters = Actors<Meter, 1>;

async fn open<T: ActorTypes, const VERSION: u32>(
    directory: &Path,
    cluster: ClusterId,
) -> (Handle<Actors<T, VERSION>>, ActorSystem) {
    let mut config = Config::default();
    config.cluster = cluster;
    config.handler_timeout = HANDLER_TIMEOUT;
    config.hold_version = VERSION > 1;

    let log = FileLog::new(directory).segment_bytes(1 << 14);
    let builder = ReplicaBuilder::new(ID, [ID], Actors::default()).config(config).storage(log);
    let replica = builder.start().await.unwrap();
    WAIT.until("version 1 is active", async || replica.members().now.version == 1).await;

    let system = ActorSystem::new(replica.client());
    (replica, system)
}

#[tokio::test]
#[ignore = "wrote the fixture, with the library of 42f9a8ff"]
async fn write_the_fixture() {
    assert!(!Path::new(FIXTURE).exists(), "a released fixture must not change");
    HAS_BUGS.store(true, Relaxed);
    let cluster = Config::default().cluster;

    let (replica, system) = open::<Meter, 1>(FIXTURE.as_ref(), cluster).await;
    for number in 0..=CONCURRENCY + 1 {
        let customer = if number <= CONCURRENCY { "slow" } else { "quick" };
        let meter = system.actor::<Meter>(format!("{customer}-{number}"));
        meter.request(Task::Notify(customer.into())).await.unwrap();
    }
    replica.shutdown().await.unwrap();

    let (replica, system) = open::<TieredMeter, 2>(FIXTURE.as_ref(), cluster).await;
    for key in ["basic", "gold"] {
        system.actor::<TieredMeter>(key).request(Task::Read).await.unwrap();
    }
    replica.shutdown().await.unwrap();

    let (replica, system) = open::<Meter, 1>(FIXTURE.as_ref(), cluster).await;
    system.actor::<Meter>("billed").request(Task::Subscribe).await.unwrap();
    WAIT.until("the round fails", async || system.stats().await.unwrap().dead_letters == 1).await;

    let paused = system.actor::<Meter>("paused");
    while system.stats().await.unwrap().paused_code.is_empty() {
        paused.request(Task::Read).await.unwrap_err();
    }
    paused.request(Task::ReadLater).await.unwrap();

    replica.backup(BACKUP, |_| ()).await.unwrap();
    replica.shutdown().await.unwrap();
}

async fn finish_the_work(replica: Handle<Meters>, system: ActorSystem) {
    let state = async |key| system.actor::<Meter>(key).state().await.unwrap().0;

    // The pause ends, so the timer that has waited for it fires.
    WAIT.until("the timer fires", async || state("paused").await.readings == 1).await;

    assert_eq!(system.retry_dead_letters(None).await, Ok(1));
    WAIT.until("the round is billed", async || state("billed").await != Meter::default()).await;
    assert_eq!(state("billed").await.missed_rounds, [u64::from(MISSED_ROUNDS)]);

    system.actor::<Meter>("basic").request(Task::Read).await.unwrap();
    assert_eq!(state("basic").await.readings, 2);
    let refusal = system.actor::<Meter>("gold").request(Task::Read).await.unwrap_err();
    assert!(refusal.to_string().contains("`tier`"), "{refusal}");

    assert_quick_customer_is_served(&replica).await;
    replica.shutdown().await.unwrap();
}

async fn assert_quick_customer_is_served(replica: &Handle<Meters>) {
    let (sender, mut delivered) = mpsc::unbounded_channel();
    let deliver = move |Notice(customer), _| {
        let sender = sender.clone();
        async move { if customer == "slow" { pending().await } else { Ok(sender.send(customer)?) } }
    };

    let effects = Effects::new().on_with(EffectConfig::new().concurrency(CONCURRENCY), deliver);
    let runner = tokio::spawn(effects.run(replica.clone()));
    let first = timeout(Duration::from_secs(10), delivered.recv()).await;
    assert_eq!(first, Ok(Some("quick".into())));
    runner.abort();
}

#[tokio::test(start_paused = true)]
async fn the_directory_opens_whole() {
    let directory = Directory::default();
    let copy = directory.join("data");
    assert!(Command::new("cp").arg("-R").arg(FIXTURE).arg(&copy).status().unwrap().success());

    let (replica, system) = open(&copy, Config::default().cluster).await;
    finish_the_work(replica, system).await;
}

#[tokio::test(start_paused = true)]
async fn the_backup_is_restored_whole() {
    let (_, meters) = Backup::load(BACKUP, Meters::default()).unwrap();
    let [pause] = &meters.stats().paused_code[..] else { panic!("there is one pause") };
    assert_eq!((pause.type_name(), pause.key()), ("meter", Some("paused")));

    let directory = Directory::default();
    let data = directory.join("data");
    let cluster = ClusterId(8);
    FileLog::new(&data).force_from(BACKUP, ID, cluster, Meters::default()).await.unwrap();

    let (replica, system) = open(&data, cluster).await;
    system.resume_effects().await.unwrap();
    finish_the_work(replica, system).await;
}
