//! Loads a stored actor and stores it again, without losing what another version has written.
//!
//! Only a higher version than the one that wrote a field may drop it, and only once there is no way back. Until then
//! the field is carried along, or the actor is refused.

use crate::{
    actors::{
        model::{
            Actor, Failure,
            losses::Comparison,
            value::{
                decode, decode_stored, decode_whole, encode, encode_stored, known_part, lost_part,
                rewrite,
            },
        },
        state::{record::ActorRecord, versions::Versions},
    },
    codec::{
        Ignored, Rewrite, are_permutations, changed_field, map_entries, unknown_field,
        with_unknown_fields, without_unknown_defaults,
    },
};
use std::collections::BTreeMap;

/// How a stored actor differs from what its type makes of it.
#[derive(Default)]
pub(in crate::actors) struct Difference {
    /// The encoding of the known part, if the rest must stay in the record.
    known: Option<Vec<u8>>,
    /// A field that is not empty, and that the type does not know.
    lost: Option<String>,
    /// The version that wrote it.
    source: u32,
    ignored: Ignored,
}

/// Returns an actor as of the active version, for a read.
pub(in crate::actors) fn read<A: Actor>(
    record: &ActorRecord<'_>,
    versions: Versions,
) -> Result<A, Failure> {
    let (actor, ignored) = decode_stored(record.state)?;
    if let Ok(Some(comparison)) =
        Comparison::if_ignored(&actor, record.state, ignored, A::MIGRATION)
    {
        let source = source_of(record, versions.binary);
        comparison
            .check_read(source.cmp(&versions.binary))
            .map_err(|loss| loss.into_failure::<A>(source))?;
    }
    bring_up_to_date(actor, ignored, record, versions)
}

/// Like [`read`], for an actor that is stored again. `unknown` gets a field that this binary drops, or refuses to drop
/// although no higher version has written it.
#[inline]
pub(in crate::actors) fn load<A: Actor>(
    record: &ActorRecord<'_>,
    versions: Versions,
    unknown: &mut Option<String>,
) -> Result<(A, Difference), Failure> {
    let (actor, ignored) = decode_stored::<A>(record.state)?;
    // A type can also lose a value that it reads, as by narrowing a number.
    let other_may_return = versions.binary != versions.active || record.writer() > versions.binary;
    let is_foreign =
        record.carried_from.is_some() || (other_may_return && record.writer() != versions.binary);

    let comparison = if ignored != Ignored::Nothing || is_foreign {
        Comparison::of(&actor, record.state, ignored, A::MIGRATION)?
    } else {
        None
    };
    let difference = match comparison {
        Some(comparison) => compare::<A>(comparison, ignored, record, versions, unknown)?,
        None => Difference::default(),
    };
    Ok((bring_up_to_date(actor, ignored, record, versions)?, difference))
}

/// Decides whether the unknown part of a stored actor is refused, dropped or carried along.
fn compare<A: Actor>(
    comparison: Comparison<'_>,
    ignored: Ignored,
    record: &ActorRecord<'_>,
    Versions { binary, active, .. }: Versions,
    unknown: &mut Option<String>,
) -> Result<Difference, Failure> {
    let writer = record.writer();
    let source = source_of(record, binary);

    let lost = comparison.lost();
    if lost.is_some() && writer <= binary {
        unknown.clone_from(&lost);
    }

    comparison.check(source.cmp(&binary)).map_err(|loss| loss.into_failure::<A>(source))?;
    if writer > binary
        && let Some(field) = changed_field(record.state, &comparison.known)
    {
        return Err(Failure::unknown_field::<A>(&field, source));
    }

    // Once this version is active, the older one that knows the fields cannot return.
    let may_drop = source < binary && binary == active;
    let known = if may_drop { None } else { Some(comparison.known) };
    Ok(Difference { known, lost, source, ignored })
}

/// Returns the version that has written the fields which this binary does not know.
fn source_of(record: &ActorRecord<'_>, binary: u32) -> u32 {
    let writer = record.writer();
    // What an older binary has carried for this one is known here, so the unknown fields are that binary's own.
    let is_known = |from: &u32| writer < *from && *from <= binary;
    record.carried_from.filter(|from| writer <= binary && !is_known(from)).unwrap_or(writer)
}

#[inline]
fn bring_up_to_date<A: Actor>(
    actor: A,
    ignored: Ignored,
    record: &ActorRecord<'_>,
    versions: Versions,
) -> Result<A, Failure> {
    if record.version >= versions.predecessor() || A::IS_WORKFLOW {
        return Ok(upgraded(actor, record.version, versions.active));
    }

    // The actor has missed the migration to an earlier version, whose `upgrade` this binary may no longer have.
    let mut known = Vec::new();
    encode(&actor, &mut known)?;
    if ignored != Ignored::Nothing
        && let Some(field) = lost_part(&[], record.state, &known, ignored, rewrite::<A>)
    {
        let problem = format!("would lose its field `{field}`");
        return Err(not_migrated::<A>(record, versions, &problem));
    }

    let actor = upgraded(actor, record.version, versions.active);
    let is_interrupted =
        record.version < versions.migration.to && versions.migration.to < versions.binary;
    if is_interrupted && known_part(&actor, &known)?.is_none() {
        return Err(not_migrated::<A>(record, versions, "has no `upgrade` that changes it"));
    }
    Ok(actor)
}

fn not_migrated<A>(record: &ActorRecord<'_>, versions: Versions, problem: &str) -> Failure {
    Failure::unencodable::<A>(format!(
        "it was not migrated since version {}, and this binary {problem}. Run a binary of version {} that has all its \
         fields, until the migration has ended",
        record.version, versions.active
    ))
}

impl Difference {
    /// Adds the unknown fields to the new state in `bytes`, and notes in the record who has written what.
    #[inline]
    pub(in crate::actors) fn carry<A: Actor>(
        &self,
        bytes: &mut Vec<u8>,
        record: &mut ActorRecord<'_>,
        binary: u32,
    ) -> Result<(), Failure> {
        let writer = record.writer();
        record.set_writer(binary);
        record.carried_from = None;
        let Some(known) = &self.known else { return Ok(()) };

        // A carried field loses its mark, and would then count as set.
        let reduced = without_unknown_defaults(A::MIGRATION.declared(), record.state, known)
            .filter(|_| self.source.max(writer) >= binary);
        let stored = reduced.as_deref().unwrap_or(record.state);

        let is_valid = |carried: &[u8]| read_alike(carried, bytes, rewrite::<A>);
        match with_unknown_fields(bytes, stored, known, self.source > binary, &is_valid) {
            Some(carried) if carried != *bytes => {
                *bytes = carried;
                record.carried_from = Some(self.source);
                Ok(())
            }
            Some(_) => Ok(()),
            None => match self.field_to_keep(bytes, stored, known, binary) {
                Some(field) => Err(match newly_set(bytes, stored, known) {
                    Some(own) if self.source > binary => {
                        maybe_renamed::<A>(&own, &field, self.source)
                    }
                    _ => Failure::unknown_field::<A>(&field, self.source),
                }),
                None => Ok(()),
            },
        }
    }

    /// Returns a field that must not be dropped, once carrying from `old` to `new` has failed.
    fn field_to_keep(&self, new: &[u8], old: &[u8], known: &[u8], binary: u32) -> Option<String> {
        if self.lost.is_some() {
            return self.lost.clone();
        }

        let empty_field = unknown_field(old, known)?;
        if self.source > binary {
            return Some(empty_field);
        }

        // The old name of a field with an alias has a place, and is rightly dropped.
        let has_no_place = self.ignored == Ignored::Something
            && with_unknown_fields(new, old, known, false, &|_| true).is_none();
        has_no_place.then_some(empty_field)
    }
}

/// Returns a field that a handler has set, and that the stored actor does not have.
fn newly_set(new: &[u8], old: &[u8], known: &[u8]) -> Option<String> {
    let stored = BTreeMap::from_iter(map_entries(old)?);
    let defaults = BTreeMap::from_iter(map_entries(known)?);

    let (name, _) = map_entries(new)?.into_iter().find(|(name, value)| {
        !stored.contains_key(name) && defaults.get(name).is_some_and(|default| default != value)
    })?;
    decode(name).ok()
}

fn maybe_renamed<A>(own: &str, unknown: &str, source: u32) -> Failure {
    Failure::unencodable::<A>(format!(
        "the message sets its field `{own}`, which version {source} may have renamed: that has \
         stored unknown fields instead, such as `{unknown}`. Run a binary that has those fields"
    ))
}

/// The carried fields must not change what this binary reads, as the old name of a field with an alias would.
fn read_alike(carried: &[u8], changed: &[u8], rewrite: Rewrite) -> bool {
    carried == changed
        || rewrite(carried)
            .zip(rewrite(changed))
            .is_some_and(|(one, other)| are_permutations(&one, &other))
}

/// Leaves an actor's state under the active version in `bytes`. Returns a field that it has dropped.
pub(in crate::actors) fn migrate<A: Actor>(
    record: &mut ActorRecord<'_>,
    versions: Versions,
    bytes: &mut Vec<u8>,
) -> Result<Option<String>, Failure> {
    let (actor, difference) = load::<A>(record, versions, &mut None)?;
    encode_stored(actor, bytes)?;
    difference.carry::<A>(bytes, record, versions.binary)?;
    record.version = versions.active;
    Ok(difference.lost)
}

/// Checks that a version which skips numbers drops no field. The `upgrade` of a release in between may need it.
pub(in crate::actors) fn check_jump<A: Actor>(
    record: &ActorRecord<'_>,
    versions: Versions,
) -> Result<(), Failure> {
    // A type that declares its removals is left to the trial.
    if A::MIGRATION.removed.is_some() {
        return Ok(());
    }

    let (_, Some(field)) = decode_whole::<A>(record.state)? else { return Ok(()) };
    Err(Failure::unencodable::<A>(format!(
        "version {} would drop its field `{field}`, which a skipped release may need for its `upgrade`. Activate that \
         release first, or give this one the version {}",
        versions.binary,
        versions.active + 1
    )))
}

pub(in crate::actors) fn upgraded<A: Actor>(mut actor: A, from: u32, to: u32) -> A {
    if from < to {
        actor.upgrade(from + 1..=to);
    }
    actor
}
