//! A stored value is kept whole or refused: in one binary, in a rolling upgrade and after a rollback.

use super::*;
use crate::common::Directory;
use serde::de::DeserializeOwned;
use std::{
    collections::{BTreeMap, HashSet},
    fmt::Debug,
};
use vsr_actor::{Handle, ReplicaId};

pub(super) trait Value:
    Clone + Debug + Default + Serialize + DeserializeOwned + std::marker::Send + Sync + 'static
{
}

impl<T: Clone + Debug + Default + Serialize + DeserializeOwned + std::marker::Send + Sync + 'static>
    Value for T
{
}

/// Stores the value that it is sent, if any, and replies with the one that it has.
#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Cell<T>(T);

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

async fn deploy<T: Value, const VERSION: u32>(
    directory: &Directory,
    holds: bool,
) -> Deployed<T, VERSION> {
    let replica = started(directory, holds).await;
    Deployed { cell: ActorSystem::new(replica.client()).actor("ada"), replica }
}

/// Runs one binary for one message.
pub(super) async fn once<T: Value, const VERSION: u32>(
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
pub(super) struct Short {
    cents: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Long {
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

pub(super) fn long(cents: u64) -> Long {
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
    assert_eq!(
        once::<Long, 2>(&directory, false, None).await,
        Ok(Long { cents: 3, owner: String::new() })
    );
}

#[tokio::test(start_paused = true)]
async fn a_held_version_drops_no_field_of_an_actor_that_has_slept_through_a_version() {
    let directory = Directory::new();
    once::<Long, 0>(&directory, false, Some(long(1))).await.unwrap();
    deploy::<Long, 1>(&directory, false).await.replica.shutdown().await.unwrap();
    for cents in [2, 3] {
        once::<Short, 2>(&directory, true, Some(Short { cents })).await.unwrap();
    }
    assert_eq!(once::<Long, 1>(&directory, false, None).await, Ok(long(3)));
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct With<T> {
    cents: u64,
    #[serde(default)]
    extra: T,
}

/// Stores a new field, rolls back for one message, and returns what is left of the field.
async fn after_a_rollback<T: Value>(extra: T) -> T {
    let directory = Directory::new();
    once::<Short, 0>(&directory, false, None).await.unwrap();
    once::<With<T>, 1>(&directory, true, Some(With { cents: 1, extra })).await.unwrap();
    let _ = once::<Short, 0>(&directory, false, None).await;
    once::<With<T>, 1>(&directory, true, None).await.unwrap().extra
}

#[tokio::test(start_paused = true)]
async fn a_rollback_keeps_a_map_whose_values_are_false() {
    let consents = BTreeMap::from([("newsletter".to_string(), false)]);
    assert_eq!(after_a_rollback(consents.clone()).await, consents);
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
enum Lock {
    #[default]
    Open,
    Frozen {
        reason: Option<String>,
    },
}

#[tokio::test(start_paused = true)]
async fn a_rollback_keeps_a_variant_whose_fields_are_empty() {
    let frozen = Some(Lock::Frozen { reason: None });
    assert_eq!(after_a_rollback(frozen.clone()).await, frozen);
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Replaced {
    cents: u64,
    #[serde(default = "one")]
    level: u64,
}

fn one() -> u64 {
    1
}

#[tokio::test(start_paused = true)]
async fn a_field_is_not_taken_for_moved_because_a_new_default_equals_it() {
    let directory = Directory::new();
    let stored = With { cents: 7, extra: 1_u64 };
    once::<With<u64>, 0>(&directory, false, Some(stored.clone())).await.unwrap();
    let _ = once::<Replaced, 1>(&directory, true, None).await;
    // The old binary refuses `level`, so a binary that has both fields reads the actor.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    struct Both {
        cents: u64,
        #[serde(default)]
        extra: u64,
        #[serde(default)]
        level: u64,
    }
    assert_eq!(once::<Both, 1>(&directory, true, None).await.unwrap().extra, 1);
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
enum OldLock {
    #[default]
    Open,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct OldAccount {
    lock: OldLock,
    #[serde(default)]
    owner: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct NewAccount {
    lock: Lock,
}

#[tokio::test(start_paused = true)]
async fn an_actor_with_a_new_variant_and_a_carried_field_does_not_keep_the_old_binary_from_starting()
 {
    let directory = Directory::new();
    let old = OldAccount { lock: OldLock::Open, owner: "Ada".into() };
    once::<OldAccount, 0>(&directory, false, Some(old)).await.unwrap();
    let new = NewAccount { lock: Lock::Frozen { reason: None } };
    once::<NewAccount, 1>(&directory, true, Some(new)).await.unwrap();
    let replica = deploy::<OldAccount, 0>(&directory, false).await.replica;
    let bob = ActorSystem::new(replica.client()).actor::<Cell<OldAccount>>("bob");
    assert_eq!(bob.request(None).await, Ok(OldAccount::default()));
}

#[tokio::test(start_paused = true)]
async fn an_alias_keeps_a_renamed_field() {
    let directory = Directory::new();
    once::<Long, 0>(&directory, false, Some(long(1))).await.unwrap();
    let renamed = once::<Aliased, 1>(&directory, false, None).await;
    assert_eq!(renamed, Ok(Aliased { cents: 1, holder: "Ada".into() }));
}

#[tokio::test(start_paused = true)]
async fn a_new_version_that_cannot_decode_an_actor_of_the_log_does_not_start() {
    let directory = Directory::new();
    let cluster = Cluster::builder(1, Actors::<Cell<Short>>::default).data_dir(&directory.0);
    let cluster = cluster.start().await.unwrap();
    ActorSystem::new(cluster.client()).actor::<Cell<Short>>("ada").request(None).await.unwrap();
    cluster.crash(ReplicaId(0)).await.unwrap();
    drop(cluster);

    let cluster = Cluster::builder(1, Actors::<Cell<String>, 1>::default).data_dir(&directory.0);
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
    assert!(
        matches!(too_large, Err(ActorError::Failed(Failure::TooLarge { .. }))),
        "{too_large:?}"
    );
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
    let (keyed, same) =
        (cell.with_idempotency_key("once"), WithKind { cents: 1, kind: Tagged::Nothing });
    assert_eq!(keyed.request(Some(same.clone())).await, Ok(same));
    let other = WithKind { cents: 1, kind: Tagged::Roles { roles: [1].into() } };
    assert_eq!(keyed.request(Some(other)).await, Err(Failure::KeyOfOtherVersion.into()));
}

#[tokio::test(start_paused = true)]
async fn a_repeat_whose_message_has_lost_a_field_is_not_reported_as_not_executed() {
    let directory = Directory::new();
    let Deployed { replica, cell } = deploy::<Long, 0>(&directory, false).await;
    cell.with_idempotency_key("old").request(Some(long(1))).await.unwrap();
    replica.shutdown().await.unwrap();
    once::<Short, 1>(&directory, false, Some(Short { cents: 2 })).await.unwrap();

    let Deployed { replica: _replica, cell } = deploy::<Short, 1>(&directory, false).await;
    let same = Short { cents: 1 };
    let error = cell.with_idempotency_key("old").request(Some(same.clone())).await.unwrap_err();
    assert_eq!(
        (error.outcome(), error),
        (vsr_actor::Outcome::Unknown, Failure::KeyOfOtherVersion.into())
    );

    let keyed = cell.with_idempotency_key("new");
    assert_eq!(keyed.request(None).await, Ok(Short { cents: 2 }));
    assert_eq!(keyed.request(Some(same)).await, Err(Failure::KeyReused.into()));
}

/// An actor that stores one of the values, which no caller could send.
macro_rules! maker {
    ($name:ident, $type:ty, $values:expr) => {
        #[derive(Default, Serialize, Deserialize)]
        pub(super) struct $name($type);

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
    let cluster = Cluster::in_process(1, Shared::default).await.unwrap();
    let system = ActorSystem::new(cluster.client());
    check::<Patches>(&system).await;
    assert_refused(system.actor::<Caches>("ada").request(0).await);
    check::<Tags>(&system).await;
}
