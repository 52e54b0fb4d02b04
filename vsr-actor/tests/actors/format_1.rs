//! Groups that `34a88bf` has founded: they keep the rules of format 1 until a new version becomes active.

use super::{fields::Cell, limits::too_large, *};
use crate::common::{
    Directory,
    machines::{IDS, Machines},
};
use std::{collections::HashSet, io};
use vsr_actor::{Commit, ErrorChain, Frozen, Handle, Payload, Snapshot, StateMachine};

/// Like a binary of `34a88bf`, a wrapper cannot log results.
#[derive(Default)]
struct Released<M>(M);

impl<M: StateMachine> StateMachine for Released<M> {
    type Operation = M::Operation;
    type Reply = M::Reply;

    const VERSION: u32 = M::VERSION;
    const NAMED_SINCE: Option<u32> = M::NAMED_SINCE;

    fn handle_commit(&mut self, commit: &Commit, operation: M::Operation) -> M::Reply {
        self.0.handle_commit(commit, operation)
    }
}

impl<M: Snapshot> Snapshot for Released<M> {
    fn snapshot(&self) -> Frozen {
        self.0.snapshot()
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<()> {
        self.0.restore(from)
    }

    fn digest(&self) -> Option<u128> {
        self.0.digest()
    }
}

/// Returns the directories of a stopped group of format 1, without actors.
pub(super) async fn founded<M: StateMachine + Default>() -> Machines {
    let mut machines = Machines::new();
    let replicas = machines.start_all::<Released<M>>().await;
    // The format, and the command with which a runner of effects begins.
    let claim = M::Operation::decode(vec![1, 1].into()).unwrap();
    replicas[0].client().request(claim).await.unwrap();
    for replica in replicas {
        replica.shutdown().await.unwrap();
    }
    machines
}

fn logs_results<M: StateMachine>(replica: &Handle<M>) -> bool {
    replica.members().now.logs_results()
}

#[tokio::test(start_paused = true)]
async fn format_1_limits_content_instead_of_bytes() {
    let mut machines = founded::<Machine>().await;
    let replicas = machines.start_all::<Machine>().await;
    let system = ActorSystem::new(replicas[0].client());
    const MAX: u64 = 1 << 20;
    system.run("ada", [Grow(MAX as usize - 8), Note(1)]).await;
    assert_eq!(system.failure("ada", [Grow(1)]).await, too_large("state_bytes_max", MAX + 1, MAX));
    let with_timer = system.failure("ada", [timer("abc", 1, [])]).await;
    assert_eq!(with_timer, too_large("state_bytes_max", MAX + 3, MAX));

    // Each step counts 8, but takes 6 bytes in the caller's message.
    system.limit(|it| it.message_bytes_max = 800).await;
    system.run("cy", [send("bob", vec![Panic; 100])]).await;
    for step in [send("bob", vec![Panic; 101]), timer("t", 1, vec![Panic; 101])] {
        assert_eq!(system.failure("cy", [step]).await, too_large("message_bytes_max", 808, 800));
    }
    assert!(!replicas.iter().any(logs_results));
}

#[tokio::test(start_paused = true)]
async fn a_new_version_switches_the_format_and_keeps_everything() {
    type Next = Actors<(Probe, Counter), 1>;
    let mut machines = founded::<Machine>().await;
    machines.config.replicated.digest_interval_ops = 4;
    let olds = machines.start_all::<Machine>().await;
    let system = ActorSystem::new(olds[2].client());
    let first =
        vec![Note(1), Publish(1), Mail(1), send("bob", [Panic]), timer("t", 600_000, [Note(2)])];
    system.probe("ada").with_idempotency_key("once").request(first.clone()).await.unwrap();
    // Above the limit once the names of its fields count.
    system.run("full", [Grow(1 << 20)]).await;
    let effect = system.effects(None).await.unwrap()[0].id;

    let mut news = Vec::new();
    for (count, old) in (1..).zip(olds) {
        assert!(!logs_results(&old));
        old.shutdown().await.unwrap();
        news.push(machines.start::<Next>(old.id()).await);
        assert_eq!(
            ActorSystem::new(news[0].client()).actor::<Counter>("c").request(1).await,
            Ok(count)
        );
    }
    sleep(5 * SECOND).await;
    assert!(news.iter().all(logs_results));

    let system = ActorSystem::new(news[0].client());
    assert_eq!(system.probe("ada").with_idempotency_key("once").request(first).await, Ok(1));
    assert_eq!(system.effects(None).await.unwrap()[0].id, effect);
    assert_eq!(take(&mut system.probe("ada").watch(Position::START), 1).await.0, [1]);
    assert_eq!(system.retry_dead_letters(None).await, Ok(1));
    assert_eq!(system.run("full", []).await, 0);
    assert!(matches!(system.failure("full", [Grow(1)]).await, Failure::TooLarge { .. }));
    sleep(600 * SECOND).await;
    assert_eq!(system.notes("ada").await, [1, 2]);
    assert!(news.iter().all(|replica| replica.status().health.is_running()));

    news[0].shutdown().await.unwrap();
    let error = match machines.try_start::<Released<Next>>(IDS[0]).await {
        Ok(replica) => replica.join().await.unwrap_err(),
        Err(error) => error,
    };
    assert!(error.to_string().contains("results"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_wrapper_whose_actor_replies_with_a_hash_set_starts_after_a_crash() {
    type Wrapped = Released<Actors<Cell<HashSet<u8>>>>;
    let directory = Directory::new();
    let start = || Cluster::builder(3, Wrapped::default).data_dir(&directory.0).start();
    let cluster = start().await.unwrap();
    // The format, a call to "ada" without an idempotency key, and a list of 15 numbers.
    let call = [&[1, 0, 3][..], b"ada", &[4], b"cell", &[0, 0x9f], &(1..=15).collect::<Vec<u8>>()]
        .concat();
    let call = <Wrapped as StateMachine>::Operation::decode(call.into()).unwrap();
    cluster.client().request(call).await.unwrap();
    sleep(SECOND).await;
    for id in cluster.ids() {
        cluster.crash(*id).await.unwrap();
    }
    drop(cluster);
    assert_eq!(start().await.map(drop).map_err(|error| ErrorChain(&error).to_string()), Ok(()));
}

#[derive(Default, Serialize, Deserialize)]
struct Purse(i64);

#[vsr_actor::actor(name = "purse")]
impl Purse {
    #[transaction]
    fn fill(
        &mut self,
        tx: &mut Transaction<Self>,
        cents: i64,
        from: Option<String>,
    ) -> Result<i64, ()> {
        self.0 += cents;
        if let Some(other) = from {
            tx.invoke(other, Fill { cents: -cents, from: None })?;
        }
        if self.0 < 0 { Err(()) } else { Ok(self.0) }
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_needs_format_2_to_invoke_or_to_roll_back() {
    let mut machines = founded::<Machine>().await;
    let replicas = machines.start_all::<Actors<Purse>>().await;
    let ada = ActorSystem::new(replicas[0].client()).actor::<Purse>("ada");

    for fill in [Fill { cents: 1, from: Some("bob".into()) }, Fill { cents: -1, from: None }] {
        let error = ada.invoke(fill).await.unwrap_err().to_string();
        assert!(error.starts_with("a transaction needs format 2"), "{error}");
    }
    assert_eq!(ada.invoke(Fill { cents: 5, from: None }).await, Ok(Ok(5)));
}
