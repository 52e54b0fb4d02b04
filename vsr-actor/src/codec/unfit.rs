//! Types that their form cannot carry, found before anything is stored. serde has no description of types, so values are [made up](super::layout::probe) and go through
//! their form and back. A type that accepts few of them may still hide something: each real value that takes a new form is looked at, too.
//!
//! Whether there are names is a constant, which keeps the compiler from the code of the other form.

use super::{REMEDY, WrittenState, encode_checked, encode_named, layout::probe::probe};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    any::{TypeId, type_name},
    collections::HashMap,
    sync::{Mutex, PoisonError},
};

/// What a type is used for, the type, and whether it is written with names.
type Asked = (&'static str, TypeId, bool);

/// What was found: a process may start a thousand replicas of one type.
static FOUND: Mutex<Option<HashMap<Asked, Option<String>>>> = Mutex::new(None);

/// Why an operation could not be read back.
pub(crate) fn unfit_operation<T, const HAS_NAMES: bool>() -> Option<String>
where
    T: Serialize + DeserializeOwned + 'static,
{
    unfit::<T, HAS_NAMES>("Operation", |value| {
        let mut bytes = Vec::new();
        let written =
            if HAS_NAMES { encode_named(value, &mut bytes) } else { encode_checked(value, &mut bytes) };
        written.map_err(|error| error.why)
    })
}

/// Why a state could not be restored.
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
    let asked = (what, TypeId::of::<T>(), HAS_NAMES);
    if let Some(known) = found(|found| found.get(&asked).cloned()) {
        return known;
    }
    let mut why = None;
    let explored = probe::<T>(|value| {
        if why.is_none() {
            why = check(&value).err();
        }
    });
    if let Some(place) = explored.needs_names.filter(|_| why.is_none() && !HAS_NAMES) {
        why = Some(format!(
            "`{what}{place}` can only be read where names are written, too, as in JSON. {REMEDY}"
        ));
    }
    let why = why.map(|why| format!("{}: {why}", type_name::<T>()));
    found(|found| found.insert(asked, why.clone()));
    why
}

fn found<T>(look: impl FnOnce(&mut HashMap<Asked, Option<String>>) -> T) -> T {
    look(FOUND.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert_default())
}
