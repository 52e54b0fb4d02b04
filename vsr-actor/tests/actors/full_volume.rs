//! A volume that really fills up, on ext4 in a file. Mounting that needs root.

use super::{
    disk_group::{DiskGroup, WAIT, calm, is_refused_for_space},
    *,
};
use std::{
    fs::{self, File},
    io::Write,
    ops::Range,
    path::PathBuf,
    process::Command,
};
use vsr_test_support::Directory;

const VOLUME_BYTES: u64 = 256 << 20;
const ACTOR_BYTES: usize = 100_000;

fn run(command: &mut Command) {
    assert!(command.status().unwrap().success(), "{command:?} has failed");
}

struct Volume {
    root: PathBuf,
    _parent: Directory,
}

impl Volume {
    fn mount() -> Self {
        let parent = Directory::default();
        let image = parent.join("image");
        File::create(&image).unwrap().set_len(VOLUME_BYTES).unwrap();
        // Root could use reserved blocks, which do not count as free.
        run(Command::new("mkfs.ext4").args(["-q", "-b", "4096", "-m", "0"]).arg(&image));

        let root = parent.join("mounted");
        fs::create_dir(&root).unwrap();
        run(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(&root));
        Self { root, _parent: parent }
    }

    async fn start_group(&self, replicas: usize) -> DiskGroup {
        let mut config = calm();
        config.actor_memory_bytes = 32 << 20;
        DiskGroup::start(replicas, &self.root.join("data"), config).await
    }

    fn fill_with_foreign_file(&self) -> File {
        let mut file = File::create(self.root.join("foreign")).unwrap();
        // A sync returns the blocks that ext4 has set aside for the writes before it.
        for _ in 0..2 {
            while file.write_all(&[1; 4096]).is_ok() {}
            file.sync_all().unwrap();
        }
        file
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // After a failure, the replicas still have files open.
        let _ = Command::new("umount").arg("--lazy").arg(&self.root).status();
    }
}

async fn store(system: &ActorSystem, number: u64) -> Result<usize, ActorError> {
    system.probe(&number.to_string()).request(vec![Note(number), Grow(ACTOR_BYTES)]).await
}

/// Returns the number of the first actor that was not acknowledged, and its error.
async fn store_until_failure(
    system: &ActorSystem,
    first: u64,
    pause: Duration,
) -> (u64, ActorError) {
    for number in first..VOLUME_BYTES / ACTOR_BYTES as u64 {
        if let Err(error) = store(system, number).await {
            return (number, error);
        }
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }
    panic!("more was acknowledged than the volume holds");
}

async fn assert_stored(system: &ActorSystem, numbers: Range<u64>) {
    for number in numbers {
        let (probe, _) = system.probe(&number.to_string()).state().await.unwrap();
        assert_eq!((probe.notes, probe.text.len()), (vec![number], ACTOR_BYTES));
    }
}

/// Checks that the group takes new work by itself, and has these actors also after a crash.
async fn assert_recovers(group: DiskGroup, kept: Range<u64>) {
    let newcomer = group.system.probe("newcomer");
    WAIT.until("new work is accepted", async || newcomer.request(vec![Note(0)]).await.is_ok())
        .await;
    group.cluster.await_convergence().await.unwrap();
    assert_stored(&group.system, kept.clone()).await;

    for id in group.cluster.ids() {
        group.cluster.crash(*id).await.unwrap();
    }
    for id in group.cluster.ids() {
        group.cluster.running(*id).await.unwrap();
    }
    assert_stored(&group.system, kept).await;
    group.shutdown().await;
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn calls_fill_the_volume_up_to_its_reserve_and_deleting_actors_makes_room() {
    let volume = Volume::mount();
    let group = volume.start_group(1).await;

    let (count, error) = store_until_failure(&group.system, 0, SECOND / 50).await;
    assert!(count > 100 && is_refused_for_space(&error), "after {count} actors: {error}");
    assert_stored(&group.system, 0..count).await;

    let kept = count / 10;
    let before = group.system.stats().await.unwrap().disk.free_bytes;
    for number in kept..count {
        group.system.run(&number.to_string(), [Delete]).await;
    }
    group.system.until(|stats| stats.disk.free_bytes > before).await;
    assert_recovers(group, 0..kept).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn calls_fill_a_volume_without_a_reserve_and_the_group_serves_once_there_is_room() {
    let volume = Volume::mount();
    let foreign = volume.fill_with_foreign_file();
    foreign.set_len(VOLUME_BYTES / 2).unwrap();
    foreign.sync_all().unwrap();

    let mut config = calm();
    config.disk_reserve_bytes = Some(0);
    let group = DiskGroup::start(1, &volume.root.join("data"), config).await;
    let (count, error) = store_until_failure(&group.system, 0, SECOND / 50).await;
    assert!(count > 100 && is_stalled(&group), "after {count} actors: {error}");

    foreign.set_len(0).unwrap();
    foreign.sync_all().unwrap();
    assert_recovers(group, 0..count).await;
}

fn is_stalled(group: &DiskGroup) -> bool {
    group.cluster.statuses().iter().any(|status| status.storage_stalled.is_some())
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn a_foreign_file_fills_the_volume_and_the_group_serves_once_it_is_gone() {
    for replicas in [1, 3] {
        let volume = Volume::mount();
        let group = volume.start_group(replicas).await;
        for number in 0..50 {
            store(&group.system, number).await.unwrap();
        }

        // A checkpoint that ended after the volume had filled up would be followed by a measurement. The
        // paused clock advances only once its thread is done.
        sleep(SECOND / 100).await;

        // Without pauses, the calls arrive before the replicas measure the volume again.
        let foreign = volume.fill_with_foreign_file();
        let (count, _) = store_until_failure(&group.system, 50, Duration::ZERO).await;
        WAIT.until("a write fails", async || is_stalled(&group)).await;
        sleep(30 * SECOND).await;

        foreign.set_len(0).unwrap();
        foreign.sync_all().unwrap();
        assert_recovers(group, 0..count).await;
    }
}
