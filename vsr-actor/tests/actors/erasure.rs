//! After an erasure, no file has the key or the bytes of a deleted actor or workflow.

use super::{
    disk::{FIXTURE, HOUR, ID, assert_filled, copy, data_of, files_in, start_alone},
    disk_group::{DAY, DiskGroup, calm, drowsy, files_with},
    workflows::Flow,
    *,
};
use crate::common::Directory;
use futures_util::future::join_all;
use std::{cell::Cell, fs, path::Path};
use vsr_actor::{
    FileLog,
    actors::{DiskLimits, workflows::Run},
};

const ACTOR_KEY: &str = "ada@example.com";
const ACTOR_STATE: &str = "passport";
const TIMER_MESSAGE: &str = "call 555-0100";
const WORKFLOW_KEY: &str = "therapy-of-grace";
const WORKFLOW_INPUT: &str = "diabetes";
const PERSONAL: [&str; 5] = [ACTOR_KEY, ACTOR_STATE, TIMER_MESSAGE, WORKFLOW_KEY, WORKFLOW_INPUT];

/// Returns the number that is stored as these eight letters.
fn spelling(text: &str) -> u64 {
    u64::from_be_bytes(text.as_bytes().try_into().unwrap())
}

/// Starts a group that has the personal data both in its records and in its logs.
async fn group_with_personal_data(
    replicas: usize,
    directory: &Directory,
    config: Config,
) -> DiskGroup {
    let group = DiskGroup::start(replicas, &directory.0, config).await;
    let reminder = timer("reminder", (30 * DAY).as_millis() as u64, [Pad(TIMER_MESSAGE.into())]);
    let steps = [Note(spelling(ACTOR_STATE)), reminder];
    group.system.run("bystander", [Note(1)]).await;
    group.system.run(ACTOR_KEY, steps.clone()).await;
    group.system.workflow(WORKFLOW_KEY).start(Flow(spelling(WORKFLOW_INPUT))).await.unwrap();

    // An erasure makes a checkpoint, and must keep what is not deleted.
    group.erase_everywhere().await;
    for id in group.cluster.ids() {
        let records = data_of(directory, *id).join("actor-records");
        for text in PERSONAL {
            assert!(!files_with(text, &records).is_empty(), "the search cannot find {text:?}");
        }
    }

    group.system.run(ACTOR_KEY, steps).await;
    group
}

async fn delete_personal_data(system: &ActorSystem) {
    let mut limits = DiskLimits::default();
    limits.event_retention = SECOND;
    system.set_disk_limits(limits).await.unwrap();

    system.run(ACTOR_KEY, [Delete]).await;
    system.delete_workflow("flow", WORKFLOW_KEY).await.unwrap();

    // The end of a workflow is an event with its key, and an erasure keeps events until they expire.
    sleep(2 * SECOND).await;
}

async fn assert_erased(group: &DiskGroup, directory: &Directory) {
    let found = PERSONAL.map(|text| (text, files_with(text, &directory.0)));
    assert!(found.iter().all(|(_, files)| files.is_empty()), "{found:?}");
    assert_eq!(group.system.notes("bystander").await, [1]);
}

/// Makes calls until `work` has ended, and checks that each counts once.
async fn while_busy(system: &ActorSystem, work: impl Future<Output = ()>) {
    let has_ended = Cell::new(false);
    let calls = async {
        for count in (1..).take_while(|_| !has_ended.get()) {
            assert_eq!(system.actor::<Counter>("busy").request(1).await, Ok(count));
            sleep(SECOND / 10).await;
        }
    };

    tokio::join!(calls, async {
        work.await;
        has_ended.set(true);
    });
}

#[tokio::test(start_paused = true)]
async fn a_quiet_group_erases_on_command() {
    for replicas in [1, 3] {
        let directory = Directory::new();
        let group = group_with_personal_data(replicas, &directory, calm()).await;
        delete_personal_data(&group.system).await;

        group.erase_everywhere().await;
        assert_erased(&group, &directory).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_busy_group_erases_on_command() {
    for replicas in [1, 3] {
        let directory = Directory::new();
        let group = group_with_personal_data(replicas, &directory, calm()).await;
        delete_personal_data(&group.system).await;

        while_busy(&group.system, group.erase_everywhere()).await;
        assert_erased(&group, &directory).await;
    }
}

async fn assert_weekly_erasure_while_quiet(replicas: usize) {
    let directory = Directory::new();
    let group = DiskGroup::start(replicas, &directory.0, drowsy()).await;
    group.system.run("bystander", [Note(1)]).await;
    group.system.run(ACTOR_KEY, [Note(spelling(ACTOR_STATE))]).await;
    group.system.workflow(WORKFLOW_KEY).start(Flow(spelling(WORKFLOW_INPUT))).await.unwrap();
    delete_personal_data(&group.system).await;

    group.idle_for(7 * DAY - HOUR).await;
    assert!(!files_with(ACTOR_STATE, &directory.0).is_empty(), "nothing is left to erase");

    sleep(2 * HOUR).await;
    assert_erased(&group, &directory).await;
}

#[tokio::test(start_paused = true)]
async fn a_quiet_group_erases_after_its_first_week() {
    assert_weekly_erasure_while_quiet(1).await;
}

async fn assert_weekly_erasure_while_busy(replicas: usize) {
    let directory = Directory::new();
    let group = group_with_personal_data(replicas, &directory, drowsy()).await;
    let previous = group.system.stats().await.unwrap().last_erasure.unwrap();
    delete_personal_data(&group.system).await;

    group.idle_for(7 * DAY - 20 * SECOND).await;
    assert_eq!(group.system.stats().await.unwrap().last_erasure, Some(previous));

    let next_erasure = async {
        for id in group.cluster.ids() {
            group.until_erased(*id, previous + 1).await;
        }
    };
    while_busy(&group.system, next_erasure).await;
    assert_erased(&group, &directory).await;
}

#[tokio::test(start_paused = true)]
async fn a_busy_group_erases_a_week_after_its_last_erasure() {
    assert_weekly_erasure_while_busy(1).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "idle weeks are slow with three replicas"]
async fn a_group_of_three_erases_weekly() {
    assert_weekly_erasure_while_quiet(3).await;
    assert_weekly_erasure_while_busy(3).await;
}

#[tokio::test(start_paused = true)]
async fn with_the_default_retention_of_events_the_key_of_a_workflow_is_erased_within_14_days() {
    let directory = Directory::new();
    let group = group_with_personal_data(1, &directory, drowsy()).await;
    sleep(60 * SECOND).await;
    group.system.run(ACTOR_KEY, [Delete]).await;
    group.system.delete_workflow("flow", WORKFLOW_KEY).await.unwrap();

    group.idle_for(14 * DAY).await;
    assert_erased(&group, &directory).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_was_away_erases_on_its_return() {
    let directory = Directory::new();
    let group = group_with_personal_data(3, &directory, calm()).await;
    let &[first, second, away] = group.cluster.ids() else { unreachable!() };
    group.cluster.crash(away).await.unwrap();

    delete_personal_data(&group.system).await;
    let erasure = group.system.erase().await.unwrap();
    group.until_erased(first, erasure).await;
    group.until_erased(second, erasure).await;

    group.cluster.restart(away).await.unwrap();
    group.until_erased(away, erasure).await;
    assert_erased(&group, &directory).await;
}

#[tokio::test(start_paused = true)]
async fn an_erasure_continues_after_a_crash_of_all_replicas() {
    for (replicas, delay) in
        [(1, Duration::ZERO), (1, SECOND / 8), (3, SECOND / 8), (3, 2 * SECOND)]
    {
        let directory = Directory::new();
        let group = group_with_personal_data(replicas, &directory, calm()).await;
        let ids = group.cluster.ids();
        delete_personal_data(&group.system).await;

        let erasure = group.system.erase().await.unwrap();
        sleep(delay).await;
        let disks = join_all(ids.iter().map(|id| group.disk(*id))).await;
        assert!(
            disks.iter().any(|disk| disk.erased_through < Some(erasure)),
            "{delay:?} is too late"
        );

        for id in ids {
            group.cluster.crash(*id).await.unwrap();
        }
        for id in ids {
            group.cluster.running(*id).await.unwrap();
        }
        for id in ids {
            group.until_erased(*id, erasure).await;
        }
        assert_erased(&group, &directory).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_returns_hours_later_does_not_wait_for_the_ticks_of_a_quiet_group() {
    let directory = Directory::new();
    let group = group_with_personal_data(3, &directory, drowsy()).await;
    let primary = group.cluster.primary().await.unwrap();
    let away = *group.cluster.ids().iter().find(|id| **id != primary).unwrap();
    group.cluster.crash(away).await.unwrap();

    delete_personal_data(&group.system).await;
    let erasure = group.system.erase().await.unwrap();
    group.idle_for(12 * HOUR).await;

    group.cluster.restart(away).await.unwrap();
    // A replica's own runner supplies the operations that its checkpoints need.
    tokio::spawn(Effects::new().run(group.cluster.handle(away).unwrap()));
    group.until_erased(away, erasure).await;
    assert_erased(&group, &directory).await;
}

#[tokio::test(start_paused = true)]
async fn a_group_that_holds_its_deliveries_erases_on_command() {
    let directory = Directory::new();
    let mut config = calm();
    config.hold_deliveries = true;
    let group = DiskGroup::start(1, &directory.0, config).await;
    tokio::spawn(Effects::new().run(group.cluster.handle(ID).unwrap()));

    group.system.run(ACTOR_KEY, [Note(1)]).await;
    group.system.run(ACTOR_KEY, [Delete]).await;
    // The first operations of the runners must not drive the erasure.
    group.idle_for(10 * SECOND).await;
    assert!(!files_with(ACTOR_KEY, &directory.0).is_empty(), "nothing is left to erase");

    group.erase_everywhere().await;
    assert_eq!(files_with(ACTOR_KEY, &directory.0), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_last_reply_to_a_client_that_has_gone_leaves_with_the_second_erasure() {
    let directory = Directory::new();
    let group = DiskGroup::start(1, &directory.0, drowsy()).await;
    group.system.actor::<Counter>(ACTOR_KEY).request(spelling(ACTOR_STATE)).await.unwrap();
    group.shutdown().await;

    // The reply is also an event, which must expire first.
    let group = DiskGroup::start(1, &directory.0, drowsy()).await;
    let mut limits = DiskLimits::default();
    limits.event_retention = SECOND;
    group.system.set_disk_limits(limits).await.unwrap();
    group.system.delete_actor("counter", ACTOR_KEY).await.unwrap();
    sleep(2 * SECOND).await;

    group.erase_everywhere().await;
    assert!(
        !files_with(ACTOR_STATE, &directory.0).is_empty(),
        "the client may still want its reply"
    );

    group.idle_for(HOUR).await;
    group.erase_everywhere().await;
    assert_eq!(files_with(ACTOR_STATE, &directory.0), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn an_erasure_waits_until_the_files_from_before_a_force_are_removed() {
    let directory = Directory::new();
    let replica = start_alone::<Machine>(&directory.0, calm()).await.unwrap();
    ActorSystem::new(replica.client()).run(ACTOR_KEY, [Note(1)]).await;
    replica.shutdown().await.unwrap();
    FileLog::new(&directory.0).force(Machine::default()).await.unwrap();

    let replica = start_alone::<Machine>(&directory.0, calm()).await.unwrap();
    let system = ActorSystem::new(replica.client());
    system.run(ACTOR_KEY, [Delete]).await;
    let erasure = system.erase().await.unwrap();

    let disk = system.until(|stats| stats.disk.obstacle.is_some()).await.disk;
    assert_eq!(disk.erased_through, None);

    let obstacle = disk.obstacle.unwrap();
    let earlier = fs::read_dir(&directory.0)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().display().to_string())
        .find(|name| name.starts_with("before-e"))
        .unwrap();
    assert!(obstacle.contains(&earlier), "{obstacle}");

    fs::remove_dir_all(directory.0.join(earlier)).unwrap();
    let stats = system.until(|stats| stats.disk.erased_through == Some(erasure)).await;
    assert_eq!(stats.disk.obstacle, None);
    assert_eq!(files_with(ACTOR_KEY, &directory.0), [""; 0]);
}

/// Returns the names of the directories that have a tree of records.
fn trees_in(directory: &Path) -> Vec<String> {
    files_in(directory)
        .iter()
        .filter(|file| file.ends_with("current"))
        .map(|file| file.parent().unwrap().file_name().unwrap().display().to_string())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_restart_does_not_repeat_a_finished_erasure() {
    let directory = Directory::new();
    let group = group_with_personal_data(1, &directory, calm()).await;
    let erased_through = group.disk(ID).await.erased_through;

    group.cluster.crash(ID).await.unwrap();
    group.cluster.restart(ID).await.unwrap();
    sleep(60 * SECOND).await;

    assert_eq!(group.disk(ID).await.erased_through, erased_through);
    assert_eq!(trees_in(&directory.0), ["tree-1"]);
}

/// After a rollback, the earlier release would look for its records only in `tree`.
#[tokio::test(start_paused = true)]
async fn a_group_of_an_earlier_release_keeps_its_tree_until_its_next_version() {
    let directory = Directory::new();
    copy(FIXTURE.as_ref(), &directory.0);
    let replica = start_alone::<Machine>(&directory.0, drowsy()).await.unwrap();
    let system = ActorSystem::new(replica.client());

    assert_eq!(
        system.erase().await,
        Err(Failure::NeedsFormat6 { feature: "an erasure".into() }.into())
    );
    sleep(8 * DAY).await;
    assert_filled(&system).await;
    assert_eq!(trees_in(&directory.0), ["tree"]);
    replica.shutdown().await.unwrap();

    let replica =
        start_alone::<Actors<(Probe, Counter, Run<Flow>), 1>>(&directory.0, calm()).await.unwrap();
    let system = ActorSystem::new(replica.client());
    system.until(|stats| stats.has_format_6).await;

    let erasure = system.erase().await.unwrap();
    system.until(|stats| stats.disk.erased_through == Some(erasure)).await;
    assert_eq!(trees_in(&directory.0), ["tree-1"]);
    assert_filled(&system).await;
}
