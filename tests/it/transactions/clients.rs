//! Calls and reads the group. A client that gets no answer observes nothing.

use crate::{
    actors::{ByValue, Cell},
    model::Event,
    observations::{Observation, Rows},
    script::{Key, Place, ScriptId},
    stage::Stage,
};
use std::sync::{Arc, Mutex};
use vsr_actor::actors::{
    ActorError, ActorSystem,
    feed::{FeedBatch, FeedCursor, FeedItem},
};

pub(crate) async fn call(
    stage: Arc<Stage>,
    system: ActorSystem,
    key: Key,
    script: ScriptId,
) -> Option<Observation> {
    let mut cell = system.actor::<Cell>(key);
    if stage.notes().keyed.contains(&script) {
        cell = cell.with_idempotency_key(script.to_string());
    }

    let reply = match cell.request_as(stage.ticket(script).message()).await {
        Err(ActorError::Failed(failure)) => {
            return Some(Observation::Failure(script, failure.into()));
        }
        reply => reply.ok()?,
    };

    let is_earlier = |observation: &Observation| matches!(observation, Observation::Reply(other, _) if *other == script);
    if stage.notes().observations.iter().any(is_earlier) {
        stage.count(if Result::is_ok(&reply) { "reply repeated" } else { "refusal repeated" });
    }
    Some(Observation::Reply(script, reply))
}

pub(crate) async fn read_state(system: ActorSystem, key: Key) -> Option<Observation> {
    let (cell, position) = system.actor::<Cell>(key).state().await.ok()?;
    Some(Observation::State(position.into(), key, cell.value))
}

pub(crate) async fn read_listing(system: ActorSystem) -> Option<Observation> {
    let page = system.find_all::<Cell>().states().await.ok()?;
    Some(Observation::Listing(page.position.into(), values(page.rows)))
}

pub(crate) async fn read_index(system: ActorSystem) -> Option<Observation> {
    let page = system.find::<ByValue>(..).states().await.ok()?;
    Some(Observation::IndexPage(page.position.into(), values(page.rows)))
}

fn values(rows: Vec<(String, Cell)>) -> Rows {
    rows.into_iter().map(|(key, cell)| (key, cell.value)).collect()
}

/// The cursor of a database that follows the cells.
#[derive(Clone)]
pub(crate) struct Database(Arc<Mutex<FeedCursor>>);

impl Database {
    pub(crate) fn at(cursor: FeedCursor) -> Self {
        Self(Arc::new(Mutex::new(cursor)))
    }

    pub(crate) fn place(&self) -> Place {
        Place::parse(&self.0.lock().unwrap().to_string())
    }

    pub(crate) async fn read_batch(self, system: ActorSystem) -> Option<Observation> {
        let cursor = self.0.lock().unwrap().clone();
        let batch = system.feed::<Cell>(cursor).without_earlier_actors().next().await.ok()?;

        let mut stored = self.0.lock().unwrap();
        if *stored == batch.from {
            *stored = batch.to.clone();
        }
        Some(observation_of(batch))
    }
}

fn observation_of(batch: FeedBatch<Cell>) -> Observation {
    let from = Place::parse(&batch.from.to_string());
    let to = Place::parse(&batch.to.to_string());
    let mut events = Vec::new();
    let mut copy = Vec::new();
    for item in batch.items {
        match item {
            FeedItem::Event { key, event, position, .. } => {
                events.push(Event { place: position.into(), key, hash: Some(event.hash) })
            }
            FeedItem::Deleted { key, position, .. } => {
                events.push(Event { place: position.into(), key, hash: None })
            }
            FeedItem::Actor { key, state, .. } => copy.push((key, state)),
            // All cells fit into one page.
            FeedItem::Copied => return Observation::Listing(to, values(copy)),
            _ => {}
        }
    }
    Observation::FeedBatch { from, to, events }
}
