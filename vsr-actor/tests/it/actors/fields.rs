//! A stored value is kept whole or refused: in one binary, in a rolling upgrade and after a rollback.

use super::*;
use crate::file_log::Directory;
use serde::de::DeserializeOwned;
use std::{
    collections::{BTreeMap, HashSet},
    fmt::Debug,
};
use vsr_actor::{Handle, ReplicaBuilder, ReplicaId};

trait Value: Clone + Debug + Default + Serialize + DeserializeOwned + std::marker::Send + Sync + 'static {}

impl<T: Clone + Debug + Default + Serialize + DeserializeOwned + std::marker::Send + Sync + 'static> Value
    for T
{
}

/// Stores the value that it is sent, if any, and replies with the one that it has.
#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
struct Cell<T>(T);

impl<T: Value> Actor for Cell<T> {
    const NAME: &str = "cell";
    type Message = Option<T>;
    type Reply = T;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, value: Option<T>) -> T {
        self.0 = value.unwrap_or_else(|| self.0.clone());
        self.0.clone()
    }
}

struct Deployed<T: Value, const VERSION: u32> {
    replica: Handle<Actors<Cell<T>, VERSION>>,
    cell: ActorRef<Cell<T>>,
}

async fn deploy<T: Value, const VERSION: u32>(directory: &Directory, holds: bool) -> Deployed<T, VERSION> {
    let (id, mut config) = (ReplicaId(0), config());
    config.hold_version = holds;
    let builder = ReplicaBuilder::new(id, [id], Actors::default()).config(config);
    let replica = builder.data_dir(&directory.0).start().await.unwrap();
    // Time for the version to become active.
    sleep(5 * SECOND).await;
    Deployed { cell: ActorSystem::new(replica.client()).actor("ada"), replica }
}

/// Runs one binary for one message.
async fn once<T: Value, const VERSION: u32>(
    directory: &Directory,
    holds: bool,
    message: Option<T>,
) -> Result<T, String> {
    let Deployed { replica, cell } = deploy::<T, VERSION>(directory, holds).await;
    let reply = cell.request(message).await;
    replica.shutdown().await.unwrap();
    reply.map_err(|error| error.to_string())
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Short {
    cents: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Long {
    cents: u64,
    #[serde(default)]
    owner: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Aliased {
    cents: u64,
    #[serde(default, alias = "owner")]
    holder: String,
}

fn long(cents: u64) -> Long {
    Long { cents, owner: "Ada".into() }
}

#[tokio::test(start_paused = true)]
async fn after_a_rollback_an_actor_with_a_new_field_is_refused_and_stays_whole() {
    let directory = Directory::new();
    once::<Short, 0>(&directory, false, Some(Short { cents: 1 })).await.unwrap();
    once::<Long, 1>(&directory, true, Some(long(2))).await.unwrap();
    let error = once::<Short, 0>(&directory, false, Some(Short { cents: 3 })).await.unwrap_err();
    assert!(error.contains("version 1 has stored its field `owner`"), "{error}");
    assert_eq!(once::<Long, 1>(&directory, false, None).await, Ok(long(2)));
}

#[tokio::test(start_paused = true)]
async fn a_rollback_is_free_while_the_new_field_is_empty() {
    let directory = Directory::new();
    once::<Short, 0>(&directory, false, None).await.unwrap();
    once::<Long, 1>(&directory, true, Some(Long { cents: 2, owner: String::new() })).await.unwrap();
    assert_eq!(once::<Short, 0>(&directory, false, None).await, Ok(Short { cents: 2 }));
}

#[tokio::test(start_paused = true)]
async fn a_dropped_field_stays_until_the_version_that_drops_it_is_active() {
    let directory = Directory::new();
    once::<Long, 0>(&directory, false, Some(long(1))).await.unwrap();
    let error = once::<Short, 0>(&directory, false, None).await.unwrap_err();
    assert!(error.contains("raise the version of `Actors` above 0"), "{error}");

    once::<Short, 1>(&directory, true, Some(Short { cents: 2 })).await.unwrap();
    assert_eq!(once::<Long, 0>(&directory, false, None).await, Ok(long(2)));

    once::<Short, 1>(&directory, false, Some(Short { cents: 3 })).await.unwrap();
    assert_eq!(once::<Long, 2>(&directory, false, None).await, Ok(Long { cents: 3, owner: String::new() }));
}

#[tokio::test(start_paused = true)]
async fn an_alias_keeps_a_renamed_field() {
    let directory = Directory::new();
    once::<Long, 0>(&directory, false, Some(long(1))).await.unwrap();
    let renamed = once::<Aliased, 1>(&directory, false, None).await;
    assert_eq!(renamed, Ok(Aliased { cents: 1, holder: "Ada".into() }));
}

#[tokio::test(start_paused = true)]
async fn a_binary_that_cannot_decode_an_actor_of_the_log_does_not_start() {
    let directory = Directory::new();
    let cluster = Cluster::builder(1, Actors::<Cell<Short>>::default).data_dir(&directory.0);
    let cluster = cluster.start().await.unwrap();
    ActorSystem::new(cluster.client()).actor::<Cell<Short>>("ada").request(None).await.unwrap();
    cluster.crash(ReplicaId(0)).await.unwrap();
    drop(cluster);

    let cluster = Cluster::builder(1, Actors::<Cell<String>>::default).data_dir(&directory.0);
    let error = match cluster.start().await {
        Ok(cluster) => cluster.handle(ReplicaId(0)).unwrap().join().await.unwrap_err().to_string(),
        Err(error) => vsr_actor::ErrorChain(&error).to_string(),
    };
    assert!(error.contains("ada"), "{error}");
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Table {
    #[serde(flatten)]
    rows: BTreeMap<String, u64>,
}

fn table(keys: impl IntoIterator<Item = u64>) -> Option<Table> {
    Some(Table { rows: keys.into_iter().map(|key| (key.to_string(), 0)).collect() })
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_a_flattened_map_count_as_bytes_and_tell_messages_apart() {
    let directory = Directory::new();
    let Deployed { replica, cell } = deploy::<Table, 0>(&directory, false).await;
    ActorSystem::new(replica.client()).limit(|it| it.state_bytes_max = 100).await;
    let too_large = cell.request(table(0..100)).await;
    assert!(matches!(too_large, Err(ActorError::Failed(Failure::TooLarge { .. }))), "{too_large:?}");
    let keyed = cell.with_idempotency_key("once");
    keyed.request(table([1])).await.unwrap();
    assert_eq!(keyed.request(table([2])).await, Err(Failure::KeyReused.into()));
    assert_eq!(cell.with_idempotency_key("").request(None).await, Err(Failure::EmptyKey.into()));
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Tagged {
    #[default]
    Nothing,
    Roles {
        roles: HashSet<u32>,
    },
    Address {
        address: std::net::Ipv4Addr,
    },
}

#[tokio::test(start_paused = true)]
async fn a_set_in_a_tagged_enum_is_a_repeat_in_any_order() {
    let directory = Directory::new();
    let Deployed { replica: _replica, cell } = deploy::<Tagged, 0>(&directory, false).await;
    let (keyed, roles) =
        (cell.with_idempotency_key("once"), |end| Tagged::Roles { roles: (0..end).collect() });
    for _ in 0..20 {
        assert_eq!(keyed.request(Some(roles(20))).await, Ok(roles(20)));
    }
    assert_eq!(keyed.request(Some(roles(21))).await, Err(Failure::KeyReused.into()));
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename = "Short")]
struct WithKind {
    cents: u64,
    #[serde(default)]
    kind: Tagged,
}

#[tokio::test(start_paused = true)]
async fn a_repeat_is_recognised_after_its_message_has_gained_a_field() {
    let directory = Directory::new();
    let Deployed { replica, cell } = deploy::<Short, 0>(&directory, false).await;
    cell.with_idempotency_key("once").request(Some(Short { cents: 1 })).await.unwrap();
    replica.shutdown().await.unwrap();

    let Deployed { replica: _replica, cell } = deploy::<WithKind, 1>(&directory, false).await;
    let (keyed, same) = (cell.with_idempotency_key("once"), WithKind { cents: 1, kind: Tagged::Nothing });
    assert_eq!(keyed.request(Some(same.clone())).await, Ok(same));
    let other = WithKind { cents: 1, kind: Tagged::Roles { roles: [1].into() } };
    assert_eq!(keyed.request(Some(other)).await, Err(Failure::KeyReused.into()));
}

/// An actor that stores one of the values, which no caller could send.
macro_rules! maker {
    ($name:ident, $type:ty, $values:expr) => {
        #[derive(Default, Serialize, Deserialize)]
        struct $name($type);

        impl Actor for $name {
            const NAME: &str = stringify!($name);
            type Message = usize;
            type Reply = ();

            fn handle_commit(&mut self, _: &mut ActorContext<Self>, index: usize) {
                self.0 = $values[index].clone();
            }
        }
    };
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Patch {
    name: Option<Option<String>>,
    #[serde(flatten)]
    rest: Short,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Cached {
    #[serde(skip_deserializing)]
    hits: u64,
}

maker!(Patches, Patch, [Patch::default(), Patch { name: Some(None), ..Patch::default() }]);
maker!(Caches, Cached, [Cached { hits: 1 }]);
maker!(Tags, Tagged, [Tagged::Nothing, Tagged::Address { address: [10, 0, 0, 1].into() }]);

#[tokio::test(start_paused = true)]
async fn a_value_that_would_not_be_read_back_is_refused_although_an_earlier_one_was_fine() {
    fn assert_refused(reply: Result<(), ActorError>) {
        assert!(matches!(reply, Err(ActorError::Failed(Failure::Unencodable { .. }))), "{reply:?}");
    }
    async fn check<A: Actor<Message = usize, Reply = ()>>(system: &ActorSystem) {
        assert_eq!(system.actor::<A>("ada").request(0).await, Ok(()), "{}", A::NAME);
        assert_refused(system.actor::<A>("ada").request(1).await);
    }
    let cluster = Cluster::in_process(1, Actors::<(Patches, Caches, Tags)>::default).await.unwrap();
    let system = ActorSystem::new(cluster.client());
    check::<Patches>(&system).await;
    assert_refused(system.actor::<Caches>("ada").request(0).await);
    check::<Tags>(&system).await;
}
