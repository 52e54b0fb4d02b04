//! Reads a page of actors at a replica. The application's code runs off the replica's task.

use crate::{
    actors::{
        handler::{
            catalog::Catalog,
            failed::{Failed, guarded},
            sites,
            types::ActorType,
        },
        model::{
            ActorId, Encoded, Failure,
            limits::{PAGE_BYTES, PAGE_MAX, at_most},
        },
        state::{
            State,
            indexes::{FAILED, LISTED, id_of},
            keys, layers,
            record::ActorRecord,
            scans,
            versions::Versions,
        },
        wire::{
            range::Range,
            search::{Rows, Search, Select, Source},
        },
    },
    encoding::on_disk::Reading,
    guard::{self, Code, Fault, Site},
};
use smol_str::SmolStr;
use vsr_core::checksum;
use vsr_disk::Bytes;

/// The most actors that a page names as not indexed.
const UNINDEXED_MAX: usize = 100;

/// The keys of actors, each with the cursor behind it, and whether more follow.
type Candidates = Reading<Result<(Vec<(SmolStr, Bytes)>, bool), Failure>>;

impl Search {
    pub(in crate::actors) fn start(
        self,
        state: &State,
        catalog: &Catalog,
        actor_type: &'static ActorType,
        binary: u32,
    ) -> Result<Reading<Result<Rows, Failure>>, Failure> {
        if !(1..=PAGE_MAX).contains(&self.limit) {
            return Err(Failure::InvalidRead {
                reason: format!("the limit must be from 1 to {PAGE_MAX}"),
            });
        }
        let versions = state.head.versions(binary, state.head.version);
        let position = state.head.history.head();
        let limits = state.head.limits;
        let query = match &self.select {
            Select::Query(name, query) => {
                at_most("message_bytes_max", query.len() as u64, limits.message_bytes_max)?;
                let run =
                    catalog.types.get(actor_type.name).and_then(|it| it.queries.get(name.as_str()));
                Some((
                    *run.ok_or_else(|| Failure::UnknownQuery { name: name.to_string() })?,
                    name.clone(),
                    query.clone(),
                ))
            }
            Select::Key | Select::State => None,
        };
        let value_of = move |actor: &ActorId, record: &ActorRecord<'_>| {
            let Some((run, name, query)) = &query else {
                return current_state(actor_type, actor, record, versions)
                    .map_err(|failed| logged(failed, actor, ""));
            };
            let site =
                sites::of_key(sites::named_class(Code::Query, actor_type.name, name), actor.key());
            let site =
                Site { input: checksum(query) ^ checksum(record.state).rotate_left(1), ..site };
            let answered =
                guard::run(site, || run(actor, record, versions, query)).map_err(Failed::from);
            let answer = answered.flatten().map_err(|failed| logged(failed, actor, name))?;
            at_most("state_bytes_max", answer.len() as u64, limits.state_bytes_max).map(|()| answer)
        };
        let (candidates, store, below) =
            (self.candidates(state, catalog)?, state.store.clone(), state.below.clone());
        let unindexed = self.unindexed(state);
        Ok(Reading::later(move || {
            let mut missing = unindexed.wait()?;
            let (candidates, has_more) = match candidates.wait()? {
                Ok(candidates) => candidates,
                Err(failure) => return Ok(Err(failure)),
            };
            let (mut rows, mut bytes, mut last) = (Vec::new(), 0, None);
            for (visited, (key, cursor)) in candidates.into_iter().enumerate() {
                if visited == self.limit || bytes >= PAGE_BYTES {
                    return Ok(Ok(Rows { rows, next: last, position, missing }));
                }
                let actor = ActorId { key, type_name: self.type_name.clone() };
                let mut value = Encoded(Bytes::default());
                if !matches!(self.select, Select::Key) {
                    let stored = layers::record(&store, below.as_ref(), &actor).wait()?;
                    let record =
                        stored.as_deref().map_or_else(ActorRecord::default, ActorRecord::of);
                    value = match value_of(&actor, &record) {
                        Ok(value) => value,
                        Err(_) if self.is_partial => {
                            missing.push(actor.key.into());
                            last = Some(Encoded(cursor));
                            continue;
                        }
                        Err(
                            Failure::Panicked
                            | Failure::TimedOut { .. }
                            | Failure::Unencodable { .. },
                        ) if !matches!(self.source, Source::One(_)) => {
                            return Ok(Err(Failure::RowFailed { key: actor.key.into() }));
                        }
                        Err(failure) => return Ok(Err(failure)),
                    };
                    bytes += actor.key.len() + record.state.len().max(value.len());
                }
                rows.push((actor.key.into(), value));
                last = Some(Encoded(cursor));
            }
            Ok(Ok(Rows { rows, next: last.filter(|_| has_more), position, missing }))
        }))
    }

    fn unindexed(&self, state: &State) -> Reading<Vec<String>> {
        let (Source::Index(name, _), true) = (&self.source, self.is_partial) else {
            return Reading::Now(Vec::new());
        };
        let [failed, listed] =
            [FAILED, LISTED].map(|mark| keys::in_index(id_of(&self.type_name, name), &[mark]));
        let entries = state.index_entries(failed..listed, UNINDEXED_MAX);
        entries.map(|entries| entries.into_iter().map(|(key, _)| key.into()).collect())
    }

    fn candidates(&self, state: &State, catalog: &Catalog) -> Result<Candidates, Failure> {
        match &self.source {
            Source::One(key) => {
                Ok(Reading::Now(Ok((vec![(key.clone(), Bytes::default())], false))))
            }
            Source::All => {
                let after = self
                    .after
                    .as_ref()
                    .map(|it| keys::text(it).ok_or_else(foreign_cursor))
                    .transpose()?;
                let (from, limits) = ((self.type_name.clone(), after), (self.limit, PAGE_BYTES));
                Ok(scans::actor_keys(&state.store, state.below.as_ref(), from, limits).map(
                    |(found, has_more)| {
                        Ok((
                            found.iter().map(|key| (key.clone(), key.as_bytes().into())).collect(),
                            has_more,
                        ))
                    },
                ))
            }
            Source::Index(name, range) => self.in_index(state, catalog, name, range),
        }
    }

    fn in_index(
        &self,
        state: &State,
        catalog: &Catalog,
        name: &str,
        range: &Range,
    ) -> Result<Candidates, Failure> {
        let (name, declared) = (name.to_owned(), catalog.indexes_of(&self.type_name));
        let Some(index) = declared.iter().map(|it| &it.definition).find(|it| it.name == name)
        else {
            return Err(Failure::UnknownIndex { name });
        };
        let (start, end) = range.bounds(&index.key)?;
        let [mut start, end, failed, listed] =
            [&start[..], &end, &[FAILED], &[LISTED]].map(|bound| keys::in_index(index.id, bound));
        if let Some(after) = &self.after {
            if !after.starts_with(&listed) || after[..] >= end[..] {
                return Err(foreign_cursor());
            }
            start = start.max(keys::after(after.to_vec()));
        }
        let indexes = &state.head.indexes;
        // A new group has not defined its indexes yet.
        if !state.store.totals.actors.contains_key(&self.type_name) {
            Ok(Reading::Now(Ok((Vec::new(), false))))
        } else if !state.has_results {
            Err(Failure::needs_format_2("an index"))
        } else if !indexes.is_ready(&self.type_name, index) {
            Err(Failure::IndexNotReady { name })
        } else if indexes.counts(index.id)[usize::from(FAILED)] > 0 && !self.is_partial {
            let key_of =
                |found: Vec<(SmolStr, _)>| found.iter().map(|(key, _)| key.as_str()).collect();
            Ok(state
                .index_entries(failed..listed, 1)
                .map(move |it| Err(Failure::IndexFailed { name, key: key_of(it) })))
        } else {
            // One entry beyond the limit shows that another page follows.
            Ok(state.index_entries(start..end, self.limit + 1).map(|found| Ok((found, false))))
        }
    }
}

/// Returns an actor's state as of the active version.
pub(in crate::actors) fn current_state(
    actor_type: &ActorType,
    actor: &ActorId,
    record: &ActorRecord<'_>,
    versions: Versions,
) -> Result<Encoded, Failed> {
    if !actor_type.is_outdated(record, versions) {
        return Ok(Encoded(record.state.into()));
    }
    guarded(sites::of_load(actor, record), || (actor_type.current_state)(record, versions))
}

/// Logs why a read has failed, unless that is the caller's mistake, and returns what the caller may see of it.
pub(in crate::actors) fn logged(failed: Failed, actor: &ActorId, query: &str) -> Failure {
    match (&failed.fault, &failed.failure) {
        (Some(Fault::Panicked(panic)), _) if !query.is_empty() => {
            tracing::warn!(target: "vsr::actors", %actor, query, panic, "a query panicked");
        }
        (_, Failure::InvalidRead { .. }) => {}
        _ => {
            tracing::warn!(target: "vsr::actors", %actor, query, reason = failed.reason(), "a read has failed")
        }
    }
    failed.failure
}

fn foreign_cursor() -> Failure {
    Failure::InvalidRead { reason: "the cursor is from another listing: start without one".into() }
}
