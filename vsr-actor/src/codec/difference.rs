//! Describes a MessagePack value by the parts that it shares with another.
//!
//! It follows maps and lists, because a search for equal bytes loses its place among many similar elements.

use super::{message_pack::take_value, with_stack_for};
use foldhash::HashMap;
use serde::{Deserialize, Serialize};

/// Deeper values are compared as plain bytes, because each level reads its parts again.
const LEVELS_MAX: u8 = 16;

/// A shorter range takes fewer bytes than the piece that would refer to it.
const SHARED_BYTES_MIN: usize = 5;

/// It has no pieces if the values are equal.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Difference(Vec<Piece>);

/// New bytes, followed by a range of the old value.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Piece {
    new: Vec<u8>,
    start: usize,
    length: usize,
}

impl Difference {
    /// Returns what turns `old` into `new`.
    pub(crate) fn between(old: &[u8], new: &[u8]) -> Self {
        if old == new {
            return Self::default();
        }

        let mut writer = Writer { old, pieces: Vec::new(), last: Piece::default() };
        with_stack_for(old.len().max(new.len()), || writer.compare(old, new, LEVELS_MAX));
        writer.pieces.push(writer.last);
        Self(writer.pieces)
    }

    /// Returns the new value, or `None` if `old` is too short to be the old one.
    pub(crate) fn apply(&self, old: &[u8]) -> Option<Vec<u8>> {
        if self.0.is_empty() {
            return Some(old.to_vec());
        }

        let mut new = Vec::with_capacity(old.len());
        for piece in &self.0 {
            new.extend_from_slice(&piece.new);
            new.extend_from_slice(old.get(piece.start..)?.get(..piece.length)?);
        }
        Some(new)
    }
}

/// An entry of a map, or an element of a list, which has an empty key.
#[derive(Clone, Copy, PartialEq)]
struct Part<'a> {
    key: &'a [u8],
    value: &'a [u8],
}

impl<'a> Part<'a> {
    fn identity(self) -> &'a [u8] {
        if self.key.is_empty() { self.value } else { self.key }
    }
}

/// Returns the header and the parts of a map or a list.
fn split(bytes: &[u8]) -> Option<(&[u8], Vec<Part<'_>>)> {
    let mut rest = bytes;
    let is_map = rmp::decode::read_map_len(&mut rest).is_ok();
    if !is_map {
        rest = bytes;
        rmp::decode::read_array_len(&mut rest).ok()?;
    }
    let header = &bytes[..bytes.len() - rest.len()];

    let mut parts = Vec::new();
    while !rest.is_empty() {
        let key = if is_map { take_value(&mut rest)? } else { &rest[..0] };
        parts.push(Part { key, value: take_value(&mut rest)? });
    }
    Some((header, parts))
}

/// Splits a text behind its length, which changes with almost every edit.
fn split_text(bytes: &[u8]) -> (&[u8], &[u8]) {
    let mut rest = bytes;
    let is_text = rmp::decode::read_str_len(&mut rest).is_ok();
    bytes.split_at(if is_text { bytes.len() - rest.len() } else { 0 })
}

/// Returns how many items are equal at the start, and how many others at the end.
fn equal_ends<T: PartialEq>(old: &[T], new: &[T]) -> (usize, usize) {
    let is_equal = |(old, new): &(&T, &T)| old == new;
    let head = old.iter().zip(new).take_while(is_equal).count();
    let from_the_end = old[head..].iter().rev().zip(new[head..].iter().rev());
    (head, from_the_end.take_while(is_equal).count())
}

struct Writer<'a> {
    old: &'a [u8],
    pieces: Vec<Piece>,
    last: Piece,
}

impl Writer<'_> {
    fn compare(&mut self, old: &[u8], new: &[u8], levels: u8) {
        if old == new {
            self.keep(old);
        } else if levels > 0
            && let Some((old_header, old_parts)) = split(old)
            && let Some((new_header, new_parts)) = split(new)
        {
            self.compare_bytes(old_header, new_header);
            self.compare_parts(&old_parts, &new_parts, levels - 1);
        } else {
            let (old_header, old_text) = split_text(old);
            let (new_header, new_text) = split_text(new);
            self.compare_bytes(old_header, new_header);
            self.compare_bytes(old_text, new_text);
        }
    }

    fn compare_bytes(&mut self, old: &[u8], new: &[u8]) {
        let (head, tail) = equal_ends(old, new);
        self.keep(&old[..head]);
        self.add(&new[head..new.len() - tail]);
        self.keep(&old[old.len() - tail..]);
    }

    fn compare_parts(&mut self, old: &[Part<'_>], new: &[Part<'_>], levels: u8) {
        let (head, tail) = equal_ends(old, new);
        let places: HashMap<_, _> =
            (head..old.len() - tail).rev().map(|place| (old[place].identity(), place)).collect();

        let mut next = 0;
        for (index, part) in new.iter().enumerate() {
            let remaining = new.len() - index;
            let follows = |offset: usize| old.get(next + offset) == new.get(index + offset);
            if remaining <= tail {
                next = old.len() - remaining;
            } else if !follows(0) && !follows(1) {
                next = places.get(part.identity()).copied().unwrap_or(next);
            }

            // A new element shares at least the names of its fields with its neighbour.
            match old.get(next).or(old.last()) {
                Some(similar) => {
                    self.compare(similar.key, part.key, 0);
                    self.compare(similar.value, part.value, levels);
                }
                None => self.add(&[part.key, part.value].concat()),
            }
            next += 1;
        }
    }

    /// Appends a slice of the old value.
    fn keep(&mut self, shared: &[u8]) {
        let start = shared.as_ptr().addr() - self.old.as_ptr().addr();
        if start != self.last.start + self.last.length && !shared.is_empty() {
            self.end_range();
            self.last.start = start;
        }
        self.last.length += shared.len();
    }

    fn add(&mut self, new: &[u8]) {
        if !new.is_empty() {
            self.end_range();
            self.last.new.extend_from_slice(new);
        }
    }

    fn end_range(&mut self) {
        let mut piece = std::mem::take(&mut self.last);
        if piece.length >= SHARED_BYTES_MIN {
            self.pieces.push(piece);
        } else {
            piece.new.extend_from_slice(&self.old[piece.start..][..piece.length]);
            self.last.new = piece.new;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode_unmarked, encode_sorted};
    use std::collections::{HashMap, HashSet};
    use vsr_test_support::Random;

    #[derive(Default, Serialize, Deserialize)]
    struct State {
        open: Vec<(String, u64)>,
        done: Vec<(String, u64)>,
        by_name: HashMap<String, HashSet<u64>>,
        flags: Vec<bool>,
        text: String,
    }

    fn edit(state: &mut State, random: &mut Random) {
        let name = format!("a long and common prefix {}", random.below(40));
        let number = random.below(1 << 20);
        let place = random.below(state.open.len() as u64 + 1) as usize;
        match random.below(7) {
            0 if place < state.open.len() => state.done.push(state.open.remove(place)),
            0..=2 => state.open.insert(place, (name, number)),
            3 => _ = state.by_name.entry(name).or_default().insert(number),
            4 => _ = state.by_name.remove(&name),
            5 => state.flags.insert(place.min(state.flags.len()), number.is_multiple_of(2)),
            _ => state.text += &name,
        }
    }

    #[test]
    fn a_small_edit_of_a_growing_value_has_a_small_difference() {
        let mut random = Random(1);
        let mut old = encode_sorted(&State::default()).unwrap();
        for round in 0..700 {
            // Decoding gives each hash map another order.
            let (mut state, _) = decode_unmarked(&old).unwrap();
            edit(&mut state, &mut random);
            let new = encode_sorted(&state).unwrap();

            let difference = Difference::between(&old, &new);
            let bytes = bincode::serde::encode_to_vec(&difference, bincode::config::standard());
            assert!(bytes.unwrap().len() <= 100, "round {round}: {difference:?}");
            assert_eq!(difference.apply(&old).as_ref(), Some(&new), "round {round}");
            old = new;
        }
        assert!(old.len() > 10_000);
    }

    #[test]
    fn any_bytes_lead_to_any_others() {
        let mut random = Random(2);
        let markers = [0x00, 0x01, 0x80, 0x81, 0x90, 0x91, 0x92, 0xa1, 0xa5, 0xdc];
        let mut draw =
            || Vec::from_iter((0..random.below(24)).map(|_| markers[random.below(10) as usize]));
        for _ in 0..5000 {
            let old = draw();
            let new = draw();
            assert_eq!(Difference::between(&old, &new).apply(&old), Some(new), "{old:?}");
        }
    }
}
