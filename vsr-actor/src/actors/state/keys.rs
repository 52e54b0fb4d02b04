//! The keys under which the tables of the state are stored as records. docs/internals/formats.md specifies them.

use crate::{
    CowMap,
    actors::model::{ActorId, Position},
};
use smallvec::SmallVec;
use smol_str::SmolStr;
use vsr_disk::{Bytes, CACHED_TABLE, LOG_TABLE};

pub(in crate::actors) const ACTORS: u8 = CACHED_TABLE;
pub(super) const TIMERS: u8 = 2;
pub(in crate::actors) const INDEXES: u8 = 3;
pub(super) const IDEMPOTENCY_KEYS: u8 = 0x40;
pub(super) const EVENTS_BY_ACTOR: u8 = 0x80;
pub(super) const EVENTS: u8 = LOG_TABLE;

/// The classes of the totals.
pub(super) const KEY_CLASS: usize = 0;
pub(super) const EVENT_CLASS: usize = 1;

const POSITION_BYTES: usize = 20;

/// Appends a text and its end, so that keys sort as their texts do. UTF-8 has no byte 255.
pub(in crate::actors) fn put_text(text: &str, key: &mut Vec<u8>) {
    key.extend(text.bytes().map(|byte| byte + 1));
    key.push(0);
}

fn take_text(key: &[u8]) -> Option<(SmolStr, &[u8])> {
    let end = key.iter().position(|byte| *byte == 0)?;
    let bytes: Vec<_> = key[..end].iter().map(|byte| byte - 1).collect();
    Some((text(&bytes)?, &key[end + 1..]))
}

pub(in crate::actors) fn text(bytes: &[u8]) -> Option<SmolStr> {
    str::from_utf8(bytes).ok().map(SmolStr::new)
}

/// Returns the start of the keys of all actors of a type.
pub(super) fn of_type(type_name: &str) -> Vec<u8> {
    let mut key = Vec::with_capacity(64);
    key.push(ACTORS);
    put_text(type_name, &mut key);
    key
}

pub(in crate::actors) fn of_actor(type_name: &str, actor: &str) -> Vec<u8> {
    let mut key = of_type(type_name);
    put_actor(actor, &mut key);
    key
}

/// Appends what follows the type. The actors of a type sort as in a [`CowMap`]: by bucket, and then by key.
pub(super) fn put_actor(actor: &str, key: &mut Vec<u8>) {
    let bucket = CowMap::<SmolStr, ()>::new().shard_of(actor) as u16;
    key.extend_from_slice(&bucket.to_be_bytes());
    key.extend_from_slice(actor.as_bytes());
}

pub(in crate::actors) fn actor_in(key: &[u8]) -> Option<ActorId> {
    let (type_name, rest) = take_text(key.get(1..)?)?;
    Some(ActorId { key: text(rest.get(2..)?)?, type_name })
}

pub(super) fn of_timer((due, actor): &(u64, ActorId)) -> Bytes {
    let mut key = [&[TIMERS][..], &due.to_be_bytes()].concat();
    put_text(&actor.key, &mut key);
    key.extend_from_slice(actor.type_name.as_bytes());
    key.into()
}

pub(super) fn timer_in(key: &[u8]) -> Option<(u64, ActorId)> {
    let (due, rest) = key.strip_prefix(&[TIMERS])?.split_first_chunk()?;
    let (key, type_name) = take_text(rest)?;
    Some((u64::from_be_bytes(*due), ActorId { key, type_name: text(type_name)? }))
}

/// Most fit inline, so that a search among them follows no pointers.
pub(in crate::actors) type EntryKey = SmallVec<[u8; 36]>;

/// Returns the key of an actor's entry in an [index](super::indexes).
pub(in crate::actors) fn of_entry(entry: &[u8], actor: &str) -> EntryKey {
    let mut key = EntryKey::with_capacity(entry.len() + actor.len() + 2);
    key.push(INDEXES);
    key.extend_from_slice(entry);
    // UTF-8 has no such byte, so the last one marks where the actor's key starts.
    key.push(u8::MAX);
    key.extend_from_slice(actor.as_bytes());
    key
}

pub(super) fn actor_in_entry(key: &[u8]) -> Option<SmolStr> {
    text(key.rsplit(|byte| *byte == u8::MAX).next()?)
}

/// Returns a bound for the entries of one index.
pub(in crate::actors) fn in_index(id: u64, bound: &[u8]) -> Vec<u8> {
    [&[INDEXES][..], &id.to_be_bytes(), bound].concat()
}

pub(super) fn of_idempotency_key(scoped: &str) -> Vec<u8> {
    [&[IDEMPOTENCY_KEYS], scoped.as_bytes()].concat()
}

/// Returns the start of the keys of all events, or of the index entries of one actor's events.
pub(super) fn of_events(actor: Option<&ActorId>) -> Vec<u8> {
    let Some(actor) = actor else { return vec![EVENTS] };
    let mut key = vec![EVENTS_BY_ACTOR];
    put_text(&actor.type_name, &mut key);
    put_text(&actor.key, &mut key);
    key
}

pub(super) fn of_event(actor: Option<&ActorId>, Position { op, index, era }: Position) -> Vec<u8> {
    [&of_events(actor)[..], &op.to_be_bytes(), &index.to_be_bytes(), &era.to_be_bytes()].concat()
}

pub(super) fn position_in(key: &[u8]) -> Option<Position> {
    let (op, rest) = key.last_chunk::<POSITION_BYTES>()?.split_first_chunk()?;
    let (index, era) = rest.split_first_chunk()?;
    let era = u64::from_be_bytes(era.try_into().ok()?);
    Some(Position { op: u64::from_be_bytes(*op), index: u32::from_be_bytes(*index), era })
}

/// Returns whether a key is that of an event up to this position, or of its index entry.
pub(super) fn is_event_through(key: &[u8], last: Position) -> bool {
    matches!(key[0], EVENTS | EVENTS_BY_ACTOR) && position_in(key) <= Some(last)
}

/// Returns the lowest key behind all that start with `prefix`, whose last byte is a table or the end of a text.
pub(super) fn end_of(mut prefix: Vec<u8>) -> Vec<u8> {
    *prefix.last_mut().expect("a prefix starts with its table") += 1;
    prefix
}

/// Returns the lowest key behind `key`.
pub(in crate::actors) fn after(mut key: Vec<u8>) -> Vec<u8> {
    key.push(0);
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXTS: [&str; 8] = ["", "\0", "\0\0", "a", "a\0", "a\u{1}b", "ab", "\u{10ffff}"];

    #[test]
    fn timers_sort_as_they_fire_and_are_read_back() {
        let actors = TEXTS.iter().flat_map(|key| {
            TEXTS.map(|name| ActorId { key: (*key).into(), type_name: name.into() })
        });
        let timers: Vec<_> = [0, 1, 256, u64::MAX]
            .into_iter()
            .flat_map(|due| actors.clone().map(move |actor| (due, actor)))
            .collect();
        assert!(timers.is_sorted() && timers.iter().map(of_timer).is_sorted());
        assert!(timers.iter().all(|timer| timer_in(&of_timer(timer)).as_ref() == Some(timer)));
    }

    #[test]
    fn actors_sort_as_they_are_listed_and_are_read_back() {
        let keys = (0..40_000)
            .map(|number| SmolStr::from(number.to_string()))
            .chain(TEXTS.map(SmolStr::from));
        let listed: CowMap<_, _> = keys.map(|key| (key, ())).collect();
        assert!(listed.keys().map(|key| of_actor("a", key)).is_sorted());
        assert!(TEXTS.map(|name| of_actor(name, "z")).is_sorted());
        let actor = ActorId { key: TEXTS[5].into(), type_name: TEXTS[7].into() };
        assert_eq!(actor_in(&of_actor(&actor.type_name, &actor.key)), Some(actor));
    }
}
