//! Calls, reads, listing and idempotency keys.

use super::*;
use crate::common::network::Network;
use std::collections::{BTreeSet, HashMap};
use vsr_actor::{Outcome, actors::PAGE_MAX};

async fn use_every_kind_of_call(system: ActorSystem) {
    let (ada, counter) = (system.probe("ada"), system.actor::<Counter>("ada"));
    let (state, position) = ada.state().await.unwrap();
    assert_eq!((state, ada.exists().await), (Probe::default(), Ok(false)));
    assert_eq!(system.run("ada", [Note(1), Publish(7), send("bob", [Note(2)])]).await, 1);
    assert_eq!(counter.request(5).await, Ok(5), "each type has its own keys");
    assert_eq!((system.notes("ada").await, system.notes("bob").await), (vec![1], vec![2]));
    assert_eq!(take(&mut ada.watch(position), 1).await.0, [7]);
    assert_eq!(system.failure("ada", [Panic]).await, Failure::Panicked);
    for _ in 0..2 {
        assert_eq!(counter.with_idempotency_key("once").request(1).await, Ok(6));
    }
    system.run("bob", [Delete]).await;
    assert_eq!(system.list::<Probe>(None).await.unwrap(), ["ada"]);
    let stored = system.inspect("counter", "ada").await.unwrap().unwrap();
    assert_eq!(stored.state.decode::<Counter>().unwrap().0, 6);
}

#[tokio::test(start_paused = true)]
async fn calls_work_in_a_test_cluster() {
    let (_cluster, system) = start().await;
    use_every_kind_of_call(system).await;
}

#[tokio::test(start_paused = true)]
async fn calls_work_beside_a_backup() {
    let (cluster, _) = start().await;
    use_every_kind_of_call(ActorSystem::new(cluster.handle(cluster.ids()[2]).unwrap().client()))
        .await;
}

#[tokio::test(start_paused = true)]
async fn calls_work_through_a_remote_client() {
    let (cluster, _) = start().await;
    let network = Network::new(&cluster, |port| port);
    use_every_kind_of_call(ActorSystem::remote(network.connect::<Machine>().await)).await;
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Missing;

impl Actor for Missing {
    const NAME: &str = "missing";
    type Message = ();
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, (): ()) {
        cx.send::<Counter>("ada", 1);
    }
}

/// Has the name of `Counter`, but another message.
#[derive(Default, Serialize, Deserialize)]
struct Impostor;

impl Actor for Impostor {
    const NAME: &str = "counter";
    type Message = String;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, _: String) {}
}

#[tokio::test(start_paused = true)]
async fn a_message_that_the_group_cannot_decode_never_enters_the_log() {
    let (cluster, local) = start().await;
    let network = Network::new(&cluster, |port| port);
    let remote = ActorSystem::remote(network.connect::<Actors<(Missing, Impostor)>>().await);
    for system in [&local, &remote] {
        let error = system.actor::<Missing>("ada").request(()).await.unwrap_err();
        assert!(error.to_string().contains(r#"no actor type "missing""#), "{error}");
        assert_eq!(error.outcome(), Outcome::NotExecuted);
        let error = system.actor::<Impostor>("ada").request("text".into()).await.unwrap_err();
        assert_eq!(error.outcome(), Outcome::NotExecuted, "{error}");
        let error = system.actor::<Missing>("ada").state().await.unwrap_err();
        assert_eq!(error, Failure::UnknownType { name: "missing".into() }.into());
    }
    assert_eq!(local.stats().await.unwrap().position, Position::START);

    let subset = ActorSystem::remote(network.connect::<Actors<Counter>>().await);
    assert_eq!(subset.actor::<Counter>("ada").request(1).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_send_to_a_type_that_the_group_lacks_fails_the_sender() {
    let cluster = Cluster::in_process(1, Actors::<Missing>::default).await.unwrap();
    let failed = ActorSystem::new(cluster.client()).actor::<Missing>("ada").request(()).await;
    assert_eq!(failed, Err(Failure::UnknownType { name: "counter".into() }.into()));
}

#[test]
#[should_panic(expected = r#"two actor types are named "counter""#)]
fn two_types_cannot_have_one_name() {
    Actors::<(Counter, Impostor)>::default();
}

#[tokio::test(start_paused = true)]
async fn reads_and_watches_store_nothing() {
    let (_cluster, system) = start().await;
    let before = system.stats().await.unwrap();
    let (_, position) = system.probe("ada").state().await.unwrap();
    assert!(timeout(SECOND, system.probe("ada").watch(position).next()).await.is_err());
    assert_eq!(system.inspect("probe", "ada").await, Ok(None));
    assert_eq!(system.stats().await.unwrap(), before);
    assert_eq!(before.actors["probe"], 0);
}

#[tokio::test(start_paused = true)]
async fn any_text_is_a_key() {
    let (_cluster, system) = start().await;
    let keys = ["", " ", "a/b", "a\0b", "Zoë", "Zoe\u{308}", "<b>", &"k".repeat(1024)];
    for key in keys {
        assert_eq!(system.run(key, [Note(1)]).await, 1, "{key:?}");
    }
    let listed: BTreeSet<_> = system.list::<Probe>(None).await.unwrap().into_iter().collect();
    assert_eq!(listed, keys.map(String::from).into());
}

#[tokio::test(start_paused = true)]
async fn a_listing_has_every_lasting_actor_once_while_others_come_and_go() {
    let (_cluster, system) = start().await;
    let create =
        |prefix: &str| (0..1200).map(|at| send(&format!("{prefix}{at}"), [])).collect::<Vec<_>>();
    system.run("lasting", create("lasting")).await;
    system.until(|stats| stats.queued_messages == 0).await;
    let mut listed: Vec<String> = Vec::new();
    loop {
        let page = system.list::<Probe>(listed.last().map(String::as_str)).await.unwrap();
        assert!(page.len() <= PAGE_MAX);
        let Some(last) = page.last() else { break };
        system.run(last, [Delete]).await;
        if listed.is_empty() {
            system.run("creator", create("new")).await;
        }
        listed.extend(page);
    }
    listed.retain(|key| key.starts_with("lasting"));
    assert_eq!((listed.len(), BTreeSet::from_iter(&listed).len()), (1201, 1201));
}

#[tokio::test(start_paused = true)]
async fn an_idempotency_key_outlives_its_caller_and_the_primary() {
    let (cluster, system) = start().await;
    let once = |system: &ActorSystem| system.probe("ada").with_idempotency_key("invoice 17");
    assert_eq!(once(&system).request(vec![Note(1), send("bob", [Note(1)])]).await, Ok(1));
    system.run("ada", [Note(2)]).await;
    drop(system);
    cluster.crash(cluster.primary().await.unwrap()).await.unwrap();

    let system = ActorSystem::new(cluster.client());
    assert_eq!(
        once(&system).request(vec![Note(1), send("bob", [Note(1)])]).await,
        Ok(1),
        "the first reply"
    );
    assert_eq!((system.notes("ada").await, system.notes("bob").await), (vec![1, 2], vec![1]));
}

#[tokio::test(start_paused = true)]
async fn an_idempotency_key_belongs_to_one_actor_and_one_message() {
    let (_cluster, system) = start().await;
    let call = async |actor, key, step| {
        system.probe(actor).with_idempotency_key(key).request(vec![step]).await
    };
    assert_eq!(call("a", "bc", Panic).await, Err(Failure::Panicked.into()));
    assert_eq!(call("a", "bc", Note(1)).await, Ok(1), "a failure does not use up the key");
    assert_eq!(call("a", "bc", Note(2)).await, Err(Failure::KeyReused.into()));
    assert_eq!(call("b", "bc", Note(2)).await, Ok(1));
    assert_eq!(call("ab", "c", Note(2)).await, Ok(1));
    assert_eq!(system.actor::<Counter>("a").with_idempotency_key("bc").request(3).await, Ok(3));
    assert_eq!(system.notes("a").await, [1]);
}

#[tokio::test(start_paused = true)]
async fn idempotency_keys_expire_by_time_and_a_full_table_refuses_new_ones() {
    let (_cluster, system) = start().await;
    system
        .limit(|it| (it.idempotency_bytes_max, it.idempotency_retention) = (400, 10 * SECOND))
        .await;
    let call =
        async |key| system.actor::<Counter>("ada").with_idempotency_key(key).request(1).await;
    assert_eq!((call("a").await, call("b").await), (Ok(1), Ok(2)));
    sleep(9 * SECOND).await;
    let full = Failure::Overloaded { limit: "idempotency_bytes_max".into() };
    assert_eq!(
        (call("c").await, call("a").await),
        (Err(full.into()), Ok(1)),
        "no key is forgotten early"
    );

    assert_eq!(system.until(|stats| stats.idempotency_keys == 0).await.idempotency_bytes, 0);
    assert_eq!((call("c").await, call("a").await), (Ok(3), Ok(4)));
}

/// Every copy of a `HashMap` has another order.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Unordered(HashMap<u64, u64>);

impl Actor for Unordered {
    const NAME: &str = "unordered";
    type Message = HashMap<u64, u64>;
    type Reply = HashMap<u64, u64>;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, entries: Self::Message) -> Self::Reply {
        self.0.extend(entries);
        self.0.clone()
    }
}

#[tokio::test(start_paused = true)]
async fn hash_maps_in_states_messages_and_replies_are_not_taken_for_divergence() {
    let cluster = Cluster::builder(3, Shared::default).config(config()).start().await.unwrap();
    let actor = ActorSystem::new(cluster.client()).actor::<Unordered>("ada");
    for round in 0..60 {
        let once = actor.with_idempotency_key((round / 2).to_string());
        let reply =
            once.request((0..20).map(|key| (key + round / 2, key)).collect()).await.unwrap();
        assert_eq!(reply.len() as u64, 20 + round / 2);
    }
    cluster.await_convergence().await.unwrap();
    assert!(cluster.statuses().iter().all(|status| status.health.is_running()));
}

#[tokio::test(start_paused = true)]
async fn random_numbers_differ_between_calls_but_not_between_replicas() {
    let (cluster, system) = start().await;
    system.run("ada", [NoteRandom, NoteRandom, send("ada", [NoteRandom])]).await;
    system.run("ada", [NoteRandom]).await;
    let notes = system.notes("ada").await;
    assert_eq!(BTreeSet::from_iter(&notes).len(), 4);
    cluster.await_convergence().await.unwrap();
    for id in cluster.ids() {
        let client = cluster.handle(*id).unwrap().client();
        assert_eq!(
            client.read_stale(|all| all.get::<Probe>("ada").unwrap().notes).await.unwrap().value,
            notes
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeat_gets_its_first_reply_after_the_size_limit_was_lowered() {
    let (_cluster, system) = start().await;
    let message = vec![Note(1), Pad("x".repeat(5000))];
    let first = system.probe("alice").with_idempotency_key("first");
    assert_eq!(first.request(message.clone()).await, Ok(1));

    system.limit(|limits| limits.message_bytes_max = 4000).await;
    assert_eq!(first.request(message.clone()).await, Ok(1));

    let refusal = first.with_idempotency_key("second").request(message).await;
    assert!(matches!(refusal, Err(ActorError::Failed(Failure::TooLarge { .. }))), "{refusal:?}");
}
