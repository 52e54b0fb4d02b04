//! Volumes whose size changes, and the reads of a deletion. Mounting a tmpfs needs root.

use super::{
    disk::files_in,
    disk_group::{DiskGroup, WAIT, calm},
    *,
};
use std::{fs, ops::Range, os::unix::fs::MetadataExt, path::PathBuf, process::Command};
use vsr_actor::ReplicaId;
use vsr_test_support::Directory;

const MB: u64 = 1_000_000;

struct Volume(PathBuf);

impl Volume {
    fn at(path: PathBuf) -> Self {
        fs::create_dir(&path).unwrap();
        let volume = Self(path);
        volume.mount("size=1g");
        volume
    }

    fn mount(&self, options: &str) {
        let status = Command::new("mount")
            .args(["-t", "tmpfs", "-o", options, "tmpfs"])
            .arg(&self.0)
            .status();
        assert!(status.unwrap().success(), "cannot mount with {options}");
    }

    fn used_by(&self, directory: &str) -> u64 {
        files_in(&self.0.join(directory))
            .iter()
            .flat_map(fs::metadata)
            .map(|file| file.blocks() * 512)
            .sum()
    }

    fn shrink_to_free(&self, bytes: u64) {
        self.mount(&format!("remount,size={}", self.used_by("") + bytes));
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

/// Starts a group whose records have `count` actors of 100 kB, and whose log keeps nothing for an absent replica.
async fn filled(replicas: usize, directory: &Directory, count: u32) -> DiskGroup {
    let mut config = calm();
    config.actor_memory_bytes = 32 << 20;
    config.disk_reserve_bytes = Some(200 * MB);
    config.limits.absent_keep_bytes = 0;
    config.limits.log_keep_ops = 1;

    let group = DiskGroup::start(replicas, directory, config).await;
    for number in 0..count {
        group.system.run(&number.to_string(), [Grow(100_000)]).await;
    }
    group.erase_everywhere().await;
    group
}

async fn delete(system: &ActorSystem, numbers: Range<u32>, pause: Duration) {
    for number in numbers {
        assert_eq!(system.delete_actor("probe", &number.to_string()).await, Ok(true));
        sleep(pause).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn deletions_are_stored_although_no_merge_fits() {
    let directory = Directory::default();
    let volume = Volume::at(directory.join("replica-0"));
    let group = filled(1, &directory, 500).await;
    volume.shrink_to_free(25 * MB);

    let replica = group.cluster.handle(ReplicaId(0)).unwrap();
    for number in 0..15 {
        delete(&group.system, number..number + 1, SECOND).await;
        // This takes a checkpoint.
        replica.backup_reader().await.unwrap();
    }
    assert!(group.cluster.statuses()[0].is_ready());
    delete(&group.system, 15..490, Duration::ZERO).await;
    WAIT.until("their space is free", async || volume.used_by("actor-records") < 10 * MB).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "needs root"]
async fn a_replica_gives_up_its_old_records_to_catch_up() {
    let directory = Directory::default();
    let volume = Volume::at(directory.join("replica-2"));
    let group = filled(3, &directory, 500).await;

    let away = ReplicaId(2);
    group.cluster.crash(away).await.unwrap();
    delete(&group.system, 0..10, 5 * SECOND).await;
    let erasure = group.system.erase().await.unwrap();
    for id in [0, 1] {
        group.until_erased(ReplicaId(id), erasure).await;
    }

    volume.shrink_to_free(80 * MB);
    group.cluster.restart(away).await.unwrap();
    WAIT.until("it is ready", async || group.cluster.handle(away).unwrap().status().is_ready())
        .await;
    group.cluster.await_convergence().await.unwrap();
}

fn bytes_read_by_process() -> u64 {
    let counts = fs::read_to_string("/proc/self/io").unwrap();
    counts.split_whitespace().nth(1).unwrap().parse().unwrap()
}

#[tokio::test(start_paused = true)]
#[ignore = "must run alone"]
async fn deleting_ten_times_the_actors_reads_at_most_twelve_times_as_much() {
    let mut reads = Vec::new();
    for count in [300, 3000] {
        let directory = Directory::default();
        let group = filled(1, &directory, count).await;

        let before = bytes_read_by_process();
        while group.system.delete_actors("probe").await.unwrap() > 0 {}
        reads.push(bytes_read_by_process() - before);

        assert_eq!(group.system.stats().await.unwrap().actors["probe"], 0);
        group.shutdown().await;
    }
    println!("the deletions have read {reads:?} bytes");
    assert!(reads[1] <= 12 * reads[0]);
}
