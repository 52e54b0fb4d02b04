//! A commit and a merge that fail at the same time.

use crate::disk::{Kind, Operation, Rule, Verdict};
use std::{
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};
use vsr_disk::{Engine, EngineError, Expired, LsmEngine};
use vsr_test_support::{Directory, until_some};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stage {
    Idle,
    Merging,
    FailedAfterRename,
    CreatedManifest,
    FailedBeforeRename,
}

/// If the second writer is unaware of the first one's rename, it overwrites the manifest that `current` names.
fn advance(stage: &mut Stage, operation: &Operation) -> Verdict {
    let name = operation.path.file_name().unwrap_or_default().to_string_lossy();
    let (next, verdict) = match (*stage, operation.kind) {
        // A commit that wrongly overtakes the merge needs time for that. A correct one passes with any delay.
        (Stage::Idle, Kind::Write) => (Stage::Merging, Verdict::Delay(Duration::from_millis(300))),
        (Stage::Merging, Kind::Open) if name == "current" => {
            (Stage::FailedAfterRename, Verdict::Fail(libc::EMFILE))
        }
        (Stage::FailedAfterRename, Kind::Create) if name.starts_with('v') => {
            (Stage::CreatedManifest, Verdict::Pass)
        }
        (Stage::CreatedManifest, Kind::Open) => {
            (Stage::FailedBeforeRename, Verdict::Fail(libc::EMFILE))
        }
        _ => return Verdict::Pass,
    };
    *stage = next;
    verdict
}

fn set(engine: &LsmEngine, keys: u8, value: u8) -> Result<(), EngineError> {
    engine.commit(&mut (0..keys).map(|key| ([key].into(), Some([value; 5000].into()))))
}

#[test]
fn two_failed_opens_do_not_corrupt_the_manifest() {
    let directory = Directory::default();
    let engine = LsmEngine::create(directory.join("tree"), 0).unwrap();
    (1..=5).for_each(|value| set(&engine, 20, value).unwrap());

    let stage = Arc::new(Mutex::new(Stage::Idle));
    let shared = stage.clone();
    let _rule =
        Rule::new(&directory, move |operation| advance(&mut shared.lock().unwrap(), operation));
    thread::scope(|scope| {
        scope.spawn(|| engine.compact(&Expired::default()).unwrap_err());
        until_some(
            || (*stage.lock().unwrap() != Stage::Idle).then_some(()),
            || "no merge began".into(),
        );
        set(&engine, 1, 6).unwrap_err();
    });
    assert_eq!(*stage.lock().unwrap(), Stage::FailedBeforeRename);
    drop(engine);

    let engine = LsmEngine::open(directory.join("tree"), 0).unwrap();
    assert_eq!(engine.get(&[19]).unwrap(), Some([5; 5000].into()));
}
