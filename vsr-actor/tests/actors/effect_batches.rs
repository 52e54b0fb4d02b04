//! The results of effects share commits.

use super::*;
use std::sync::{
    atomic::{AtomicUsize, Ordering::SeqCst},
    mpsc,
};
use vsr_actor::actors::EffectConfig;

const ATTEMPT_TIME: Duration = Duration::from_millis(10);

/// Its message to the actor has about this many bytes.
#[derive(Serialize, Deserialize)]
struct Download(usize);

impl Effect for Download {
    const NAME: &str = "download";
    type Actor = Library;
    type Output = ();

    fn into_message(self, _: Result<(), GaveUp>) -> Option<Request> {
        Some(Request::Store("x".repeat(self.0)))
    }
}

/// The sizes of the finished downloads.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Library(Vec<usize>);

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    Fetch(Vec<usize>),
    Store(String),
}

impl Actor for Library {
    const NAME: &str = "library";
    type Message = Request;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, request: Request) {
        match request {
            Request::Fetch(sizes) => sizes.into_iter().for_each(|size| cx.effect(Download(size))),
            Request::Store(text) => self.0.push(text.len()),
        }
    }
}

struct LibraryGroup {
    group: Group<SharedTypes>,
    attempts: Arc<AtomicUsize>,
}

impl Deref for LibraryGroup {
    type Target = Group<SharedTypes>;

    fn deref(&self) -> &Self::Target {
        &self.group
    }
}

impl LibraryGroup {
    async fn start(config: EffectConfig) -> Self {
        let cluster = Cluster::builder(3, Actors::default).seed(7).start().await.unwrap();
        let mut group = Group::new(cluster);
        let attempts = Arc::<AtomicUsize>::default();

        let counter = attempts.clone();
        let download = move |_: Download, _| {
            counter.fetch_add(1, SeqCst);
            async {
                sleep(ATTEMPT_TIME).await;
                Ok(())
            }
        };
        group.deploy(Effects::new().on_with(config, download));
        sleep(SECOND).await;
        Self { group, attempts }
    }

    async fn fetch(&self, sizes: Vec<usize>) {
        self.system.actor::<Library>("key").request(Request::Fetch(sizes)).await.unwrap();
    }

    async fn stored(&self) -> Vec<usize> {
        sleep(5 * SECOND).await;
        let (Library(mut sizes), _) = self.system.actor::<Library>("key").state().await.unwrap();
        sizes.sort_unstable();
        sizes
    }
}

#[tokio::test(start_paused = true)]
async fn many_effects_end_in_few_operations() {
    let group = LibraryGroup::start(EffectConfig::new()).await;
    let before = committed(&group.cluster).await;
    group.fetch(Vec::from_iter(0..200)).await;

    assert_eq!(group.stored().await, Vec::from_iter(0..200));
    assert_eq!(group.attempts.load(SeqCst), 200);
    let operations = committed(&group.cluster).await - before;
    assert!(operations <= 25, "{operations} operations");
}

#[tokio::test(start_paused = true)]
async fn a_refused_result_does_not_affect_the_others_of_its_batch() {
    let group = LibraryGroup::start(EffectConfig::new()).await;
    group.system.limit(|limits| limits.message_bytes_max = 1024).await;
    // The third is too large for the group, but small enough for a batch.
    group.fetch(vec![1, 2, 3000, 4, 5]).await;

    assert_eq!(group.stored().await, [1, 2, 4, 5]);
    assert_eq!(group.attempts.load(SeqCst), 5);
    let stats = group.system.stats().await.unwrap();
    assert_eq!((stats.failed_effects, stats.dead_letters), (1, 0));
}

/// Returns how many attempts begin while none of their results can commit. A crash would repeat them all.
async fn attempts_without_a_quorum(concurrency: usize) -> usize {
    let mut config = EffectConfig::new();
    config.concurrency = concurrency;
    let group = LibraryGroup::start(config).await;
    let primary = group.cluster.primary().await.unwrap();
    group.fetch(vec![1; 1500]).await;
    sleep(ATTEMPT_TIME / 2).await;

    for backup in group.cluster.ids().iter().filter(|id| **id != primary) {
        group.cluster.pause(*backup).unwrap();
    }
    sleep(40 * ATTEMPT_TIME).await;
    group.attempts.load(SeqCst)
}

#[tokio::test(start_paused = true)]
async fn a_lowered_concurrency_keeps_each_place_until_the_commit() {
    assert_eq!(attempts_without_a_quorum(1).await, 1);
    assert_eq!(attempts_without_a_quorum(4).await, 4);
}

#[tokio::test(start_paused = true)]
async fn the_default_concurrency_runs_a_limited_number_of_attempts_ahead_of_the_commits() {
    let attempts = attempts_without_a_quorum(64).await;
    assert!((65..=64 + 768).contains(&attempts), "{attempts} attempts");
}

/// Uses real threads, so that attempts end while the runner waits for its next reading.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backlog_of_another_type_repeats_no_committed_effect() {
    const ROUNDS: u64 = 300;
    let cluster = Cluster::builder(3, Machine::default).start().await.unwrap();
    let system = ActorSystem::new(cluster.client());
    let (payments, paid) = mpsc::channel();
    let effects = Effects::new()
        .on(move |Payment(round), _| {
            payments.send(round).unwrap();
            async move { Ok(round) }
        })
        .on_with(EffectConfig::new().concurrency(4), async |_: Letter, _| Ok(()));
    tokio::spawn(effects.run_in(&cluster));

    for round in 0..ROUNDS {
        let mut steps = vec![Charge(round)];
        steps.extend(vec![Mail(round); 10]);
        system.run("alice", steps).await;
    }
    let alice = system.probe("alice");
    let all_paid = alice.wait_until(|probe| probe.notes.len() as u64 == ROUNDS);
    timeout(60 * SECOND, all_paid).await.unwrap().unwrap();

    assert_eq!(paid.try_iter().count() as u64, ROUNDS);
}
