//! Finds types that their encoding cannot represent, before any value is stored.
//!
//! serde has no reflection, so [generated values](super::layout::probe) make a round trip. A type that
//! rejects most of them can still hide a problem, which the round trip of the first real value then finds.
//!
//! `HAS_NAMES` is a constant so that the compiler generates no code for the other encoding.

use super::{
    layout::probe::probe,
    named::encode_named,
    unnamed::{REMEDY, WrittenState, encode_checked},
};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use std::{
    any::{TypeId, type_name},
    collections::BTreeMap,
};

/// The role of a type, the type, and whether it is written with names.
type Key = (&'static str, TypeId, bool);

/// Each type is checked once, because a process may start thousands of replicas.
static RESULTS: Mutex<BTreeMap<Key, Option<String>>> = Mutex::new(BTreeMap::new());

/// Returns why operations of this type could not be decoded, or `None` if no problem is found.
pub(crate) fn unfit_operation<T, const HAS_NAMES: bool>() -> Option<String>
where
    T: Serialize + DeserializeOwned + 'static,
{
    unfit::<T, HAS_NAMES>("Operation", |value| {
        let mut bytes = Vec::new();
        let written = if HAS_NAMES {
            encode_named(value, &mut bytes)
        } else {
            encode_checked(value, &mut bytes)
        };
        written.map_err(|error| error.why)
    })
}

/// Returns why a state of this type could not be restored, or `None` if no problem is found.
pub(crate) fn unfit_state<T, const HAS_NAMES: bool>() -> Option<String>
where
    T: Serialize + DeserializeOwned + 'static,
{
    unfit::<T, HAS_NAMES>("State", |state| {
        let written = if HAS_NAMES {
            WrittenState::named(state).and_then(WrittenState::into_named_bytes::<T>)
        } else {
            WrittenState::of(state).and_then(WrittenState::into_bytes::<T>)
        };
        written.map(drop).map_err(|error| format!("{}. {}", error.why, error.remedy))
    })
}

fn unfit<T: DeserializeOwned + 'static, const HAS_NAMES: bool>(
    what: &'static str,
    check: impl Fn(&T) -> Result<(), String>,
) -> Option<String> {
    let key = (what, TypeId::of::<T>(), HAS_NAMES);
    let results = || RESULTS.lock();
    if let Some(known) = results().get(&key) {
        return known.clone();
    }
    let mut why = None;
    let explored = probe::<T>(|value| {
        if why.is_none() {
            why = check(&value).err();
        }
    });
    if let Some(place) = explored.needs_names.filter(|_| why.is_none() && !HAS_NAMES) {
        why =
            Some(format!("`{what}{place}` needs a self-describing format, such as JSON. {REMEDY}"));
    }
    let why = why.map(|why| format!("{}: {why}", type_name::<T>()));
    results().insert(key, why.clone());
    why
}
