//! Tries the migration to this binary's version on one stored value, while that version is not active yet.

use super::loading::migrate;
use crate::actors::{
    model::{Actor, Failure, losses::Comparison, value::decode_stored},
    state::{indexes::Migration, record::ActorRecord, versions::Versions},
};
use serde::{Serialize, de::DeserializeOwned};

pub(super) fn of_actor<A: Actor>(
    record: &ActorRecord<'_>,
    versions: Versions,
) -> Result<(), Failure> {
    let Versions { binary, active, .. } = versions;
    let oldest = A::MIGRATION.oldest.unwrap_or(binary - 1);
    if active < oldest {
        return Err(Failure::unencodable::<A>(format!(
            "version {binary} may lack the `upgrade` for data of version {active}. Activate version {oldest} first, or declare \
             `upgrades_from({active})` in the type's `MIGRATION`"
        )));
    }
    check_losses::<A, A>(record.state)?;

    let migration = Migration { from: active, to: binary };
    let activated = Versions { binary, active: binary, migration };
    migrate::<A>(&mut record.clone(), activated, &mut Vec::new()).map(drop)
}

/// Fails if a `T` would lose a value that the actor type has not declared as removed.
pub(super) fn check_losses<A: Actor, T: Serialize + DeserializeOwned>(
    bytes: &[u8],
) -> Result<(), Failure> {
    if A::MIGRATION.removed.is_none() {
        return Ok(());
    }

    let (value, ignored) = decode_stored::<T>(bytes)?;
    let comparison = Comparison::of(&value, bytes, ignored, A::MIGRATION)?;
    let Some(field) = comparison.and_then(|comparison| comparison.undeclared()) else {
        return Ok(());
    };
    Err(Failure::unencodable::<T>(format!(
        "this version would drop its field `{field}`, or a part of its value. If that is intended, list the field \
         with `removes` in the type's `MIGRATION`"
    )))
}
