//! Checking a backup as a stream gives the same verdict as loading it.

use super::{stored::code, *};
use crate::common::Directory;
use std::{
    fs,
    path::{Path, PathBuf},
};
use vsr_actor::{Backup, ErrorChain, ReplicaError, ReplicaId, Snapshot, actors::ActorTypes};

type Types = (Probe, Counter, Run<Flow>);

/// Cannot decode a stored `Counter`.
#[derive(Default, Serialize, Deserialize)]
struct TextCounter(String);

impl Actor for TextCounter {
    const NAME: &str = Counter::NAME;
    type Message = u64;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, _: u64) {}
}

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/fixtures/{name}.backup"))
}

/// Backs up some actors, two running workflows and a completed one.
async fn new_backup(directory: &Directory) -> PathBuf {
    let cluster = Cluster::builder(1, Flows::default)
        .config(patient())
        .data_dir(&directory.0)
        .start()
        .await
        .unwrap();
    let system = ActorSystem::new(cluster.client());
    tokio::spawn(World::default().effects(code).run_in(&cluster));

    for key in ["first", "second", "completed"] {
        system.workflow(key).start(Flow(0)).await.unwrap();
        system.actor::<Counter>(key).with_idempotency_key("once").request(1).await.unwrap();
        system.run(key, [Grow(100_000), timer("never", u64::MAX, [Panic])]).await;
    }
    system.workflow::<Flow>("completed").signal("end".into()).await.unwrap();
    pass_snapshots(&system).await;

    let file = directory.0.with_file_name("backup");
    cluster.handle(ReplicaId(0)).unwrap().backup(&file, |_| ()).await.unwrap();
    cluster.shutdown().await.unwrap();
    file
}

fn text_of(error: ReplicaError) -> String {
    ErrorChain(&error).to_string()
}

/// Runs a check. If it succeeds, its progress must have risen to its total.
fn with_progress<T>(
    check: impl FnOnce(&mut dyn FnMut(u64, u64)) -> Result<T, ReplicaError>,
) -> Result<T, String> {
    let mut reports = Vec::new();
    let value = check(&mut |done, total| reports.push((done, total))).map_err(text_of)?;

    let (end, _) = *reports.last().expect("there is progress");
    assert!(reports.is_sorted() && reports[0].0 < end, "{reports:?}");
    assert!(reports.iter().all(|(_, total)| *total == end), "{reports:?}");
    Ok(value)
}

/// Returns the verdict on which streaming and loading agree.
fn verdict<T: ActorTypes, const VERSION: u32>(
    file: &Path,
    effects: &Effects,
) -> Result<WorkflowCheck, String> {
    let loaded = Backup::load(file, Actors::<T, VERSION>::default()).map_err(text_of);
    let loaded = loaded.as_ref().map_err(String::clone);

    let verified = with_progress(|progress| Actors::<T, VERSION>::verify_backup(file, progress));
    assert_eq!(
        verified,
        loaded.clone().map(|(backup, actors)| (*backup, actors.digest().unwrap())),
        "{file:?}"
    );

    let checked = with_progress(|progress| effects.check_backup::<T, VERSION>(file, progress));
    assert_eq!(checked, loaded.map(|(_, actors)| effects.check_workflows(actors)), "{file:?}");
    checked
}

#[tokio::test(start_paused = true)]
async fn unfinished_workflows_are_replayed_and_changed_code_is_found() {
    let directory = Directory::new();
    let same = World::default().effects(code);
    let changed =
        World::default().effects(async |_, cx, world| world.charge(&cx).await.and(done()));

    for file in [new_backup(&directory).await, fixture("workflows_v1")] {
        for (effects, stuck) in [(&same, 0), (&changed, 2), (&Effects::new(), 2)] {
            let check = verdict::<Types, 0>(&file, effects).unwrap();
            assert_eq!((check.replayed, check.stuck.len()), (2, stuck), "{file:?}: {check:?}");
        }
    }
}

#[test]
fn backups_of_earlier_formats_are_accepted() {
    for (name, unfinished) in
        [("actors_34a88bf", 0), ("actors_v3", 0), ("workflows_v1", 2), ("workflows_v2", 2)]
    {
        assert_eq!(
            verdict::<Types, 1>(&fixture(name), &Effects::new()).unwrap().replayed,
            unfinished
        );
    }
}

#[test]
fn backups_of_a_newer_version_and_of_another_program_are_refused() {
    for name in ["actors_34a88bf", "actors_v5"] {
        verdict::<Types, 0>(&fixture(name), &Effects::new()).expect_err(name);
    }
}

#[tokio::test(start_paused = true)]
async fn a_flipped_bit_and_a_missing_end_are_refused() {
    let directory = Directory::new();
    let file = new_backup(&directory).await;
    let intact = fs::read(&file).unwrap();

    for offset in [0, 20, intact.len() / 2, intact.len() - 1] {
        let mut flipped = intact.clone();
        flipped[offset] ^= 1;

        for damaged in [&flipped[..], &intact[..offset]] {
            fs::write(&file, damaged).unwrap();
            assert!(
                verdict::<Types, 0>(&file, &Effects::new()).is_err(),
                "damage at byte {offset}"
            );
        }
    }
}

/// A backup must stay usable for the version that has written it.
#[tokio::test(start_paused = true)]
async fn unreadable_actors_are_refused_only_for_a_new_version() {
    type Changed = (Probe, TextCounter, Run<Flow>);

    let directory = Directory::new();
    let file = new_backup(&directory).await;

    assert_eq!(verdict::<Changed, 0>(&file, &Effects::new()).unwrap().replayed, 2);
    assert_contains(&verdict::<Changed, 1>(&file, &Effects::new()).unwrap_err(), "counter");
}
