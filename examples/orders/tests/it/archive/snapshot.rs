//! Reads the state in a backup or a snapshot as `docs/internals/formats.md` describes it, without the product's parser.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

const HEADER_BYTES: usize = 512;
const OP_OFFSET: usize = 48;

/// The periods in which records expire follow each replica's own checkpoints, so equal states differ in this frame.
const PERIODS_KEY: &[u8] = &[0];

/// The first part of the head, which is the only one in these tests.
const HEAD_KEY: &[u8] = &[0; 5];

/// The time of a timer follows it.
const TIMER_PREFIX: &[u8] = &[2];

pub(super) struct Snapshot {
    pub(super) op: u64,
    /// The records, and the parts of the head, which has the queue, the effects and the digest.
    pub(super) frames: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Snapshot {
    pub(super) fn read(path: &Path) -> Self {
        let file = fs::read(path).unwrap();
        let op = u64::from_le_bytes(*file[OP_OFFSET..].first_chunk().unwrap());

        let mut rest = file[HEADER_BYTES..].strip_prefix(b"vsr-records\x01").expect("all records");
        let mut frames = BTreeMap::new();
        while let Some((key, value)) = take_frame(&mut rest) {
            assert!(frames.insert(key.to_vec(), value.to_vec()).is_none(), "a key is repeated");
        }

        frames.remove(PERIODS_KEY).expect("the periods come first");
        let hint = take_timer_hint(frames.get_mut(HEAD_KEY).expect("the head follows"));

        // A timer before the hint would never fire.
        if let Some(timer) = frames.keys().find_map(|key| key.strip_prefix(TIMER_PREFIX)) {
            let due = u64::from_be_bytes(*timer.first_chunk().unwrap());
            assert!(hint.is_some_and(|hint| hint <= due), "{hint:?} follows a timer at {due}");
        }
        Self { op, frames }
    }

    /// Reads the snapshot that `restore` has left in a data directory.
    pub(super) fn restored_in(data: &Path) -> Self {
        let files = fs::read_dir(data).unwrap().map(Result::unwrap);
        let snapshots = files.filter(|file| file.file_name().to_string_lossy().starts_with("snap"));
        let snapshots = Vec::from_iter(snapshots);

        assert_eq!(snapshots.len(), 1, "{snapshots:?}");
        Self::read(&snapshots[0].path())
    }

    /// Returns the keys of the frames that differ, or that only one of the two has.
    pub(super) fn differences(&self, other: &Self) -> BTreeSet<String> {
        let keys = self.frames.keys().chain(other.frames.keys());
        let differing = keys.filter(|key| self.frames.get(*key) != other.frames.get(*key));
        differing.map(|key| key.escape_ascii().to_string()).collect()
    }
}

/// Returns a key and its value, or `None` at the end of the stream.
fn take_frame<'a>(rest: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    let (length, after) = rest.split_first_chunk().unwrap();
    let (frame, after) = after.split_at(u32::from_le_bytes(*length) as usize);
    *rest = after;

    let (key_length, frame) = frame.split_first_chunk()?;
    Some(frame.split_at(u16::from_le_bytes(*key_length).into()))
}

/// Removes `Totals::first_below` from a head, and returns its time. It is only a lower bound of the timers on disk, and so
/// also follows each replica's own checkpoints.
fn take_timer_hint(head: &mut Vec<u8>) -> Option<u64> {
    let hint = (0..head.len()).find_map(|start| after_counts(&head[start..]));
    let hint = hint.expect("the head counts orders and products");

    // An option of a time, an actor's key and its type.
    let (time, rest) = match hint {
        [0, rest @ ..] => (None, rest),
        [1, 253, rest @ ..] => {
            let (time, actor) = rest.split_first_chunk().unwrap();
            (Some(u64::from_le_bytes(*time)), after_text(after_text(actor)))
        }
        _ => panic!("the layout of the totals has changed"),
    };

    let range = head.len() - hint.len()..head.len() - rest.len();
    head.drain(range);
    time
}

/// Skips the counts of the two types of actors and of their timers, if the bytes begin with those.
fn after_counts(bytes: &[u8]) -> Option<&[u8]> {
    let orders = bytes.strip_prefix(b"\x02\x05order")?;
    let products = after_number(orders).strip_prefix(b"\x07product")?;
    Some(after_number(after_number(products)))
}

/// Skips a varint of bincode.
fn after_number(bytes: &[u8]) -> &[u8] {
    match bytes[0] {
        ..=250 => &bytes[1..],
        251 => &bytes[3..],
        252 => &bytes[5..],
        _ => &bytes[9..],
    }
}

/// Skips a text of at most 250 bytes.
fn after_text(bytes: &[u8]) -> &[u8] {
    &bytes[1 + usize::from(bytes[0])..]
}
