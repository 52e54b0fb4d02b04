//! Workflows in backups: restores, and the format of their journals.

use super::*;
use crate::{common::Directory, logs::Warnings};
use std::path::Path;
use vsr_actor::{FileLog, Handle, ReplicaBuilder, ReplicaId, vsr_core::ClusterId};

const BACKUP_2: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/workflows_v2.backup");
const BACKUP_1: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/workflows_v1.backup");
const ID: ReplicaId = ReplicaId(0);

/// Leaves every kind of operation in the journal, and ends in a child and a step that wait.
pub(super) async fn code(input: u64, cx: Cx, world: World) -> Ended {
    if input == 0 {
        return cx.signal(Duration::MAX).await.map(Option::unwrap);
    }
    cx.send::<Counter>("sum", 1).await?;
    cx.call::<Probe>("broken", vec![Panic]).await.unwrap_err();
    cx.sleep(SECOND).await?;
    let signal = cx.signal(DAY).await?.unwrap();
    let random = cx.random();
    let (child, step) = tokio::join!(cx.child("child", Flow(0)), world.step(&cx, "charge", 1));
    step.and(world.step(&cx, "ship", 1).await)?;
    Ok(format!("{signal} {} {}", child?, random % 1000))
}

/// Adds the operations of format 2.
async fn code_2(input: u64, cx: Cx, world: World) -> Ended {
    let key = async |_, attempt: vsr_actor::actors::Attempt| Ok(attempt.key);
    cx.step_with("quote", (7, "pen".to_owned()), key).await?;
    cx.commit();
    let output = code(input, cx.clone(), world).await?;
    Ok(format!("{output} {}", cx.step_with("quote", (8, "ink".to_owned()), key).await?))
}

async fn restored(
    directory: &Directory,
    backup: &str,
    effects: Effects,
) -> (Handle<Flows>, ActorSystem) {
    let (log, mut config) = (FileLog::new(&directory.0), patient());
    config.cluster = ClusterId(9);
    log.force_from(backup, ID, config.cluster, Flows::default()).await.unwrap();
    let replica = ReplicaBuilder::new(ID, [ID], Flows::default())
        .config(config)
        .storage(log)
        .start()
        .await
        .unwrap();
    tokio::spawn(effects.run(replica.clone()));
    let system = ActorSystem::new(replica.client());
    (replica, system)
}

#[tokio::test(start_paused = true)]
#[ignore = "writes the fixture for a new format"]
async fn write_the_fixture() {
    assert!(!Path::new(BACKUP_2).exists(), "a released fixture must not change");
    let group = FlowGroup::start(code_2).await;
    group.system.hold_effects(Some("charge")).await.unwrap();
    group.begin("parent", 1).await.signal("hello".into()).await.unwrap();
    sleep(10 * SECOND).await;
    group.cluster.handle(ID).unwrap().backup(BACKUP_2, |_| ()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_backup_of_format_1_continues_and_each_restore_gives_its_steps_the_same_keys() {
    for _ in 0..2 {
        let (directory, world) = (Directory::new(), World::default());
        let (replica, system) = restored(&directory, BACKUP_1, world.effects(code)).await;
        system.workflow::<Flow>("child").signal("again".into()).await.unwrap();
        sleep(10 * SECOND).await;
        assert!(
            world.names().is_empty()
                && system.stats().await.unwrap().workflows["flow"].running == 2
        );
        system.resume_effects().await.unwrap();
        let output = ended(&system.workflow("parent")).await.unwrap();
        assert_eq!(
            [output, world.keys("charge").concat(), world.keys("ship").concat()],
            ["hello again 60", "9cb40cf02b679eae-0", "718cd9722afa4b9a-0"]
        );
        assert_eq!(system.actor::<Counter>("sum").request(0).await, Ok(1));
        replica.shutdown().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_of_format_2_continues_with_its_keys() {
    let directory = Directory::new();
    let world = World::default();
    let (replica, system) = restored(&directory, BACKUP_2, world.effects(code_2)).await;
    system.workflow::<Flow>("child").signal("again".into()).await.unwrap();
    system.resume_effects().await.unwrap();

    let output = ended(&system.workflow("parent")).await.unwrap();
    assert_eq!(
        [output, world.keys("ship").concat()],
        [
            "hello again fc20969590beb74d-90669026df46040c 778 d43ae5b8fd6c98fc-90669026df46040c",
            "1aa91d69f32237a0-0"
        ]
    );
    replica.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_replay_of_a_released_journal_logs_only_what_is_new() {
    let warnings = Warnings::collect();
    let effects = World::default().effects(async |input, cx, world| {
        tracing::warn!("the code begins");
        let ended = code_2(input, cx, world).await;
        tracing::warn!("the code ends");
        ended
    });

    let directory = Directory::new();
    let (replica, system) = restored(&directory, BACKUP_2, effects).await;
    system.workflow::<Flow>("child").signal("again".into()).await.unwrap();
    system.resume_effects().await.unwrap();
    ended(&system.workflow("parent")).await.unwrap();

    assert_eq!(warnings.count("the code begins"), 0);
    assert_eq!(warnings.count("the code ends"), 2);
    replica.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_existing_group_writes_a_new_format_only_under_a_new_version() {
    let format_of = async |system: &ActorSystem, key| {
        system.workflow(key).start(Flow(0)).await.unwrap();
        // It is the first element of an array.
        system.inspect("flow", key).await.unwrap().unwrap().state[1]
    };
    let directory = Directory::new();
    let (replica, system) = restored(&directory, BACKUP_1, World::default().effects(code)).await;
    assert_eq!(format_of(&system, "before").await, 1);
    replica.shutdown().await.unwrap();

    for (holds_version, key, format) in
        [(true, "held", 1), (false, "active", 3), (false, "restarted", 3)]
    {
        let mut config = patient();
        config.cluster = ClusterId(9);
        config.hold_version = holds_version;
        let next = Actors::<(Probe, Counter, Run<Flow>), 1>::default();
        let replica = ReplicaBuilder::new(ID, [ID], next)
            .config(config)
            .data_dir(&directory.0)
            .start()
            .await
            .unwrap();
        sleep(10 * SECOND).await;

        let system = ActorSystem::new(replica.client());
        assert_eq!(
            [format_of(&system, "before").await, format_of(&system, key).await],
            [1, format]
        );
        replica.shutdown().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_saga_in_a_group_of_0_1_4_is_stuck_until_the_next_version() {
    let directory = Directory::new();
    let effects = Effects::new().saga(async |_: Flow, _| Ok("done".into()));
    let (replica, system) = restored(&directory, BACKUP_2, effects.clone()).await;
    system.resume_effects().await.unwrap();
    let saga = system.workflow("saga");
    saga.start(Flow(0)).await.unwrap();
    sleep(SECOND).await;
    assert!(saga.status().await.unwrap().unwrap().stuck.unwrap().contains("needs format 7"));
    assert_eq!(system.inspect("flow", "saga").await.unwrap().unwrap().state[1], 2);
    replica.shutdown().await.unwrap();

    let mut config = patient();
    config.cluster = ClusterId(9);
    let next = Actors::<(Probe, Counter, Run<Flow>), 1>::default();
    let builder = ReplicaBuilder::new(ID, [ID], next).config(config).data_dir(&directory.0);
    let replica = builder.effects(effects).start().await.unwrap();
    assert_eq!(ended(&ActorSystem::new(replica.client()).workflow("saga")).await.unwrap(), "done");
    replica.shutdown().await.unwrap();
}

/// Two runs with the same start stand for the original group and a restored one.
#[test]
fn the_key_of_a_step_does_not_depend_on_whether_a_signal_came_early() {
    let key = |is_early: bool| {
        let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
            cx.step("reserve", async |_| Ok(())).await?;
            cx.signal(DAY).await?;
            cx.step("charge", async |_| Ok(String::new())).await
        });
        // The backup is taken here.
        if is_early {
            test.signal("yes".into()).unwrap();
        }
        test.on_step("reserve", |_| Ok(()));
        if !is_early {
            test.signal("yes".into()).unwrap();
        }
        test.on_step("charge", |attempt| Ok(attempt.key));
        test.result().unwrap().unwrap()
    };
    assert_eq!(key(false), key(true));
}
