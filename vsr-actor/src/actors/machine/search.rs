//! Reads a page of actors at a replica. The application's code runs off the replica's task.

use crate::{
    actors::{
        handler::{
            catalog::Catalog,
            declared::RunQuery,
            failed::{Failed, guarded},
            sites,
            types::ActorType,
        },
        model::{
            ActorId, Encoded, Failure, Position,
            limits::{PAGE_BYTES, PAGE_MAX, at_most},
        },
        spans::{self, handler::HandlerSpan},
        state::{
            State,
            indexes::{FAILED, LISTED, id_of},
            key_tables, keys,
            layers::LowerLayers,
            record::ActorRecord,
            store::Store,
            versions::Versions,
        },
        wire::{
            range::Range,
            search::{Rows, Search, Select, Source},
        },
        workflow_data::kept,
    },
    encoding::on_disk::{ReadError, Reading},
    guard::{self, Code, Fault, Site},
};
use smol_str::SmolStr;
use std::sync::Arc;
use vsr_core::checksum;
use vsr_disk::Bytes;

/// The most actors that a page names as not indexed.
const UNINDEXED_MAX: usize = 100;

/// The actors from which a page is filled.
#[derive(Default)]
struct Candidates {
    /// Their keys, each with the cursor behind it.
    entries: Vec<(SmolStr, Bytes)>,
    /// Whether more actors are known to follow these.
    has_more: bool,
}

type CandidatesReading = Reading<Result<Candidates, Failure>>;

/// A query of the application, with the caller's argument.
struct Query {
    run: RunQuery,
    name: SmolStr,
    argument: Encoded,
}

impl Search {
    /// Checks the search, and captures the state from which another thread reads the page.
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

        let query = self.query(state, catalog, actor_type)?;
        let candidates = self.candidates(state, catalog)?;
        let unindexed = self.unindexed(state);
        let reader = PageReader {
            search: self,
            query,
            actor_type,
            versions: state.head.versions(binary, state.head.version),
            position: state.head.history.head(),
            answer_bytes_max: state.head.limits.state_bytes_max,
            store: state.store.clone(),
            lower_layers: state.below.clone(),
        };

        Ok(Reading::later(move || {
            let missing = unindexed.wait()?;
            match candidates.wait()? {
                Ok(candidates) => reader.read(candidates, missing),
                Err(failure) => Ok(Err(failure)),
            }
        }))
    }

    fn query(
        &self,
        state: &State,
        catalog: &Catalog,
        actor_type: &ActorType,
    ) -> Result<Option<Query>, Failure> {
        let Select::Query(name, argument) = &self.select else { return Ok(None) };
        at_most("message_bytes_max", argument.len() as u64, state.head.limits.message_bytes_max)?;

        let declared = catalog.types.get(actor_type.name);
        let Some(&run) = declared.and_then(|declared| declared.queries.get(name.as_str())) else {
            return Err(Failure::UnknownQuery { name: name.to_string() });
        };
        Ok(Some(Query { run, name: name.clone(), argument: argument.clone() }))
    }

    /// Returns the actors for which the index has failed, if the caller accepts a page without them.
    fn unindexed(&self, state: &State) -> Reading<Vec<String>> {
        let index = match &self.source {
            Source::Index(name, _) if self.is_partial => id_of(&self.type_name, name),
            _ => return Reading::Now(Vec::new()),
        };

        let failed = keys::in_index(index, &[FAILED]);
        let listed = keys::in_index(index, &[LISTED]);
        let entries = state.index_entries(failed..listed, UNINDEXED_MAX);
        entries.map(|entries| entries.into_iter().map(|(key, _)| key.into()).collect())
    }

    fn candidates(&self, state: &State, catalog: &Catalog) -> Result<CandidatesReading, Failure> {
        match &self.source {
            Source::One(key) => {
                let entries = vec![(key.clone(), Bytes::default())];
                Ok(Reading::Now(Ok(Candidates { entries, has_more: false })))
            }
            Source::All => self.in_type(state),
            Source::Index(name, range) => self.in_index(state, catalog, name, range),
        }
    }

    fn in_type(&self, state: &State) -> Result<CandidatesReading, Failure> {
        let after = match &self.after {
            Some(cursor) => Some(keys::text(cursor).ok_or_else(foreign_cursor)?),
            None => None,
        };

        let from = (self.type_name.clone(), after);
        let limits = (self.limit, PAGE_BYTES);
        let scan = key_tables::actor_keys(&state.store, state.below.as_ref(), from, limits);
        Ok(scan.map(|(keys, has_more)| {
            let entries = keys.iter().map(|key| (key.clone(), key.as_bytes().into())).collect();
            Ok(Candidates { entries, has_more })
        }))
    }

    fn in_index(
        &self,
        state: &State,
        catalog: &Catalog,
        name: &str,
        range: &Range,
    ) -> Result<CandidatesReading, Failure> {
        let name = name.to_owned();
        let declared = catalog.indexes_of(&self.type_name);
        let mut definitions = declared.iter().map(|index| &index.definition);
        let Some(index) = definitions.find(|index| index.name == name) else {
            return Err(Failure::UnknownIndex { name });
        };

        let (start, end) = range.bounds(&index.key)?;
        let mut start = keys::in_index(index.id, &start);
        let end = keys::in_index(index.id, &end);
        let listed = keys::in_index(index.id, &[LISTED]);
        if let Some(after) = &self.after {
            if !after.starts_with(&listed) || after[..] >= end[..] {
                return Err(foreign_cursor());
            }
            start = start.max(keys::after(after.to_vec()));
        }

        // A new group has not defined its indexes yet.
        if !state.store.totals.actors.contains_key(&self.type_name) {
            return Ok(Reading::Now(Ok(Candidates::default())));
        }
        if !state.has_results() {
            return Err(Failure::needs_format_2("an index"));
        }

        let indexes = &state.head.indexes;
        if !indexes.is_ready(&self.type_name, index) {
            return Err(Failure::IndexNotReady { name });
        }
        if indexes.counts(index.id)[usize::from(FAILED)] > 0 && !self.is_partial {
            let failed = keys::in_index(index.id, &[FAILED]);
            return Ok(state.index_entries(failed..listed, 1).map(move |entries| {
                let key = entries.iter().map(|(key, _)| key.as_str()).collect();
                Err(Failure::IndexFailed { name, key })
            }));
        }

        // One entry beyond the limit shows that another page follows.
        let entries = state.index_entries(start..end, self.limit + 1);
        Ok(entries.map(|entries| Ok(Candidates { entries, has_more: false })))
    }
}

/// The part of a search that may block, with the actors as of `position`.
struct PageReader {
    search: Search,
    query: Option<Query>,
    actor_type: &'static ActorType,
    versions: Versions,
    position: Position,
    answer_bytes_max: u64,
    store: Arc<Store>,
    lower_layers: Option<Arc<LowerLayers>>,
}

impl PageReader {
    /// Fills a page. The outer error is the disk's, and the inner one is the caller's answer.
    fn read(
        &self,
        candidates: Candidates,
        missing: Vec<String>,
    ) -> Result<Result<Rows, Failure>, ReadError> {
        let search = &self.search;
        let mut page = Rows { rows: Vec::new(), next: None, position: self.position, missing };
        let mut bytes = 0;

        for (visited, (key, cursor)) in candidates.entries.into_iter().enumerate() {
            if visited == search.limit || bytes >= PAGE_BYTES {
                return Ok(Ok(page));
            }
            page.next = Some(Encoded(cursor));

            if matches!(search.select, Select::Key) {
                page.rows.push((key.into(), Encoded(Bytes::default())));
                continue;
            }

            let actor = ActorId { key, type_name: search.type_name.clone() };
            let stored =
                key_tables::record(&self.store, self.lower_layers.as_ref(), &actor).wait()?;
            let record = stored.as_deref().map_or_else(ActorRecord::default, ActorRecord::of);
            match self.value_of(&actor, &record) {
                Ok(value) => {
                    // A large state counts even if its answer is small, to bound the work.
                    bytes += actor.key.len() + record.state.len().max(value.len());
                    page.rows.push((actor.key.into(), value));
                }
                Err(_) if search.is_partial => page.missing.push(actor.key.into()),
                Err(failure) => return Ok(Err(self.page_failure(failure, actor))),
            }
        }

        if !candidates.has_more {
            page.next = None;
        }
        Ok(Ok(page))
    }

    /// Returns an actor's answer to the query, or its state if there is no query.
    fn value_of(&self, actor: &ActorId, record: &ActorRecord<'_>) -> Result<Encoded, Failure> {
        let Some(Query { run, name, argument }) = &self.query else {
            return current_state(self.actor_type, actor, record, self.versions)
                .map_err(|failed| logged(failed, actor, ""));
        };

        // A query that hangs may still work with another argument, or once the state has changed.
        let input = checksum(argument) ^ checksum(record.state).rotate_left(1);
        let class = sites::named_class(Code::Query, self.actor_type.name, name);
        let site = Site { input, ..sites::of_key(class, actor.key()) };

        let span = spans::are_wanted().then(|| HandlerSpan::enter_query(actor));
        let answered =
            guard::run(site, || run(actor, record, self.versions, argument)).map_err(Failed::from);
        drop(span);

        let answer = answered.flatten().map_err(|failed| logged(failed, actor, name))?;
        at_most("state_bytes_max", answer.len() as u64, self.answer_bytes_max)?;
        Ok(answer)
    }

    /// Names the actor that has failed a listing, because the caller cannot know it.
    fn page_failure(&self, failure: Failure, actor: ActorId) -> Failure {
        let is_listing = !matches!(self.search.source, Source::One(_));
        match failure {
            Failure::Panicked | Failure::TimedOut { .. } | Failure::Unencodable { .. }
                if is_listing =>
            {
                Failure::RowFailed { key: actor.key.into() }
            }
            other => other,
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
    if actor_type.is_workflow
        && let Some(state) = kept::expanded(record.state, false)
    {
        return Ok(state);
    }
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
