//! A data directory: log segments, the record, snapshots and the marker of unflushed writes.
//!
//! The first byte of an input says whether the directory is opened. Each part after it is a tag, followed by
//! the contents of a header, a frame or a file.

use super::{
    files::{
        MAGIC_BYTES, SECTOR, Scratch, fixtures, header, number, read_directory, snapshot_file,
        snapshot_input, split_padded, xor,
    },
    input::{join, take_part},
};
use std::{collections::BTreeMap, fs, iter, ops::Range, path::Path};
use vsr_actor::{FileLog, LogStorage, Persisted};
use vsr_core::{Entries, LogState, Remains, Restored, Write, WriteId, checksum};

/// Only inspects the directory. That parses every file too, and is much faster than opening, which starts
/// threads.
const INSPECT: u8 = b'i';
const OPEN: u8 = b'o';

/// One of the two copies of the record.
const RECORD: u8 = b'r';
/// Starts a segment.
const SEGMENT: u8 = b's';
/// Appends a frame to the segment.
const FRAME: u8 = b'f';
const SNAPSHOT: u8 = b'n';
const MARKER: u8 = b'u';
/// Overwrites the file of the previous part at an offset of two bytes. Without further bytes, it zeroes a
/// sector as a torn write does.
const DAMAGE: u8 = b'd';

/// An inspection reads the record twice, and the directory is opened twice.
pub const PASSES: usize = 4;

const PARTS_MAX: usize = 32;
const RECORD_COPY_BYTES: usize = 4096;
const SEGMENT_BYTES_MAX: u64 = 16 * SECTOR as u64;

// The fields of a segment's header, counted from the end of the magic.
const SEGMENT_NUMBER: Range<usize> = 40..48;
const SEGMENT_BYTES: Range<usize> = 48..56;

/// Every sector of a frame begins with a stamp.
const STAMP_BYTES: usize = 4;
// The fields of a frame's header.
const PAYLOAD_BYTES: Range<usize> = 8..16;
const SEQUENCE: Range<usize> = 16..24;
const PREVIOUS: Range<usize> = 32..40;
const PAYLOAD_SUM: Range<usize> = 40..48;
const HEADER_SUM: Range<usize> = 88..96;

/// Returns a directory of every format.
pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |files: Vec<(String, Vec<u8>)>| {
        let parts: Vec<_> = files.iter().flat_map(|(name, file)| parts_of(name, file)).collect();
        let seed = join(&parts.iter().map(Vec::as_slice).collect::<Vec<_>>());
        let built = build(&seed);
        // The first frame's predecessor is in a segment that was removed, so the chain of checksums differs.
        let same =
            |(name, file): &(String, Vec<u8>)| name.starts_with("log-") || built[name] == *file;
        assert!(files.iter().all(same), "this module writes files as the library does");
        [INSPECT, OPEN].map(|mode| [&[mode], &seed[..]].concat())
    };
    fixtures().into_iter().flat_map(seed).collect()
}

fn parts_of(name: &str, file: &[u8]) -> Vec<Vec<u8>> {
    let tagged = |tag, bytes: &[u8]| [&[tag], bytes].concat();
    let fields = |block: &[u8]| {
        let fields = &block[MAGIC_BYTES..block.len() - 8];
        fields[..fields.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)].to_vec()
    };
    if name == "record" {
        return file.chunks(RECORD_COPY_BYTES).map(|copy| tagged(RECORD, &fields(copy))).collect();
    }
    if name.starts_with("snapshot-") {
        return vec![tagged(SNAPSHOT, &snapshot_input(file))];
    }
    let mut parts = vec![tagged(SEGMENT, &fields(&file[..SECTOR]))];
    let mut sectors = file.chunks(SECTOR).skip(1).map(|sector| &sector[STAMP_BYTES..]);
    while let Some(first) = sectors.next().filter(|sector| sector.starts_with(b"VSRf")) {
        let (mut frame, end) =
            (first.to_vec(), HEADER_SUM.end + number(&first[PAYLOAD_BYTES]) as usize);
        while frame.len() < end {
            frame.extend(sectors.next().expect("frames are whole"));
        }
        frame.truncate(end);
        frame.drain(HEADER_SUM);
        [PAYLOAD_BYTES, PREVIOUS, PAYLOAD_SUM].into_iter().for_each(|field| frame[field].fill(0));
        parts.push(tagged(FRAME, &frame));
    }
    parts
}

fn build(mut input: &[u8]) -> BTreeMap<String, Vec<u8>> {
    let mut files = BTreeMap::<String, Vec<u8>>::new();
    let (mut name, mut end, mut chain) = (String::new(), 0, 0);
    for part in iter::repeat_with(|| take_part(&mut input)).take(PARTS_MAX) {
        match part {
            [RECORD, fields @ ..] => {
                name = "record".into();
                files.entry(name.clone()).or_default().extend(header(
                    b"VSR rec\0",
                    fields,
                    RECORD_COPY_BYTES,
                ));
            }
            [SEGMENT, fields @ ..] => {
                let mut file = header(b"VSR log\0", fields, SECTOR);
                let field = |range: Range<usize>| number(&file[MAGIC_BYTES..][range]);
                (name, end) = (format!("log-{:016x}", field(SEGMENT_NUMBER)), SECTOR);
                file.resize(field(SEGMENT_BYTES).min(SEGMENT_BYTES_MAX) as usize, 0);
                files.insert(name.clone(), file);
            }
            [FRAME, contents @ ..] => {
                let frame = frame(contents, &mut chain);
                overwrite(files.get_mut(&name), end, &frame);
                end += frame.len();
            }
            [SNAPSHOT, contents @ ..] => {
                let file;
                (name, file) = snapshot_file(contents);
                files.insert(name.clone(), file);
            }
            [MARKER, boot @ ..] => drop(files.insert("unflushed".into(), boot.to_vec())),
            [DAMAGE, low, high, bytes @ ..] => {
                let offset = usize::from(u16::from_le_bytes([*low, *high]));
                let (offset, bytes) = match bytes {
                    [] => (offset / SECTOR * SECTOR, &[0; SECTOR][..]),
                    _ => (offset, bytes),
                };
                overwrite(files.get_mut(&name), offset, bytes);
            }
            _ => {}
        }
    }
    files
}

/// Returns the sectors of a frame that follows the header with the checksum `chain`, and updates `chain`.
fn frame(contents: &[u8], chain: &mut u64) -> Vec<u8> {
    let (mut header, payload) = split_padded(contents, HEADER_SUM.start);
    xor(&mut header[PAYLOAD_BYTES], &(payload.len() as u64).to_le_bytes());
    xor(&mut header[PREVIOUS], &chain.to_le_bytes());
    xor(&mut header[PAYLOAD_SUM], &checksum(payload).to_le_bytes());
    *chain = checksum(&header);
    let stamp = (1 << 31 | number(&header[SEQUENCE]) as u32).to_le_bytes();
    let data = [&header[..], &chain.to_le_bytes(), payload].concat();
    let sector = |data| split_padded(&[&stamp[..], data].concat(), SECTOR).0;
    data.chunks(SECTOR - STAMP_BYTES).flat_map(sector).collect()
}

/// Writes as much of `bytes` as fits into the file.
fn overwrite(file: Option<&mut Vec<u8>>, offset: usize, bytes: &[u8]) {
    let room = file.and_then(|file| file.get_mut(offset..)).unwrap_or_default();
    let len = room.len().min(bytes.len());
    room[..len].copy_from_slice(&bytes[..len]);
}

/// Returns whether the directory has an intact log.
///
/// An inspection must not change the directory. A directory that opens must accept a write, and open again
/// with that write and the same log.
pub fn check(input: &[u8]) -> bool {
    let Some((&mode, input)) = input.split_first() else { return false };
    let Scratch(path) = &Scratch::new();
    let files = build(input);
    files
        .iter()
        .for_each(|(name, file)| fs::write(path.join(name), file).expect("cannot write a file"));
    let inspection = FileLog::new(path).inspect().ok().flatten();
    if let Some(inspection) = &inspection {
        assert!(inspection.snapshot <= inspection.commit && inspection.commit <= inspection.op);
        assert!(inspection.later_memberships().iter().all(|it| it.since <= inspection.op));
    }
    if mode != OPEN {
        return inspection.is_some_and(|it| it.damage.is_none());
    }
    let after: BTreeMap<_, _> = read_directory(path).into_iter().collect();
    assert!(
        files.iter().all(|(name, file)| after.get(name) == Some(file)),
        "the inspection changed a file"
    );
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    runtime.expect("cannot start a runtime").block_on(open_write_and_open_again(path))
}

async fn open_write_and_open_again(path: &Path) -> bool {
    let mut log = FileLog::new(path).segment_bytes(4 * SECTOR as u64);
    let Ok(first) = log.open(Persisted::default()).await else { return false };
    let mut record = first.record.clone();
    if let Some(record) = &mut record {
        record.view.0 = record.view.0.saturating_add(1);
        let write = Write {
            id: WriteId { boot: 1, sequence: 1 },
            record: Some(Box::new(record.clone())),
            reset: false,
            snapshot: None,
            truncate_above: None,
            entries: Entries::new(),
            trim_through: None,
            commit: first.commit,
        };
        log.append(write).expect("an open log accepts a write");
    }
    log.close().await;
    let second = match log.open(Persisted::default()).await {
        Ok(second) => second,
        // The write may have taken the last number of a frame or a segment.
        Err(error)
            if error.to_string().contains(&format!("above the limit of {}", u64::MAX / 2)) =>
        {
            return false;
        }
        Err(error) => panic!("the directory opened before: {error}"),
    };
    log.close().await;
    assert_eq!((&second.record, second.log), (&record, first.log));
    let contents = |it: &Restored| (it.snapshot.clone(), it.entries.clone(), it.commit);
    if first.log == LogState::Intact {
        assert_eq!(contents(&second), contents(&first));
    }
    // The core checks the hashes of the entries and parses the snapshot.
    let _ = Remains::new(second);
    first.record.is_some() && first.log == LogState::Intact
}
