//! How a state is staged on disk, and how its file is removed.

use super::{
    super::{
        files::{Directory, Files},
        opening,
        stage::{FLUSHED_AT_ONCE, FileStage, after_a_flush},
    },
    memory::{Memory, Step},
    options, script,
};
use std::{
    fs,
    io::{ErrorKind, Write as _},
    slice,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};
use vsr_core::{Snapshot, State};

/// However large the parts are that it comes in: the log's flushes wait for each of these.
#[test]
fn a_large_state_is_flushed_as_it_is_written() {
    let (disk, written, unflushed) =
        (Memory::default(), Arc::new(AtomicUsize::new(0)), AtomicUsize::new(0));
    let writes = written.clone();
    disk.rule(move |step, name| {
        match step {
            Step::Write if name.starts_with("stage-") => {
                assert_eq!(
                    unflushed.fetch_add(1, Ordering::Relaxed),
                    0,
                    "the one before is not flushed"
                );
                writes.fetch_add(1, Ordering::Relaxed);
            }
            Step::Sync if name.starts_with("stage-") => unflushed.store(0, Ordering::Relaxed),
            _ => {}
        }
        None
    });
    let mut stage = FileStage::new(Arc::new(disk.clone()));
    // And some more than what is flushed together.
    let state = vec![7; 5 * FLUSHED_AT_ONCE + 1];
    stage.write_all(&state).expect("no rule forbids it");
    let kept = stage.finish_file().expect("no rule forbids it");
    assert_eq!(kept.read(0, state.len() + 1).expect("it is there"), state);
    disk.record();
    disk.mark(0);
    assert_eq!(disk.moments()[0].images().len(), 2, "only its name is not flushed");
    // Fewer only if the machine stood still, which looks like a slow disk.
    assert!((3..=6).contains(&written.load(Ordering::Relaxed)), "{written:?}");
}

/// It would take for ever by small pieces, each as slow as a large one.
#[test]
fn a_slow_disk_gets_larger_chunks_per_flush() {
    let (quick, slow) = (Duration::from_millis(1), Duration::from_millis(10));
    let after = |took: &[Duration]| {
        took.iter().fold(FLUSHED_AT_ONCE, |chunk, took| after_a_flush(chunk, *took))
    };
    assert_eq!(after(&[quick; 3]), FLUSHED_AT_ONCE);
    assert_eq!(after(&[slow]), 2 * FLUSHED_AT_ONCE);
    assert_eq!(after(&[slow; 9]), 1 << 20, "the log waits for it");
    assert_eq!(after(&[slow, quick]), FLUSHED_AT_ONCE);
}

/// By another replica that fetches it slowly, as a rule.
#[test]
fn a_snapshot_that_is_given_up_can_be_read_to_its_end() {
    let disk = Memory::default();
    let files: Arc<dyn Files> = Arc::new(disk.clone());
    let open = || opening::open(files.clone(), options()).expect("it was left in order");
    let staged = |snapshot: &Snapshot| {
        let mut stage = FileStage::new(files.clone());
        stage.write_all(&all(snapshot.state())).expect("there is room");
        let state = stage.finish_file().expect("there is room");
        Arc::new(
            Snapshot::assemble(*snapshot.header(), snapshot.protocol().clone(), state)
                .expect("they fit"),
        )
    };
    let mut engine = open().engine;
    let (mut read, mut states) = (Vec::new(), Vec::new());
    for mut write in script::asked([300; 60]) {
        if let Some(snapshot) = &mut write.snapshot {
            states.push(all(snapshot.state()));
            *snapshot = staged(snapshot);
            read.push(snapshot.clone());
        }
        engine.write(slice::from_ref(&write)).expect("there is room");
        if read.len() == 1 && write.snapshot.is_some() {
            // As it is found at the next start.
            drop((engine, read));
            let again = open();
            engine = again.engine;
            read = vec![again.restored.snapshot.expect("there is one")];
        }
    }
    let kept = disk.contents().into_keys().filter(|name| name.starts_with("snapshot-")).count();
    assert!(read.len() > 4 && kept == 2, "{kept} of {}", read.len());
    assert_eq!(read.iter().map(|snapshot| all(snapshot.state())).collect::<Vec<_>>(), states);
}

/// Somebody else may have put it there: who may change a directory may remove what is in it.
#[test]
fn a_snapshot_that_may_not_be_opened_can_be_removed() {
    let disk = Memory::default();
    let mut engine = opening::open(Arc::new(disk.clone()), options()).expect("it is empty").engine;
    disk.rule(|step, name| {
        (step == Step::Open && name.starts_with("snapshot-")).then_some(ErrorKind::PermissionDenied)
    });
    let (mut taken, writes) = (0, script::asked([300; 60]));
    for write in writes {
        taken += usize::from(write.snapshot.is_some());
        engine.write(slice::from_ref(&write)).expect("there is room");
    }
    let kept = disk.contents().into_keys().filter(|name| name.starts_with("snapshot-")).count();
    assert!(taken > 4 && kept == 2, "{kept} of {taken}");
}

fn all(state: &State) -> Vec<u8> {
    state.read(0, state.len() as usize).expect("it is there").to_vec()
}

/// The file system would flush nothing else meanwhile.
#[cfg(unix)]
#[test]
fn a_large_file_is_freed_little_by_little() {
    let (files, name) =
        (Directory(std::env::temp_dir()), format!("vsr-freed-{}", std::process::id()));
    let file = files.create(&name).expect("there is room");
    file.write_at(0, &vec![7; 5 << 20]).expect("there is room");
    let seen = fs::File::open(files.path(&name)).expect("it is there");
    let length = || seen.metadata().expect("it is open").len();
    files.remove(&name).expect("it is there");
    assert_eq!(length(), 5 << 20, "somebody has it open");
    drop(file);
    let begun = Instant::now();
    while length() > 0 {
        assert!(begun.elapsed() < Duration::from_secs(60), "{} bytes are left", length());
        std::thread::yield_now();
    }
}
