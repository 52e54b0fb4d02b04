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
            ActorId, Encoded, Failure, Position,
            limits::{PAGE_BYTES, PAGE_MAX},
        },
        state::{
            State, effects::PendingEffect, events::Filter, idempotency::Stored,
            layers::idempotency_key, record::ActorRecord, versions::Versions,
        },
        wire::{
            overview::{ActorOverview, StoredActor, StoredTimer},
            read::{Read, ReadAnswer},
            search::{Select, Source},
            stats::Stats,
        },
        workflow_data::{kept, listing::read_page, status::read_status},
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

    /// Starts the read. Any part that needs the disk or the application's code is left for later.
    pub(in crate::actors) fn start(
        self,
        state: &State,
        catalog: &Arc<Catalog>,
        binary: Binary,
        stats: &dyn Fn() -> Stats,
    ) -> Reading<Result<ReadAnswer, Failure>> {
        if let Err(failure) = self.check_type(binary) {
            return Reading::Now(Err(failure));
        }

        let head = state.head.history.head();
        let ready = |answer| Reading::Now(Ok(answer));
        match self {
            Self::Nothing => ready(ReadAnswer::Nothing),
            Self::Actor(actor) => {
                stored(state, binary, &actor).map(move |actor| Ok(ReadAnswer::Actor(actor?, head)))
            }
            Self::Overview(actor) => overview(state, binary, &actor),
            Self::Workflow(actor) => read_status(state, actor)
                .map(move |status| Ok(ReadAnswer::Workflow(status?.map(Box::new), head))),
            Self::Workflows { type_name, after } => {
                read_page(state, type_name, after).map(|page| page.map(ReadAnswer::Workflows))
            }
            Self::Search(search) => {
                let started = (binary.find)(&search.type_name).and_then(|actor_type| {
                    search.start(state, catalog, actor_type, binary.version)
                });
                match started {
                    Ok(reading) => reading.map(|rows| rows.map(ReadAnswer::Rows)),
                    Err(failure) => Reading::Now(Err(failure)),
                }
            }
            Self::Keys { type_name, after } => {
                let keys = state.all_keys(type_name, after, PAGE_MAX);
                keys.map(|keys| Ok(ReadAnswer::Keys(keys.into_iter().map(String::from).collect())))
            }
            Self::Events { after, filter } => {
                let batch = state.read_events(after.unwrap_or(head), filter);
                batch.map(|batch| Ok(ReadAnswer::Events(batch)))
            }
            Self::Reply(key) => {
                // An expired key may stay on disk for long.
                let now = state.now();
                let retention = state.head.key_retention(now);
                let is_kept = move |stored: &Stored| stored.time.saturating_add(retention) > now;

                idempotency_key(&state.idempotency_keys, state.below.as_ref(), &key).map(
                    move |stored| {
                        Ok(ReadAnswer::Reply(stored.filter(is_kept).and_then(Stored::outcome)))
                    },
                )
            }
            Self::Stats => ready(ReadAnswer::Stats(Box::new(stats()))),
            Self::DeadLetters { after } => {
                let letters = state.head.dead_letters.iter_after(after).map(|(_, letter)| letter);
                ready(ReadAnswer::DeadLetters(page(letters, |letter| letter.message.len())))
            }
            Self::Effects { after } => ready(effects(state, after, |_| true)),
            Self::FailingEffects { after } => ready(effects(state, after, is_failing)),
        }
    }

    /// Refuses an unknown type, which would otherwise look like one without actors.
    fn check_type(&self, binary: Binary) -> Result<(), Failure> {
        let type_name = match self {
            Self::Actor(actor)
            | Self::Overview(actor)
            | Self::Workflow(actor)
            | Self::Events { filter: Filter::Actor(actor), .. } => &actor.type_name,
            Self::Keys { type_name, .. }
            | Self::Workflows { type_name, .. }
            | Self::Events { filter: Filter::Type(type_name), .. } => type_name,
            _ => return Ok(()),
        };

        let actor_type = (binary.find)(type_name)?;
        let needs_workflow = matches!(self, Self::Workflow(_) | Self::Workflows { .. });
        if needs_workflow && !actor_type.is_workflow {
            return Err(Failure::UnknownType { name: format!("Run<{}>", actor_type.name) });
        }
        Ok(())
    }
}

fn overview(state: &State, binary: Binary, id: &ActorId) -> Reading<Result<ReadAnswer, Failure>> {
    let pending_work = ActorOverview::of(state, id);
    let actor = stored(state, binary, id);
    pending_work.zip(actor).map(|(pending_work, actor)| {
        let overview = ActorOverview { actor: actor?, ..pending_work };
        Ok(ReadAnswer::Overview(Box::new(overview)))
    })
}

fn effects(
    state: &State,
    after: Option<Position>,
    is_wanted: fn(&PendingEffect) -> bool,
) -> ReadAnswer {
    let effects = state.head.effects.pending.iter_after(after).map(|(_, effect)| &**effect);
    let wanted = effects.filter(|effect| is_wanted(effect));
    ReadAnswer::Effects(page(wanted, |pending| pending.effect.len()))
}

fn is_failing(effect: &PendingEffect) -> bool {
    effect.is_failed() || effect.progress.last_error.is_some()
}

fn stored(
    state: &State,
    binary: Binary,
    actor: &ActorId,
) -> Reading<Result<Option<StoredActor>, Failure>> {
    let actor_type = (binary.find)(&actor.type_name);
    let versions = state.head.versions(binary.version, state.head.version);
    let reading = match (state.record_or_key(actor), &actor_type) {
        // `upgrade` must not run on the replica's task.
        (Reading::Now(Some(record)), Ok(actor_type))
            if actor_type.is_outdated(&ActorRecord::of(&record), versions) =>
        {
            Reading::later(|| Ok(Some(record)))
        }
        (reading, _) => reading,
    };

    let actor = actor.clone();
    let is_of_saga = state.head.sagas.types.contains(&actor.type_name);
    reading.map(move |record| {
        let Some(record) = record else { return Ok(None) };
        let mut stored = decoded(actor_type?, &actor, &ActorRecord::of(&record), versions)?;
        if is_of_saga && let Some(marked) = kept::expanded(&stored.state, true) {
            stored.state = marked;
        }
        Ok(Some(stored))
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

/// Copies one page. Its last entry may exceed the size limit, so that a listing always advances.
fn page<'a, V: Clone + 'a>(entries: impl Iterator<Item = &'a V>, size: fn(&V) -> usize) -> Vec<V> {
    let mut bytes = 0;
    let fits = |value: &&V| {
        let had_room = bytes < PAGE_BYTES;
        bytes += size(value);
        had_room
    };
    entries.take(PAGE_MAX).take_while(fits).cloned().collect()
}
