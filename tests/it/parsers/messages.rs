//! Protocol messages of every format.
//!
//! An input is the format version and the encoded message, then the payloads as a second part.

use super::input::{join, take_part};
use bytes::Bytes;
use vsr_core::{Body, Entry, Message, Part, Run, Suffix, checksum};

/// Version, length of the encoded message, checksum.
const HEADER_BYTES: usize = 13;

/// Returns every kind of message in every format.
pub fn seeds() -> Vec<Vec<u8>> {
    let fixtures = [
        include_str!("../fixtures/messages_v4.txt"),
        include_str!("../fixtures/messages_v5.txt"),
        include_str!("../fixtures/messages_v6.txt"),
    ];
    let seed = |hex: &str| {
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("fixtures are hexadecimal");
        let frame: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        let len = u32::from_le_bytes([frame[1], frame[2], frame[3], frame[4]]);
        let (message, payloads) = frame[HEADER_BYTES..].split_at(len as usize);
        join(&[&[&frame[..1], message].concat(), payloads])
    };
    fixtures.into_iter().flat_map(|text| text.lines().skip(1).step_by(2)).map(seed).collect()
}

/// Returns whether the input is a message. A message must encode to the bytes that it was decoded from.
pub fn check(mut input: &[u8]) -> bool {
    let Some((version, encoded)) = take_part(&mut input).split_first() else { return false };
    let rest = [encoded, input].concat();
    let len = (encoded.len() as u32).to_le_bytes();
    let frame = [&[*version][..], &len, &checksum(&rest).to_le_bytes(), &rest].concat();
    let Ok(message) = Message::decode(frame.clone().into()) else { return false };
    // The encoder picks the oldest version that can express the message.
    assert_eq!(message.encode()[1..], frame[1..], "{message:?}");
    match &message.body {
        Body::Request(run) => check_run(run),
        Body::Prepare { entry, .. } => check_entry(entry),
        Body::DoViewChange(body) => check_suffix(&body.suffix),
        Body::StartView(body) => check_suffix(&body.suffix),
        Body::NewState(body) => match &body.part {
            Part::Entries(suffix) => check_suffix(suffix),
            Part::Snapshot(piece) => {
                assert_eq!(piece.bytes.read().map(|it| it.len() as u64), Ok(piece.bytes.len()))
            }
        },
        _ => {}
    }
    true
}

fn check_suffix(suffix: &Suffix) {
    suffix.entries.iter().for_each(check_entry);
    assert!(!suffix.is_intact() || suffix.op() >= suffix.base);
}

fn check_entry(entry: &Entry) {
    assert!(!entry.is_intact() || entry.last() >= entry.first());
    check_run(entry.run());
    // A boundary holds an encoded membership, which is parsed only now.
    assert!(entry.decides().is_none() || entry.is_boundary());
    let mut stored = Vec::new();
    entry.encode(&mut stored);
    if let Ok(read) = Entry::decode(&mut Bytes::from(stored)) {
        assert_eq!(read, *entry);
    }
}

fn check_run(run: &Run) {
    if Run::from_parts(run.heads().to_vec(), run.body().clone()).is_some() {
        let operations: Vec<u8> = run.requests().flat_map(|request| request.operation).collect();
        assert_eq!(operations, *run.body());
    }
}
