//! Reads the checked-in directories of each format version, and verifies that the same bytes are still
//! written.

use super::{
    super::engine::Options, holds, memory::Memory, models, open, open_with, options, script,
};
use std::{collections::BTreeMap, fs, path::PathBuf};
use vsr_core::{Config, EpochNumber, Member, OpNumber, Place, Remains, ReplicaId, Restored, Write};

/// A version of the format, and where a directory of it is.
#[derive(Clone, Copy)]
enum Fixture {
    /// Of a group whose members have never changed.
    V2,
    /// Of one in a later epoch.
    V3,
    /// Of one that was seeded, restored or forced.
    V4,
}

impl Fixture {
    fn place(self) -> PathBuf {
        let name = match self {
            Self::V2 => "file_log_v2",
            Self::V3 => "file_log_v3",
            Self::V4 => "file_log_v4",
        };
        PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name)
    }

    /// What is in the fixture, as it is written today.
    fn written(self) -> (BTreeMap<String, Vec<u8>>, Restored) {
        let mut batches = script::short_story();
        match self {
            Self::V2 => {}
            Self::V3 => batches.iter_mut().flatten().for_each(in_a_later_epoch),
            Self::V4 => batches.iter_mut().flatten().for_each(with_a_history),
        }
        let disk = Memory::default();
        let (mut engine, _) =
            open_with(&disk, Options { segment_bytes: 2048, ..options() }).expect("it is empty");
        batches.iter().for_each(|batch| engine.write(batch).expect("the disk is good"));
        drop(engine);
        (disk.contents(), models(&batches).pop().expect("there is one"))
    }

    fn committed(self) -> BTreeMap<String, Vec<u8>> {
        let entries = fs::read_dir(self.place()).expect("the fixture is committed");
        let file = |entry: fs::DirEntry| {
            let name = entry.file_name().into_string().expect("names are plain");
            (name, fs::read(entry.path()).expect("it can be read"))
        };
        entries.map(|entry| file(entry.expect("it can be read"))).collect()
    }

    fn is_read(self) {
        let disk = Memory::with(&self.committed());
        let (_, found) = open(&disk).expect("it was committed in order");
        holds(&found, &self.written().1).unwrap();
    }

    /// If this fails, directories of before cannot be read by after: a new format has a new version, and a
    /// fixture of its own.
    fn is_written_to_the_byte(self) {
        let (files, _) = self.written();
        if std::env::var_os("UPDATE_EXPECT").is_some() {
            fs::create_dir_all(self.place()).expect("it can be made");
            files.iter().for_each(|(name, bytes)| {
                fs::write(self.place().join(name), bytes).expect("it can be written")
            });
        }
        let committed = self.committed();
        assert_eq!(files.keys().collect::<Vec<_>>(), committed.keys().collect::<Vec<_>>());
        for (name, bytes) in &files {
            let differs =
                bytes.iter().zip(&committed[name]).position(|(today, then)| today != then);
            assert!(*bytes == committed[name], "{name} differs at byte {differs:?}");
        }
    }
}

/// The same write, by a replica of a group that has changed its members.
fn in_a_later_epoch(write: &mut Write) {
    let Some(members) = write.record.as_mut().and_then(|record| record.membership.as_mut()) else {
        return;
    };
    members.epoch = EpochNumber(1);
    members.learners = vec![Member { id: ReplicaId(7), ..members.members[0] }];
    members.since = OpNumber(1);
    members.places = vec![(ReplicaId(7), Place::from("10.0.0.7:7400"))];
}

/// The same write, by a replica of a seeded group.
fn with_a_history(write: &mut Write) {
    in_a_later_epoch(write);
    let Some(members) = write.record.as_mut().and_then(|record| record.membership.as_mut()) else {
        return;
    };
    let mut config = Config::new(ReplicaId(0), Vec::new());
    config.replicated = members.limits;
    let seeded = Remains::empty(&config).found(&config, 0, bytes::Bytes::new());
    members.limits = seeded.record.and_then(|it| it.membership).expect("it is a group").limits;
}

#[test]
fn a_directory_with_a_history_is_that_of_version_4_to_the_byte() {
    Fixture::V4.is_written_to_the_byte();
    let files = Fixture::V4.committed();
    assert_eq!(files["record"][8..12], [4, 0, 0, 0]);
    let (_, found) = open(&Memory::with(&files)).expect("it was committed in order");
    holds(&found, &Fixture::V4.written().1).unwrap();
    assert!(found.record.and_then(|it| it.membership?.history()).is_some());
}

#[test]
fn a_directory_of_version_2_is_read() {
    Fixture::V2.is_read();
}

#[test]
fn todays_directory_is_that_of_version_2_to_the_byte() {
    Fixture::V2.is_written_to_the_byte();
}

#[test]
fn a_directory_of_version_3_is_read() {
    Fixture::V3.is_read();
}

#[test]
fn a_directory_of_a_later_epoch_is_that_of_version_3_to_the_byte() {
    Fixture::V3.is_written_to_the_byte();
    let of = |files: BTreeMap<String, Vec<u8>>| files["record"][8..12].to_vec();
    assert_eq!(
        (of(Fixture::V2.committed()), of(Fixture::V3.committed())),
        (vec![2, 0, 0, 0], vec![3, 0, 0, 0])
    );
}
