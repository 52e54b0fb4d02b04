//! Describes a record by the ranges that it shares with its previous contents.
//!
//! A patch is the checksum of the new record, and a list of pieces in bincode. Each piece has new bytes,
//! followed by a range of the old record.

use crate::actors::model::value::{append, as_bytes};
use serde::{Deserialize, Serialize};
use std::{collections::HashMap, sync::Arc};
use vsr_core::checksum;

/// A smaller record is logged whole.
pub(in crate::actors) const RECORD_BYTES_MIN: usize = 256;

/// The shortest range that is worth a piece.
const BLOCK: usize = 16;

/// After this many new bytes in a row, a range is searched in the whole old record.
const NEAR_BYTES: usize = 64;

/// That search hashes the whole old record, which is not worth it for a shorter rest, as after an append to a journal.
const REST_BYTES_MIN: usize = 128;

#[derive(Serialize, Deserialize)]
struct Piece<'a> {
    #[serde(serialize_with = "as_bytes")]
    new: &'a [u8],
    start: usize,
    length: usize,
}

/// Replaces the contents of `into` with a patch. Returns false if that would not halve the bytes.
pub(in crate::actors) fn write(old: &[u8], new: &[u8], into: &mut Vec<u8>) -> bool {
    if new.len() < RECORD_BYTES_MIN {
        return false;
    }

    into.clear();
    into.extend_from_slice(&checksum(new).to_le_bytes());

    let mut blocks: Option<HashMap<&[u8], usize>> = None;
    // The bytes of `new` before `done` are described, and their last range ended at `old_end`.
    let mut done = 0;
    let mut old_end = 0;
    let mut at = 0;
    while let Some(block) = new.get(at..at + BLOCK) {
        if into.len() + at - done > new.len() / 2 {
            return false;
        }

        // Usually bytes were replaced or inserted, or the rest is unchanged.
        let near = [old_end + at - done, old_end, (old.len() + at).wrapping_sub(new.len())];
        let has_block =
            |start: &usize| old.get(*start..).is_some_and(|rest| rest.starts_with(block));
        let mut found = near.into_iter().find(has_block);
        if found.is_none()
            && at - done >= NEAR_BYTES
            && (blocks.is_some() || new.len() - at >= REST_BYTES_MIN)
        {
            found = blocks.get_or_insert_with(|| index_blocks(old)).get(block).copied();
        }
        let Some(start) = found else {
            at += 1;
            continue;
        };

        let length = shared_prefix(&old[start..], &new[at..]);
        append(&Piece { new: &new[done..at], start, length }, into);
        at += length;
        done = at;
        old_end = start + length;
    }

    append(&Piece { new: &new[done..], start: 0, length: 0 }, into);
    into.len() <= new.len() / 2
}

/// Maps each aligned block of a record to the offset of its first occurrence.
fn index_blocks(record: &[u8]) -> HashMap<&[u8], usize> {
    let offsets = (0..record.len()).step_by(BLOCK);
    let (blocks, _) = record.as_chunks::<BLOCK>();
    blocks.iter().map(|block| block.as_slice()).zip(offsets).rev().collect()
}

/// Returns the length of the common prefix.
fn shared_prefix(one: &[u8], other: &[u8]) -> usize {
    const STRIDE: usize = 128;
    let (ones, _) = one.as_chunks::<STRIDE>();
    let (others, _) = other.as_chunks::<STRIDE>();
    let strides = ones.iter().zip(others).take_while(|(one, other)| one == other).count();

    let start = strides * STRIDE;
    start + one[start..].iter().zip(&other[start..]).take_while(|(a, b)| a == b).count()
}

/// Changes a record. Returns `None` if the patch was made for other bytes, and the record is then invalid.
pub(in crate::actors) fn apply(record: &mut Arc<[u8]>, patch: &[u8]) -> Option<()> {
    let (expected, patch) = patch.split_first_chunk()?;
    let length = length_in_place(patch);

    match Arc::get_mut(record).filter(|bytes| length == Some(bytes.len())) {
        // No range has moved, so only the new bytes are copied.
        Some(mut rest) => {
            for piece in pieces(patch) {
                rest[..piece.new.len()].copy_from_slice(piece.new);
                rest = &mut rest[piece.new.len() + piece.length..];
            }
        }
        None => {
            let mut new = Vec::with_capacity(record.len() + patch.len());
            for piece in pieces(patch) {
                new.extend_from_slice(piece.new);
                new.extend_from_slice(record.get(piece.start..)?.get(..piece.length)?);
            }
            *record = new.into();
        }
    }

    (checksum(record) == u64::from_le_bytes(*expected)).then_some(())
}

/// Returns the length of the patched record, or `None` if a piece moves a range.
fn length_in_place(patch: &[u8]) -> Option<usize> {
    let mut end = 0;
    for piece in pieces(patch) {
        let start = end + piece.new.len();
        if piece.length > 0 && piece.start != start {
            return None;
        }
        end = start.checked_add(piece.length)?;
    }
    Some(end)
}

/// Returns the length of the record that a patch leads to.
pub(in crate::actors) fn length(patch: &[u8]) -> u64 {
    pieces(patch.get(8..).unwrap_or_default())
        .map(|piece| (piece.new.len() + piece.length) as u64)
        .sum()
}

/// Ends at a damaged piece, which the checksum then reveals.
fn pieces(mut patch: &[u8]) -> impl Iterator<Item = Piece<'_>> {
    std::iter::from_fn(move || {
        let config = bincode::config::standard();
        let (piece, read) = bincode::serde::borrow_decode_from_slice(patch, config).ok()?;
        patch = &patch[read..];
        Some(piece)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::mix;

    fn noise(seed: u64, length: u64) -> Vec<u8> {
        (0..length).map(|at| mix(seed << 32 | at) as u8).collect()
    }

    fn applied(old: &[u8], patch: &[u8]) -> Option<Vec<u8>> {
        let mut record = old.into();
        apply(&mut record, patch).map(|()| record.to_vec())
    }

    #[test]
    fn a_record_of_the_same_shape_changes_in_place_unless_it_is_shared() {
        let old = noise(1, 1000);
        let mut new = old.clone();
        for at in [0, 500, 999] {
            new[at] ^= 1;
        }
        let mut patch = Vec::new();
        assert!(write(&old, &new, &mut patch));

        let mut record: Arc<[u8]> = old[..].into();
        let address = record.as_ptr();
        apply(&mut record, &patch).unwrap();
        assert_eq!(record[..], new);
        assert_eq!(record.as_ptr(), address);

        let shared: Arc<[u8]> = old[..].into();
        let mut record = shared.clone();
        apply(&mut record, &patch).unwrap();
        assert_eq!(record[..], new);
        assert_eq!(shared[..], old);
        assert_eq!(applied(&noise(2, 1000), &patch), None);
    }

    #[test]
    fn a_few_edits_give_a_small_patch_that_fits_only_its_record() {
        let mut patch = Vec::new();
        for seed in 0..500 {
            let old = noise(seed, 10_000);
            let edits = 1 + seed % 4;
            let mut new = old.clone();
            for edit in 0..edits {
                let [at, removed, added] = [0, 1, 2].map(|draw| mix(seed * 64 + edit * 4 + draw));
                let at = at as usize % (new.len() - 300);
                new.splice(at..at + removed as usize % 300, noise(!seed - edit, added % 40));
            }
            assert!(
                write(&old, &new, &mut patch) && patch.len() as u64 <= 40 + edits * 150,
                "seed {seed}"
            );
            assert_eq!(applied(&old, &patch), Some(new), "seed {seed}");
            assert_eq!(applied(&noise(seed + 1, 10_000), &patch), None);
            assert_eq!(applied(&old[..100], &patch), None);
        }
    }

    #[test]
    fn a_small_or_wholly_new_record_gets_no_patch() {
        let mut patch = Vec::new();
        assert!(!write(&noise(1, 255), &noise(1, 255), &mut patch));
        assert!(!write(&noise(1, 10_000), &noise(2, 10_000), &mut patch));
        assert!(!write(&[], &noise(2, 1000), &mut patch));
    }
}
