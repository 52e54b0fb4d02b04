//! The names and the objects of an archive, and its key file.
//!
//! The first byte of an input selects the parser.

use super::{
    files::{fixtures, snapshot_file, snapshot_input},
    input::{join, take_part},
};
use bytes::Bytes;
use std::{fs, path::Path};
use vsr_actor::archive::{
    Base, Chunk, KeyId, Keys, Line, Listed,
    parsers::{check_backup, decode_entries, seal, unseal},
};
use vsr_core::checksum;

const NAME: u8 = b'n';
const KEYS: u8 = b'k';
/// An object that is not encrypted, without its checksum.
const PLAIN: u8 = b'p';
/// An encrypted object. Its first part is its name.
const ENCRYPTED: u8 = b'e';
/// The content of a chunk. Its first part is its name.
const ENTRIES: u8 = b'l';
/// The size of the parts as one byte, and a backup file.
const BACKUP: u8 = b'b';

/// The key of the archive among the fixtures.
const KEY_FILE: &[u8] = b"0000000000000000000000000000000000000000000000000000000000000001\n";

const HEADER_BYTES: usize = 7;
const SUM_BYTES: usize = 8;

fn keys() -> Keys {
    Keys::parse(KEY_FILE).expect("the key is valid")
}

fn tagged(tag: u8, bytes: &[u8]) -> Vec<u8> {
    [&[tag], bytes].concat()
}

/// Returns the names and the objects of the archive among the fixtures, some key files, and backups of every format.
pub fn seeds() -> Vec<Vec<u8>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../it/fixtures/archive_v1");
    let mut seeds = Vec::new();
    for (name, object) in objects(&root, "") {
        seeds.extend(seeds_of(&name, object));
    }

    seeds.push(tagged(KEYS, KEY_FILE));
    seeds.push(tagged(KEYS, &[b"\xef\xbb\xbf# new\r\n", KEY_FILE, b"none"].concat()));

    let files = fixtures().into_iter().flatten().filter(|(name, _)| name.starts_with("snapshot-"));
    seeds.extend(files.map(|(_, file)| [vec![BACKUP, 100], snapshot_input(&file)].concat()));
    seeds
}

/// Returns the files below a folder, in the order of their names.
fn objects(folder: &Path, prefix: &str) -> Vec<(String, Bytes)> {
    let mut found = Vec::new();
    for child in fs::read_dir(folder).expect("cannot list a directory").flatten() {
        let name = format!("{prefix}{}", child.file_name().display());
        if child.path().is_dir() {
            found.extend(objects(&child.path(), &format!("{name}/")));
        } else {
            found.push((name, fs::read(child.path()).expect("cannot read a file").into()));
        }
    }
    found.sort();
    found
}

fn seeds_of(name: &str, object: Bytes) -> Vec<Vec<u8>> {
    let [_, folder, short_name] = name.splitn(3, '/').collect::<Vec<_>>()[..] else {
        return Vec::new();
    };

    match folder {
        "base" => vec![tagged(NAME, short_name.as_bytes())],
        "log" => {
            let content = open(name, &object).expect("the fixture is intact");
            let plain = seal(&Keys::default(), "", &content);
            vec![
                tagged(NAME, short_name.as_bytes()),
                tagged(ENCRYPTED, &join(&[name.as_bytes(), &object])),
                tagged(ENTRIES, &join(&[short_name.as_bytes(), &content])),
                [&[PLAIN], &plain[..HEADER_BYTES], &plain[HEADER_BYTES + SUM_BYTES..]].concat(),
            ]
        }
        _ => Vec::new(),
    }
}

/// Returns whether the parser accepts the input.
pub fn check(input: &[u8]) -> bool {
    match input {
        [NAME, rest @ ..] => check_name(rest),
        [KEYS, rest @ ..] => check_keys(rest),
        [PLAIN, rest @ ..] => check_plain(rest),
        [ENCRYPTED, rest @ ..] => check_encrypted(rest),
        [ENTRIES, rest @ ..] => check_entries(rest),
        [BACKUP, part_bytes, rest @ ..] => check_parts(usize::from(*part_bytes) + 1, rest),
        _ => false,
    }
}

fn listed(name: &[u8]) -> Listed {
    Listed { name: String::from_utf8_lossy(name).into(), bytes: 0 }
}

/// A reader asks for the name that it derives from the fields, so that must be the name which was listed.
fn check_name(input: &[u8]) -> bool {
    let listed = listed(input);
    let line: Line = "0000000000000001".parse().expect("it has 16 digits");

    let (name, folder, end) = match (Chunk::parse(&listed), Base::parse(&listed)) {
        (Some(chunk), None) => (chunk.name(line), "log", chunk.end),
        (None, Some(base)) => (base.name(line), "base", base.end),
        (None, None) => return false,
        (Some(_), Some(_)) => panic!("a name is that of a chunk and of a base"),
    };
    assert_eq!(name, format!("{line}/{folder}/{}", listed.name));
    assert!(end.to_string().ends_with("Z)"), "an error can print any time");
    true
}

/// An error goes to a log, so it must not quote the file.
fn check_keys(input: &[u8]) -> bool {
    match Keys::parse(input) {
        Ok(keys) => {
            let first = keys.ids().next().expect("a file has a key");
            let object = seal(&keys, "name", b"content");
            assert_eq!(unseal(&keys, first, "name", object), Ok("content".into()));
            true
        }
        Err(error) => {
            assert!(!error.contains("00000000") && error.len() < 200, "{error}");
            false
        }
    }
}

fn check_plain(input: &[u8]) -> bool {
    let Some((header, body)) = input.split_at_checked(HEADER_BYTES) else { return false };
    let sum = (checksum(b"name") ^ checksum(body)).to_le_bytes();
    let object = Bytes::from([header, &sum, body].concat());

    let keys = Keys::default();
    assert!(unseal(&keys, KeyId::NONE, "other", object.clone()).is_err());
    let Ok(content) = unseal(&keys, KeyId::NONE, "name", object) else { return false };
    assert_eq!(body[..4], (content.len() as u32).to_le_bytes());
    true
}

fn open(name: &str, object: &[u8]) -> Option<Bytes> {
    let keys = keys();
    let id = keys.ids().next().expect("a file has a key");
    unseal(&keys, id, name, Bytes::copy_from_slice(object)).ok()
}

/// No change goes unnoticed, so an object that is accepted is still a valid chunk.
fn check_encrypted(mut input: &[u8]) -> bool {
    let name = listed(take_part(&mut input)).name;
    let Some(content) = open(&name, input) else { return false };

    let (_, short_name) = name.split_once("/log/").expect("the name is authenticated");
    assert!(check_entries(&join(&[short_name.as_bytes(), &content])));
    true
}

/// A replay relies on a chain that begins and ends where the name says.
fn check_entries(mut input: &[u8]) -> bool {
    let Some(chunk) = Chunk::parse(&listed(take_part(&mut input))) else { return false };
    let Ok(entries) = decode_entries(&chunk, Bytes::copy_from_slice(input)) else { return false };

    let mut op = chunk.after;
    for entry in &entries {
        assert!(entry.is_intact() && entry.first().0 == op + 1);
        op = entry.last().0;
    }
    assert_eq!(op, chunk.end.op);
    true
}

/// The verdict must not depend on where the parts end.
fn check_parts(part_bytes: usize, input: &[u8]) -> bool {
    let (_, file) = snapshot_file(input);
    let header_of = |parts: Vec<Bytes>| {
        let restored = check_backup(parts)?;
        Ok::<_, String>(*restored.snapshot.expect("a backup has a snapshot").header())
    };

    let in_parts = header_of(file.chunks(part_bytes).map(Bytes::copy_from_slice).collect());
    assert_eq!(in_parts, header_of(vec![file.into()]));
    in_parts.is_ok()
}
