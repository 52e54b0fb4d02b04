//! Volumes that are full at a start, or are mounted again.

use super::{
    super::{
        Durability,
        engine::Options,
        names::{ERASING, UNFLUSHED},
    },
    Memory, holds,
    memory::Step,
    models, open, open_with, options, script,
};
use std::{collections::BTreeMap, io::ErrorKind};
use vsr_core::{LogState, Restored};

type Contents = BTreeMap<String, Vec<u8>>;

fn without_fsyncs() -> Options {
    Options { durability: Durability::None, ..options() }
}

/// Returns the files that a crash of the process leaves after the story, and what they hold.
fn after_the_story(options: Options) -> (Contents, Restored) {
    let (disk, batches) = (Memory::default(), script::story());
    let (mut engine, _) = open_with(&disk, options).expect("it is empty");
    batches.iter().for_each(|batch| engine.write(batch).expect("the disk is good"));
    (disk.contents(), models(&batches).pop().expect("there is one"))
}

/// Lets every write fail, as a full copy-on-write file system does.
fn fill(disk: &Memory) {
    disk.rule(|step, _| (step == Step::Write).then_some(ErrorKind::StorageFull));
}

#[test]
fn unflushed_writes_count_only_on_the_mount_that_received_them() {
    let (files, model) = after_the_story(without_fsyncs());
    for mount in [Some("another mount"), None] {
        let options = Options { mount: mount.map(Into::into), ..without_fsyncs() };
        let (_, found) = open_with(&Memory::with(&files), options).expect("its record is good");
        assert_eq!((found.log, &found.record), (LogState::Lost, &model.record), "{mount:?}");
    }
    let unknown = Options { mount: None, ..without_fsyncs() };
    let (files, _) = after_the_story(unknown.clone());
    let (_, found) = open_with(&Memory::with(&files), unknown).expect("its record is good");
    assert_eq!(found.log, LogState::Lost, "two unknown mounts may differ");
}

#[test]
fn both_formats_of_the_marker_are_read() {
    let format_1 = &include_bytes!("../../../../tests/fixtures/unflushed_v1")[..];
    let format_2 = &include_bytes!("../../../../tests/fixtures/unflushed_v2")[..];
    let boot = Some("6f1c2b9e-3d4a-4c57-9b1e-0a8d7e5f4c32".to_owned());
    let machine = Options { boot, mount: Some("ext4 21457".into()), ..without_fsyncs() };
    let (mut files, model) = after_the_story(machine.clone());
    // Earlier releases trust only the bare boot id, so they distrust this one.
    assert_eq!(files[UNFLUSHED], format_2);
    for marker in [format_1, format_2] {
        files.insert(UNFLUSHED.into(), marker.into());
        holds(&open_with(&Memory::with(&files), machine.clone()).expect("it is intact").1, &model)
            .unwrap();
        let rebooted = Options { boot: Some("another boot".into()), ..machine.clone() };
        let (_, found) = open_with(&Memory::with(&files), rebooted).expect("its record is good");
        assert_eq!(found.log, LogState::Lost);
    }
}

#[test]
fn a_log_opens_on_a_disk_that_cannot_even_overwrite() {
    let (mut files, model) = after_the_story(options());
    for was_erasing in [false, true] {
        files.extend(was_erasing.then(|| (ERASING.into(), Vec::new())));
        let disk = Memory::with(&files);
        fill(&disk);
        let (mut engine, found) = open(&disk).expect("the disk already has every byte");
        holds(&found, &model).unwrap();
        disk.no_rule();
        engine.write(&[script::nothing(1)]).expect("there is room again");
        drop(engine);
        holds(&open(&disk).expect("it is intact").1, &model).unwrap();
    }
}

#[test]
fn a_frame_that_only_the_cache_has_is_not_trusted_on_a_full_disk() {
    let disk = Memory::with(&after_the_story(options()).0);
    disk.forget();
    let (mut engine, _) = open(&disk).expect("it is intact");
    engine.write(&[script::nothing(1)]).expect("the disk is good");
    disk.rule(|step, name| {
        (step == Step::Sync && name.starts_with("log-")).then_some(ErrorKind::StorageFull)
    });
    engine.write(&[script::nothing(2)]).expect_err("the fsync fails");
    drop(engine);
    fill(&disk);
    let error = open(&disk).map(drop).expect_err("the frame cannot be made durable").to_string();
    assert!(error.contains("free some disk space"), "{error}");
}

#[test]
fn a_log_without_room_for_the_marker_fsyncs_every_write() {
    let (files, model) = after_the_story(options());
    let disk = Memory::with(&files);
    disk.rule(|step, name| {
        (step == Step::Write && name == UNFLUSHED).then_some(ErrorKind::StorageFull)
    });
    let (mut engine, _) = open_with(&disk, without_fsyncs()).expect("the marker is not needed");
    engine.write(&[script::nothing(1)]).expect("the segment has room");
    assert_eq!(engine.unflushed, 0);
    drop(engine);
    holds(&open(&disk).expect("it is intact").1, &model).unwrap();
}

#[cfg(feature = "disk")]
#[tokio::test]
async fn actors_on_a_log_without_fsyncs_get_a_warning() {
    use crate::{FileLog, LogStorage, Persisted};

    let directory = std::env::temp_dir().join(format!("vsr-fsync-warning-{}", std::process::id()));
    for (durability, warns) in [(Durability::Sync, false), (Durability::None, true)] {
        let (mut log, persisted) =
            (FileLog::new(&directory).durability(durability), Persisted::default());
        log.open(persisted.clone()).await.expect("it is new");
        assert!(log.engine_set().is_some());
        let notes = persisted.take_events().map(|events| events.notes).unwrap_or_default();
        assert_eq!(notes.iter().any(|note| note.contains("must fetch all actors")), warns);
        log.close().await;
        std::fs::remove_dir_all(&directory).expect("it is closed");
    }
}
