//! Runs the real logic of watchers that stall and move, and checks their items against the committed events.

use super::{
    model::{Model, Timeline, require},
    tasks::Context,
};
use crate::{checkers::Violation, prng::Prng};
use std::ops::Bound::{Excluded, Included, Unbounded};
use vsr_actor::actors::{
    ActorId, Encoded, Position, Watched,
    inject::{Answer, Feed, Query, Watcher},
};

/// A linearizable read in flight. Any replica may answer it.
enum Reading {
    /// Waits for a replica that has executed this op.
    Asked(Query, u64),
    Answered(Answer),
}

impl Reading {
    /// Advances a read, and returns its answer once that has arrived.
    fn step(reading: &mut Option<Self>, cx: &mut Context<'_>) -> Result<Option<Answer>, Violation> {
        if let Some(Self::Asked(query, op)) = reading
            && !cx.goes_wrong(300)
            && let Some((status, view)) = cx.state_after(*op)
        {
            let (answer, timeline) = (query.run(view), &cx.model.ledger.timeline);
            if let Some(after) =
                query.after.filter(|after| answer.is_reset() && timeline.contains_key(after))
                && status.generation == cx.model.status.generation
            {
                let stats = view.stats();
                let later =
                    timeline.range(after..).skip(1).take_while(|(at, _)| **at <= stats.position);
                let deletions = &cx.model.ledger.deletions;
                let stored = later.filter(|(at, event)| event.is_some() || deletions.contains(at));
                let has_dropped = stored.count() as u64 > stats.events;
                require!(
                    has_dropped,
                    "watch",
                    "a read after {after} got a reset, but no event is missing"
                );
            }
            *reading = Some(Self::Answered(answer));
        }
        match reading.take_if(|it| matches!(it, Self::Answered(_)) && !cx.goes_wrong(300)) {
            Some(Self::Answered(answer)) => Ok(Some(answer)),
            _ => Ok(None),
        }
    }
}

struct Consumer {
    actor: ActorId,
    is_for_type: bool,
    /// The position of the last item that it has consumed.
    position: Position,
    watcher: Watcher,
    reading: Option<Reading>,
    feed: usize,
    stalled_until: u64,
}

impl Consumer {
    fn new(actor: ActorId, is_for_type: bool, position: Position, feed: usize) -> Self {
        let watcher = Watcher::new(actor.clone(), is_for_type, position);
        Self { actor, is_for_type, position, watcher, reading: None, feed, stalled_until: 0 }
    }

    /// Drops the watch, and starts another at the other process.
    fn resume(&mut self, position: Position) {
        *self = Self::new(self.actor.clone(), self.is_for_type, position, 1 - self.feed);
    }

    /// Returns the first event that it must see in a history, up to `end`.
    fn expected<'a>(
        &self,
        timeline: &'a Timeline,
        end: Option<Position>,
    ) -> Option<(Position, &'a ActorId, &'a Encoded)> {
        let range = timeline.range((Excluded(self.position), end.map_or(Unbounded, Included)));
        let mut events = range
            .filter_map(|(at, event)| event.as_ref().map(|(actor, event)| (*at, actor, event)));
        events.find(|(_, actor, _)| {
            **actor == self.actor || self.is_for_type && actor.type_name() == self.actor.type_name()
        })
    }

    fn step(&mut self, cx: &mut Context<'_>, feed: &mut Feed) -> Result<(), Violation> {
        if self.reading.is_some() {
            if let Some(answer) = Reading::step(&mut self.reading, cx)? {
                self.watcher.on_answer(answer);
            }
        } else if let Some(item) = self.watcher.next_item() {
            self.consume(cx, item)?;
        } else {
            self.reading =
                self.watcher.step(feed).map(|query| Reading::Asked(query, cx.model.status.op));
            cx.model.count(
                "watcher dropped by its feed",
                std::mem::take(&mut self.watcher.overflows) > 0,
            );
        }
        Ok(())
    }

    fn consume(&mut self, cx: &mut Context<'_>, item: Watched<Encoded>) -> Result<(), Violation> {
        let (model, from, actor) = (&mut *cx.model, self.position, &self.actor);
        let (position, event) = match item {
            Watched::Event { key, event, position } => (position, Some((key, event))),
            Watched::Progress(position) => (position, None),
            Watched::Reset => {
                let is_lost = !model.ledger.timeline.contains_key(&from);
                model.count(
                    if is_lost { "watcher reset by a restore" } else { "watcher too slow" },
                    true,
                );
                self.resume(model.stats.position);
                return Ok(());
            }
        };
        // An item that was read before a restore may be consumed after it.
        let mut timelines = model.lost.iter().chain(std::iter::once(&model.ledger.timeline));
        let timeline = timelines
            .find(|it| from < position && it.contains_key(&from) && it.contains_key(&position));
        let Some(timeline) = timeline else {
            let what = format!(
                "a watcher of {actor} went from {from} to {position}, which does not follow it"
            );
            return Err(Violation::new("watch", what));
        };
        let expected = self.expected(timeline, Some(position));
        if let Some((skipped, ..)) = expected.filter(|(at, ..)| *at < position || event.is_none()) {
            return Err(Violation::new(
                "watch",
                format!("a watcher of {actor} skipped the event at {skipped}"),
            ));
        }
        if let Some((key, event)) = &event {
            // Two binaries may encode one event differently.
            let is_upgrade = cx.settings.probes.len() > 1;
            let is_same = expected
                .is_some_and(|(_, by, bytes)| by.key() == key && (is_upgrade || bytes == event));
            require!(
                is_same,
                "watch",
                "a watcher of {actor} got an event that was not published at {position}"
            );
        }
        model.count(if event.is_some() { "event seen" } else { "progress seen" }, true);
        self.position = position;
        Ok(())
    }
}

pub(super) struct Watchers {
    /// The feeds of two processes.
    feeds: [(Feed, Option<Reading>); 2],
    consumers: Vec<Consumer>,
    count: usize,
    /// In how many steps of a thousand a watcher stalls, and in how many it moves.
    troubles: u64,
}

impl Watchers {
    pub(super) fn new(prng: &mut Prng) -> Self {
        let (count, troubles) = (prng.range(1, 4) as usize, prng.pick(&[0, 10, 40]));
        Self { feeds: Default::default(), consumers: Vec::new(), count, troubles }
    }

    pub(super) fn step(&mut self, cx: &mut Context<'_>) -> Result<(), Violation> {
        let timeline = &cx.model.ledger.timeline;
        if self.consumers.len() < self.count
            && cx.prng.chance(300)
            && let Some((actor, _)) = timeline.values().rev().flatten().next()
            && let Some(start) = timeline.keys().nth(cx.prng.index(timeline.len()))
        {
            self.consumers.push(Consumer::new(
                actor.clone(),
                cx.prng.chance(500),
                *start,
                cx.prng.index(2),
            ));
        }
        for (feed, reading) in &mut self.feeds {
            if reading.is_none() {
                *reading = feed.next_query().map(|query| Reading::Asked(query, cx.model.status.op));
            }
            if let Some(answer) = Reading::step(reading, cx)? {
                feed.on_answer(answer, cx.prng.chance(300));
            }
        }
        for consumer in &mut self.consumers {
            if consumer.stalled_until > cx.now && !cx.is_ending {
                continue;
            } else if cx.goes_wrong(self.troubles) {
                consumer.stalled_until = cx.now + cx.prng.below(150);
            } else if cx.goes_wrong(self.troubles) {
                cx.model.count("watcher moved", true);
                consumer.resume(consumer.position);
            }
            for _ in 0..cx.prng.range(1, 8) {
                consumer.step(cx, &mut self.feeds[consumer.feed].0)?;
            }
        }
        Ok(())
    }

    /// Returns the number of watchers that have not seen all their events, or that still need a reset.
    pub(super) fn behind(&self, model: &Model) -> usize {
        let timeline = &model.ledger.timeline;
        let is_behind = |it: &&Consumer| {
            !timeline.contains_key(&it.position) || it.expected(timeline, None).is_some()
        };
        self.consumers.iter().filter(is_behind).count()
    }
}
