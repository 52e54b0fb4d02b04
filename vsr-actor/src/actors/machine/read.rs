//! Answers a read from the state of one replica.

use super::{
    guarded::Subject,
    search::{current_state, logged},
};
use crate::{
    actors::{
        handler::{
            catalog::Catalog,
            types::{ActorType, Binary},
        },
        model::{
            ActorId, Encoded, Failure,
            limits::{PAGE_BYTES, PAGE_MAX},
        },
        state::{State, events::Filter, record::ActorRecord, versions::Versions},
        wire::{
            overview::{ActorOverview, StoredActor, StoredTimer},
            read::{Read, ReadAnswer},
            search::{Select, Source},
            stats::Stats,
        },
        workflows::{listing::read_page, read_status},
    },
    encoding::on_disk::Reading,
};
use smol_str::SmolStr;
use std::{sync::Arc, time::Duration};

impl Read {
    /// Returns `None` if the read runs no code of the application.
    pub(in crate::actors) fn subject(&self) -> Option<Subject> {
        match self {
            Self::Actor(ActorId { key, type_name })
            | Self::Overview(ActorId { key, type_name }) => Some(Subject {
                type_name: type_name.clone(),
                key: Some(key.clone()),
                query: SmolStr::default(),
            }),
            Self::Search(search) => {
                let query = match &search.select {
                    Select::Key => return None,
                    Select::State => SmolStr::default(),
                    Select::Query(name, _) => name.clone(),
                };
                let key =
                    if let Source::One(key) = &search.source { Some(key.clone()) } else { None };
                Some(Subject { type_name: search.type_name.clone(), key, query })
            }
            _ => None,
        }
    }

    pub(in crate::actors) fn start(
        self,
        state: &State,
        catalog: &Arc<Catalog>,
        binary: Binary,
        stats: &dyn Fn() -> Stats,
    ) -> Reading<Result<ReadAnswer, Failure>> {
        let find = binary.find;
        let type_name = match &self {
            Self::Actor(actor)
            | Self::Overview(actor)
            | Self::Workflow(actor)
            | Self::Events { filter: Filter::Actor(actor), .. } => Some(&actor.type_name),
            Self::Keys { type_name, .. }
            | Self::Workflows { type_name, .. }
            | Self::Events { filter: Filter::Type(type_name), .. } => Some(type_name),
            _ => None,
        };
        match type_name.map(|name| find(name)) {
            Some(Err(unknown)) => return Reading::Now(Err(unknown)),
            Some(Ok(found))
                if !found.is_workflow
                    && matches!(self, Self::Workflow(_) | Self::Workflows { .. }) =>
            {
                return Reading::Now(Err(Failure::UnknownType {
                    name: format!("Run<{}>", found.name),
                }));
            }
            _ => {}
        }
        let head = state.head.history.head();
        Reading::Now(Ok(match self {
            Self::Nothing => ReadAnswer::Nothing,
            Self::Actor(actor) => {
                return stored(state, binary, &actor)
                    .map(move |it| Ok(ReadAnswer::Actor(it?, head)));
            }
            Self::Overview(actor) => {
                let overview = ActorOverview::of(state, &actor).zip(stored(state, binary, &actor));
                return overview.map(|(it, actor)| {
                    Ok(ReadAnswer::Overview(Box::new(ActorOverview { actor: actor?, ..it })))
                });
            }
            Self::Workflow(actor) => {
                return read_status(state, actor)
                    .map(move |it| Ok(ReadAnswer::Workflow(it?.map(Box::new), head)));
            }
            Self::Workflows { type_name, after } => {
                return read_page(state, type_name, after)
                    .map(|page| page.map(ReadAnswer::Workflows));
            }
            Self::Search(search) => {
                let started = find(&search.type_name)
                    .and_then(|it| search.start(state, catalog, it, binary.version));
                return started
                    .unwrap_or_else(|it| Reading::Now(Err(it)))
                    .map(|rows| rows.map(ReadAnswer::Rows));
            }
            Self::Keys { type_name, after } => {
                let keys = state.actor_keys(type_name, after, PAGE_MAX);
                return keys.map(|keys| {
                    Ok(ReadAnswer::Keys(keys.into_iter().map(String::from).collect()))
                });
            }
            Self::Events { after, filter } => {
                return state
                    .read_events(after.unwrap_or(head), filter)
                    .map(|batch| Ok(ReadAnswer::Events(batch)));
            }
            Self::Stats => ReadAnswer::Stats(Box::new(stats())),
            Self::DeadLetters { after } => {
                let letters = state.head.dead_letters.iter_after(after).map(|(_, letter)| letter);
                ReadAnswer::DeadLetters(page(letters, |it| it.message.len()))
            }
            Self::Effects { after } | Self::FailingEffects { after } => {
                let takes_all = matches!(self, Self::Effects { .. });
                let effects =
                    state.head.effects.pending.iter_after(after).map(|(_, effect)| &**effect);
                let effects = effects
                    .filter(|it| takes_all || it.is_failed() || it.progress.last_error.is_some());
                ReadAnswer::Effects(page(effects, |it| it.effect.len()))
            }
        }))
    }
}

fn stored(
    state: &State,
    binary: Binary,
    actor: &ActorId,
) -> Reading<Result<Option<StoredActor>, Failure>> {
    let actor_type = (binary.find)(&actor.type_name);
    let versions = state.head.versions(binary.version, state.head.version);
    let reading = match (state.record(actor), &actor_type) {
        // `upgrade` must not run on the replica's task.
        (Reading::Now(Some(record)), Ok(actor_type))
            if actor_type.is_outdated(&ActorRecord::of(&record), versions) =>
        {
            Reading::later(|| Ok(Some(record)))
        }
        (reading, _) => reading,
    };

    let actor = actor.clone();
    reading.map(move |record| {
        record
            .map(|record| decoded(actor_type?, &actor, &ActorRecord::of(&record), versions))
            .transpose()
    })
}

fn decoded(
    actor_type: &ActorType,
    actor: &ActorId,
    record: &ActorRecord<'_>,
    versions: Versions,
) -> Result<StoredActor, Failure> {
    let state = current_state(actor_type, actor, record, versions)
        .map_err(|failed| logged(failed, actor, ""))?;
    let timers = record.timers.iter().map(|timer| StoredTimer {
        name: timer.name.to_string(),
        due: timer.due,
        message: Encoded(timer.message[..].into()),
        period: (timer.period > 0).then(|| Duration::from_nanos(timer.period)),
    });
    Ok(StoredActor { state, timers: timers.collect() })
}

fn page<'a, V: Clone + 'a>(entries: impl Iterator<Item = &'a V>, size: fn(&V) -> usize) -> Vec<V> {
    let mut bytes = 0;
    let fits = |value: &&V| {
        let had_room = bytes < PAGE_BYTES;
        bytes += size(value);
        had_room
    };
    entries.take(PAGE_MAX).take_while(fits).cloned().collect()
}
