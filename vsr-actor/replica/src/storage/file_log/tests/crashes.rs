//! Crashes the storage at every step, with every combination of surviving writes that were not fsynced.

use super::{
    super::{Durability, engine::Options},
    holds,
    memory::{Memory, Moment, Step},
    models, open, open_with, options, script, sizings, write,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io::ErrorKind,
};
use vsr_core::{LogState, Restored, Write};

/// Which of the models it is; none if it is none of them.
fn which(found: &Restored, models: &[Restored]) -> Vec<usize> {
    (0..models.len()).filter(|index| holds(found, &models[*index]).is_ok()).collect()
}

/// The directories that crashes at these moments can leave, each once.
fn different(moments: &[Moment]) -> BTreeSet<Contents> {
    moments.iter().flat_map(Moment::images).map(|image| image.contents()).collect()
}

/// After a crash all that was reported is there, and nothing that was not asked for; and no crash is damage.
#[test]
fn no_crash_loses_what_was_reported() {
    for sizing in sizings() {
        let batches = script::story();
        let models = models(&batches);
        let disk = Memory::default();
        disk.record();
        let (mut engine, _) = open_with(&disk, sizing.clone()).expect("it is empty");
        for (index, batch) in batches.iter().enumerate() {
            // This batch is being written, and all earlier ones are durable.
            disk.mark(index);
            write(&mut engine, batch).expect("the disk is good");
        }
        disk.mark(batches.len());
        drop(engine);
        let mut seen = BTreeSet::new();
        for moment in disk.moments() {
            for image in moment.images() {
                let at = moment.mark;
                if !seen.insert((at, image.contents())) {
                    continue;
                }
                let found = match open(&image) {
                    Ok((_, found)) => found,
                    Err(error) => panic!("a crash in batch {at} was taken for damage: {error}"),
                };
                assert_eq!(found.log, LogState::Intact, "a crash in batch {at} cost the log");
                let which = which(&found, &models);
                assert!(
                    which.contains(&at) || which.contains(&(at + 1)),
                    "a crash in batch {at} left {which:?}: {found:?}"
                );
                // What it has put in order is in order.
                let (_, again) = open(&image).expect("it was just opened");
                holds(&again, &found).unwrap();
            }
        }
        assert!(seen.len() > 200, "{} different images", seen.len());
    }
}

/// Nor does a crash while a directory is opened that a crash has left.
#[test]
fn no_crash_while_opening_loses_anything() {
    for sizing in sizings() {
        let batches = script::story();
        let models = models(&batches);
        let disk = Memory::default();
        let (mut engine, _) = open_with(&disk, sizing.clone()).expect("it is empty");
        let upto = batches.len() - 4;
        batches[..upto]
            .iter()
            .for_each(|batch| write(&mut engine, batch).expect("the disk is good"));
        disk.record();
        write(&mut engine, &batches[upto]).expect("the disk is good");
        drop(engine);
        for moment in disk.moments() {
            for image in moment.images() {
                image.record();
                let (_, found) = open(&image).expect("a crash is no damage");
                for again in image.moments().iter().flat_map(|moment| moment.images()) {
                    let (_, after) = open(&again).expect("a crash is no damage");
                    let which = which(&after, &models);
                    assert!(
                        which.contains(&upto) || which.contains(&(upto + 1)),
                        "{which:?} after {found:?}"
                    );
                }
            }
        }
    }
}

/// What a crash leaves of a frame is not mixed with the one that takes its place, be it as long or shorter.
#[test]
fn no_crash_in_the_frame_that_replaces_an_unfinished_one_loses_anything() {
    for sizing in sizings() {
        let batches = script::story();
        let models = models(&batches);
        let large = |batch: &Vec<Write>| {
            batch.iter().flat_map(|write| &write.entries).any(|it| it.bytes() > 1024)
        };
        let at = batches.iter().position(large).expect("there is one of several sectors");
        let disk = Memory::default();
        let (mut engine, _) = open_with(&disk, sizing.clone()).expect("it is empty");
        batches[..at].iter().for_each(|batch| write(&mut engine, batch).expect("the disk is good"));
        disk.record();
        write(&mut engine, &batches[at]).expect("the disk is good");
        let mut unfinished = 0;
        for left in different(&disk.moments()) {
            for next in [&batches[at], &vec![script::nothing(50)]] {
                let again = Memory::with(&left);
                let (mut engine, found) =
                    open_with(&again, sizing.clone()).expect("a crash is no damage");
                if which(&found, &models) != [at] {
                    continue;
                }
                unfinished += 1;
                again.record();
                write(&mut engine, next).expect("the disk is good");
                for left in different(&again.moments()) {
                    let (_, after) = open(&Memory::with(&left)).expect("a crash is no damage");
                    let which = which(&after, &models);
                    assert!(which == [at] || which == [at + 1], "{which:?}: {after:?}");
                }
            }
        }
        assert!(unfinished > 10, "{unfinished}");
    }
}

/// What a dead process has not flushed is still with the operating system. The next one builds on it, so it
/// flushes all of that first; then the machine goes down.
#[test]
fn unflushed_writes_of_a_crashed_process_are_flushed_before_they_are_trusted() {
    for sizing in sizings() {
        let batches = script::story();
        let models = models(&batches);
        let mut steps = 0;
        while let Some((disk, at)) = died(&sizing, &batches, steps, false) {
            steps += 1;
            counts(&sizing, &disk, at, &batches, &models, different);
        }
        assert!(steps > 50, "{steps}");
    }
}

/// It fails once, and what it was for can be read as before: the operating system has it, takes it for
/// written, and writes it no more.
#[test]
fn data_whose_flush_failed_is_rewritten_before_it_is_trusted() {
    for sizing in sizings() {
        let batches = script::story();
        let models = models(&batches);
        let mut steps = 0;
        // What is forgotten may be on the disk all the same; here none of it is.
        let flushed =
            |moments: &[Moment]| moments.iter().map(|moment| moment.flushed().contents()).collect();
        while let Some((disk, at)) = died(&sizing, &batches, steps, true) {
            counts(&sizing, &disk, at, &batches, &models, flushed);
            // The next process may fail in the same way.
            for opening in 0.. {
                let (disk, at) = died(&sizing, &batches, steps, true).expect("it did before");
                fail_after(&disk, opening, is_flush);
                if open(&disk).is_ok() {
                    break;
                }
                disk.no_rule();
                counts(&sizing, &disk, at, &batches, &models, flushed);
            }
            steps += 1;
        }
        assert!(steps > 30, "{steps}");
    }
}

fn is_flush(step: Step) -> bool {
    matches!(step, Step::Sync | Step::SyncNames)
}

type Contents = BTreeMap<String, Vec<u8>>;

/// What the next process finds is there whenever the machine goes down from then on; `left` says what that
/// leaves.
fn counts(
    sizing: &Options,
    disk: &Memory,
    at: usize,
    batches: &[Vec<Write>],
    models: &[Restored],
    left: impl Fn(&[Moment]) -> BTreeSet<Contents>,
) {
    let (mut engine, found) = open_with(disk, sizing.clone()).expect("the machine is up");
    disk.record();
    disk.mark(0);
    let found = which(&found, models);
    let next = found.iter().rev().copied().find(|it| [at, at + 1].contains(it));
    let next = next.unwrap_or_else(|| panic!("in batch {at}: {found:?}"));
    if let Some(batch) = batches.get(next) {
        write(&mut engine, batch).expect("the disk is good");
    }
    for left in left(&disk.moments()) {
        let (_, after) = open(&Memory::with(&left)).expect("a crash is no damage");
        let which = which(&after, models);
        assert!(
            which.contains(&next) || which.contains(&(next + 1)),
            "in batch {at}: {next} was found, then {which:?}: {after:?}"
        );
    }
}

/// After so many of these steps they all fail.
fn fail_after(disk: &Memory, steps: usize, counts: fn(Step) -> bool) {
    let mut done = 0;
    disk.rule(move |step, _| {
        done += usize::from(counts(step));
        (done > steps).then_some(ErrorKind::Other)
    });
}

/// The directory of a process that died after so many steps, and the batch it was about to write; none if it
/// came to its end. Or one whose flushes failed after so many, and were forgotten.
fn died(
    sizing: &Options,
    batches: &[Vec<Write>],
    steps: usize,
    forgets: bool,
) -> Option<(Memory, usize)> {
    let disk = Memory::default();
    if forgets {
        disk.forget();
    }
    let (mut engine, _) = open_with(&disk, sizing.clone()).expect("it is empty");
    fail_after(&disk, steps, if forgets { is_flush } else { |_| true });
    let at = batches.iter().position(|batch| write(&mut engine, batch).is_err())?;
    drop(engine);
    disk.no_rule();
    Some((disk, at))
}

/// Of a segment without entries nobody needs anything, but for the frame that is the log's end until the next
/// one is flushed.
#[test]
fn the_end_of_the_log_is_not_given_up_before_there_is_another() {
    let disk = Memory::default();
    let ahead = Options { prepare_ahead: true, ..options() };
    let (mut engine, _) = open_with(&disk, ahead).expect("it is empty");
    let bootstrap = &script::story()[..3];
    bootstrap.iter().for_each(|batch| engine.write(batch).expect("the disk is good"));
    disk.rule(|step, name| {
        (step == Step::Write && name == "log-0000000000000002").then_some(ErrorKind::Other)
    });
    // The process dies before the first frame of the second segment is there, and the next one has been
    // prepared.
    while engine.write(&[script::nothing(9)]).is_ok() {}
    drop(engine);
    disk.no_rule();
    assert!(disk.contents().contains_key("log-0000000000000003"), "none was prepared");
    let (_, found) = open(&disk).expect("a crash is no damage");
    holds(&found, models(bootstrap).last().expect("there is one")).unwrap();
}

/// Where flushes are left out, a crash of the machine costs the log, never a promise; after a clean end it
/// costs nothing. Be the directory new, or one in which all was flushed so far.
#[test]
fn a_crash_of_the_machine_after_flushes_were_left_out_costs_no_promise() {
    for sizing in sizings() {
        let batches = script::story();
        let (models, end) = (models(&batches), batches.len());
        let lazy = |boot: &str| Options {
            durability: Durability::None,
            boot: Some(boot.into()),
            ..sizing.clone()
        };
        for begin in 0..end {
            let disk = Memory::default();
            let (mut engine, _) = open_with(&disk, sizing.clone()).expect("it is empty");
            batches[..begin]
                .iter()
                .for_each(|batch| write(&mut engine, batch).expect("the disk is good"));
            drop(engine);
            disk.record();
            disk.mark(begin);
            let (mut engine, _) = open_with(&disk, lazy("one")).expect("it was left in order");
            for (batch, index) in batches[begin..].iter().zip(begin..) {
                disk.mark(index);
                write(&mut engine, batch).expect("the disk is good");
            }
            disk.mark(end);
            engine.close().expect("the disk is good");
            disk.mark(end + 1);
            for moment in disk.moments() {
                // A choice of what the disk has kept makes no difference before the end, when the log is lost
                // in any case.
                let images =
                    if moment.mark < end { vec![moment.flushed()] } else { moment.images() };
                for image in images {
                    let (_, found) =
                        open_with(&image, lazy("another")).expect("a crash is no damage");
                    let told = moment.mark.min(end)..=(moment.mark + 1).min(end);
                    let at = format!("{begin}, {}: {found:?}", moment.mark);
                    match found.log {
                        LogState::Lost => {
                            assert!(
                                models[told].iter().any(|model| model.record == found.record),
                                "{at}"
                            );
                            assert!(moment.mark <= end, "a clean end cost the log: {at}");
                        }
                        LogState::Intact => {
                            assert!(
                                told.into_iter().any(|it| which(&found, &models).contains(&it)),
                                "{at}"
                            )
                        }
                    }
                }
            }
        }
    }
}

/// The options of a test and of a program differ in nothing that matters here.
#[test]
fn the_segments_of_these_tests_hold_several_frames_and_are_used_again() {
    let disk = Memory::default();
    let (mut engine, _) = open(&disk).expect("it is empty");
    let mut sizes = Vec::new();
    for batch in script::story() {
        engine.write(&batch).expect("the disk is good");
        sizes.push(
            disk.contents()
                .keys()
                .filter(|name| name.starts_with("log-"))
                .cloned()
                .collect::<Vec<_>>(),
        );
    }
    let first = &sizes[0][0];
    assert!(sizes.iter().any(|names| names.len() > 1), "one segment was enough");
    assert!(!sizes.last().expect("there are some").contains(first), "none was given up");
    assert!(options().segment_bytes > 2048);
}
