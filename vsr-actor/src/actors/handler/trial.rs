//! Tries the migration to this binary's version on one stored value, while that version is not active yet.

use super::loading::migrate;
use crate::{
    actors::{
        model::{
            Actor, Failure,
            value::{decode_stored, known_part, rewrite},
        },
        state::{indexes::Migration, record::ActorRecord, versions::Versions},
    },
    codec::{Ignored, lost_field_except, unread_field},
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
    let Some(removed) = A::MIGRATION.removed else { return Ok(()) };
    let (value, _) = decode_stored::<T>(bytes)?;
    let Some(known) = known_part(&value, bytes)? else { return Ok(()) };

    let unwritten = || lost_field_except(removed, bytes, &known, Ignored::Unknown);
    let lost = unread_field(removed, bytes, &known, rewrite::<T>).or_else(unwritten);
    let Some(field) = lost else { return Ok(()) };
    Err(Failure::unencodable::<T>(format!(
        "this version would drop its field `{field}`. If that is intended, list the field's name with `removes` in the type's `MIGRATION`"
    )))
}
