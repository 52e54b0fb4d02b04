//! Workflows in backups: restores, and the format of their journals.

use super::*;
use crate::common::Directory;
use std::path::Path;
use vsr_actor::{FileLog, Handle, ReplicaBuilder, ReplicaId, vsr_core::ClusterId};

const BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/workflows_v1.backup");
const ID: ReplicaId = ReplicaId(0);

/// Leaves every kind of operation in the journal, and ends in a child and a step that wait.
async fn code(input: u64, cx: Cx, world: World) -> Ended {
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

async fn restored(directory: &Directory, world: &World) -> (Handle<Flows>, ActorSystem) {
    let (log, mut config) = (FileLog::new(&directory.0), patient());
    config.cluster = ClusterId(9);
    log.force_from(BACKUP, ID, config.cluster, Flows::default()).await.unwrap();
    let replica =
        ReplicaBuilder::new(ID, [ID], Flows::default()).config(config).storage(log).start().await.unwrap();
    tokio::spawn(world.effects(code).run(replica.clone()));
    let system = ActorSystem::new(replica.client());
    (replica, system)
}

#[tokio::test(start_paused = true)]
#[ignore = "writes the fixture for a new format"]
async fn write_the_fixture() {
    assert!(!Path::new(BACKUP).exists(), "a released fixture must not change");
    let group = Group::start(code).await;
    group.system.hold_effects(Some("charge")).await.unwrap();
    group.begin("parent", 1).await.signal("hello".into()).await.unwrap();
    sleep(10 * SECOND).await;
    group.cluster.handle(ID).unwrap().backup(BACKUP, |_| ()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_backup_of_format_1_continues_and_each_restore_gives_its_steps_the_same_keys() {
    for _ in 0..2 {
        let (directory, world) = (Directory::new(), World::default());
        let (replica, system) = restored(&directory, &world).await;
        system.workflow::<Flow>("child").signal("again".into()).await.unwrap();
        sleep(10 * SECOND).await;
        assert!(world.names().is_empty() && system.stats().await.unwrap().workflows["flow"].running == 2);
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
