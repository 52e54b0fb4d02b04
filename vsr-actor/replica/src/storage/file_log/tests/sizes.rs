//! Segments grow with the traffic, and an idle log frees the space that it does not need.

use super::{
    super::{
        FileLog,
        engine::{Engine, Fault, NextSegment, Options},
        files::{Directory, Files},
        names, opening, scan,
    },
    growing, holds,
    memory::{Memory, Moment},
    models, open, open_with, script,
};
use std::{collections::BTreeSet, fs, io::ErrorKind, slice, sync::Arc};
use vsr_core::{Restored, Write};

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

/// A log with the default settings on the real disk.
#[derive(Default)]
struct OnDisk(vsr_test_support::Directory);

impl OnDisk {
    fn open(&self) -> (Engine, Restored) {
        let opened = opening::open(
            Arc::new(Directory(self.0.to_path_buf())),
            FileLog::new(&*self.0).options(),
        );
        opened.map(|opened| (opened.engine, opened.restored)).expect("the log is intact")
    }

    fn segments(&self) -> Vec<u64> {
        let mut names = Directory(self.0.to_path_buf()).list().expect("the directory exists");
        names.retain(|name| names::segment_number(name).is_some());
        names.sort();
        names
            .iter()
            .map(|name| fs::metadata(self.0.join(name)).expect("the file exists").len())
            .collect()
    }
}

/// Writes without snapshots, so that no segment becomes obsolete.
fn traffic(count: usize, bytes: usize) -> Vec<Write> {
    let keep_all = |write| Write { snapshot: None, trim_through: None, ..write };
    script::asked(vec![bytes; count]).into_iter().map(keep_all).collect()
}

fn write_all(engine: &mut Engine, writes: &[Write]) {
    writes.iter().for_each(|write| engine.write(slice::from_ref(write)).expect("the disk is good"));
}

fn model(writes: &[Write]) -> Restored {
    models(&[writes.to_vec()]).pop().expect("there is one")
}

#[test]
fn segments_grow_to_their_full_size_and_an_idle_log_keeps_only_its_data() {
    let (disk, writes) = (OnDisk::default(), traffic(160, 20_000));
    let (mut engine, _) = disk.open();
    write_all(&mut engine, &writes[..3]);
    assert_eq!(disk.segments(), [32 * KIB]);
    write_all(&mut engine, &writes[3..]);
    drop(engine);
    assert_eq!(disk.segments(), [32 * KIB, 128 * KIB, 512 * KIB, 2 * MIB, 8 * MIB, 16 * MIB]);

    let (mut engine, _) = disk.open();
    engine.shrink(|| false).expect("the disk is good");
    let idle = disk.segments();
    assert!(idle.len() == 5 && idle.iter().sum::<u64>() < 160 * 20_000 + 512 * KIB, "{idle:?}");
    drop(engine);

    // Neither a restart nor a few more writes bring the large segments back.
    let (mut engine, found) = disk.open();
    holds(&found, &model(&writes)).unwrap();
    for sequence in 0..3 {
        write_all(&mut engine, &[script::nothing(sequence)]);
        engine.shrink(|| false).expect("the disk is good");
    }
    assert_eq!(disk.segments(), [&idle[..], &[512 * KIB]].concat());
}

#[test]
fn a_copy_of_several_chunks_is_complete_or_discarded() {
    let (disk, writes) = (OnDisk::default(), traffic(100, 20_000));
    let (mut engine, _) = disk.open();
    write_all(&mut engine, &writes);
    let mut answers = [false, true].into_iter();
    engine.shrink(|| answers.next().expect("it stops")).expect("the disk is good");
    assert_eq!((answers.len(), disk.segments().last()), (0, Some(&(2 * MIB))));
    assert!(
        !engine
            .files
            .list()
            .expect("the directory exists")
            .iter()
            .any(|name| names::is_spare(name))
    );
    engine.shrink(|| false).expect("the disk is good");
    assert!((MIB..3 * MIB / 2).contains(&disk.segments()[3]), "{:?}", disk.segments());
    drop(engine);
    holds(&disk.open().1, &model(&writes)).unwrap();
}

/// A log with obsolete segments, a last segment that is mostly empty, and a prepared one.
fn wasteful() -> (Memory, Engine, Restored) {
    let options = Options { prepare_ahead: true, ..growing() };
    let mut writes = script::asked([1500; 3]);
    writes.iter_mut().for_each(|write| write.snapshot = None);
    writes.retain(|write| write.record.is_some() || !write.entries.is_empty());
    let disk = Memory::default();
    let (mut engine, _) = open_with(&disk, options).expect("it is empty");
    write_all(&mut engine, &writes);
    let next = engine.next_number;
    while engine.next_number == next {
        write_all(&mut engine, &[script::nothing(1)]);
    }
    // The second frame of the new segment makes all earlier segments obsolete.
    let entries = traffic(1, 10).into_iter().flat_map(|write| write.entries).collect();
    let reset = Write { reset: true, entries, ..script::nothing(2) };
    write_all(&mut engine, slice::from_ref(&reset));
    writes.push(reset);
    // No background thread runs from here on, so the steps have a fixed order.
    let prepared = engine.ahead.take().expect("the log is busy").expect("the disk is good");
    (engine.ahead, engine.options.prepare_ahead) = (NextSegment::Ready(prepared), false);
    (disk, engine, model(&writes))
}

fn segments(disk: &Memory) -> Vec<usize> {
    let files = disk.contents().into_iter();
    files
        .filter(|(name, _)| names::segment_number(name).is_some())
        .map(|(_, bytes)| bytes.len())
        .collect()
}

fn survives_every_crash(disk: &Memory, model: &Restored) {
    let images = disk
        .moments()
        .iter()
        .flat_map(Moment::images)
        .map(|it| it.contents())
        .collect::<BTreeSet<_>>();
    for image in images {
        let (_, found) = open(&Memory::with(&image)).expect("a crash is no damage");
        holds(&found, model).unwrap_or_else(|wrong| panic!("{wrong}: {:?}", image.keys()));
    }
}

#[test]
fn no_crash_while_shrinking_loses_anything() {
    let (disk, mut engine, model) = wasteful();
    let before = segments(&disk);
    assert!(before.len() >= 4 && before.ends_with(&[5120, 5120]), "{before:?}");
    disk.record();
    engine.shrink(|| false).expect("the disk is good");
    assert!(matches!(segments(&disk)[..], [bytes] if bytes < 5120), "{:?}", segments(&disk));
    write_all(&mut engine, &[script::nothing(3)]);
    survives_every_crash(&disk, &model);
}

/// The operating system forgets what it failed to fsync, so old files may reappear long afterwards.
#[test]
fn no_crash_after_an_error_while_shrinking_loses_anything() {
    for kind in [ErrorKind::StorageFull, ErrorKind::Other] {
        for failing in 0.. {
            let (disk, mut engine, model) = wasteful();
            disk.forget();
            disk.record();
            let mut steps = 0..;
            disk.rule(move |_, _| (steps.next() == Some(failing)).then_some(kind));
            match engine.shrink(|| false) {
                Ok(()) => {
                    assert!(failing > 12, "{failing}");
                    break;
                }
                Err(Fault::Lack(_)) => {}
                Err(Fault::Failed(_)) => {
                    drop(engine);
                    engine = open_with(&disk, growing()).expect("the machine is up").0;
                }
            }
            engine.shrink(|| false).expect("the disk is good");
            write_all(&mut engine, &[script::nothing(3)]);
            survives_every_crash(&disk, &model);
        }
    }
}

#[cfg(target_os = "linux")]
#[test]
fn only_segments_for_small_frames_are_filled_with_zeros() {
    use super::super::engine::Journal;
    use std::os::unix::fs::MetadataExt;

    for (bytes, is_sparse) in [(16 << 10, false), (256 << 10, true)] {
        let (disk, writes) = (OnDisk::default(), traffic((4 << 20) / bytes, bytes));
        let (mut engine, _) = disk.open();
        for write in &writes {
            engine.write(slice::from_ref(write)).expect("the disk is good");
        }
        let Journal::Open(tail) = &engine.journal else { panic!("the log is open") };
        tail.segment
            .file
            .write_at(tail.offset - 512, &[0; 512])
            .expect("this tears the last frame");
        let prepared = disk.0.join(names::segment(engine.next_number));
        drop(engine);

        // Erasing the torn frame needs no new space, because the disk may be full.
        let entries = writes[..writes.len() - 1].iter().flat_map(|write| &write.entries);
        assert!(disk.open().1.entries.iter().eq(entries));
        let prepared = fs::metadata(prepared).expect("a busy log prepares a segment");
        assert_eq!(
            prepared.blocks() * 512 < prepared.len() / 8,
            is_sparse,
            "frames of {bytes} bytes"
        );
    }
}

#[test]
fn a_start_holds_no_entry_that_the_replica_had_trimmed() {
    let disk = OnDisk::default();
    let writes = script::asked(vec![5; 40]);
    write_all(&mut disk.open().0, &writes);

    let files = Directory(disk.0.to_path_buf());
    let names = files.list().expect("the directory exists");
    let (log, _) = scan::prefix(&files, &names, 0).expect("the log is intact");

    let kept = model(&writes).entries;
    assert!(kept.len() < 20, "the replica has trimmed its log");
    assert_eq!(Vec::from(log.contents.entries), kept);
}
