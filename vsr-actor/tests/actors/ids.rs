//! The ids of actors, as a program's own collections see them.

use serde::{
    Deserialize,
    de::value::{Error, MapDeserializer},
};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use vsr_actor::actors::ActorId;

/// Programs shard and sample by this hash.
#[test]
fn an_id_hashes_its_key_and_then_its_type() {
    let fields = [("key", "ada"), ("type", "account")].into_iter();
    let id = ActorId::deserialize(MapDeserializer::<_, Error>::new(fields)).unwrap();

    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    assert_eq!(hasher.hash_one(id), hasher.hash_one(("ada", "account")));
}
