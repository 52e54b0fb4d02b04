//! Power cuts and a full disk, on ext4 in a file. Mounting that needs root.

use crate::{
    crashes::{HISTORY, Writer},
    history::{CACHE, History, bytes_in, compact_fully},
};
use fastrand::Rng;
use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    process::Command,
};
use vsr_disk::{Engine, EngineError, Expired, LsmEngine};

fn run(command: &mut Command) {
    assert!(command.status().unwrap().success(), "{command:?} has failed");
}

fn new_image(directory: &Path) -> PathBuf {
    let image = directory.join("image");
    File::create(&image).unwrap().set_len(16 << 20).unwrap();
    run(Command::new("mkfs.ext4")
        .args(["-q", "-b", "4096", "-E", "lazy_itable_init=0"])
        .arg(&image));
    image
}

struct Mounted(PathBuf);

impl Mounted {
    fn new(image: &Path) -> Self {
        let at = image.with_extension("mounted");
        fs::create_dir_all(&at).unwrap();
        // Nothing is written to the image without an fsync, not even before a rename.
        run(Command::new("mount")
            .args(["-o", "loop,commit=300,noauto_da_alloc"])
            .arg(image)
            .arg(&at));
        Self(at)
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg(&self.0).status();
    }
}

#[test]
#[ignore = "needs root"]
fn a_power_cut_leaves_a_whole_commit_and_no_confirmed_one_is_lost() {
    let (parent, mut random) = (tempfile::tempdir().unwrap(), Rng::with_seed(1));
    let (image, copy) = (new_image(parent.path()), parent.path().join("copy"));
    let mut disk = Mounted::new(&image);
    LsmEngine::create(disk.0.join("records"), CACHE).unwrap();
    for _ in 0..50 {
        let confirmed = Writer::start(&disk.0.join("records")).kill(&mut random);
        fs::write(disk.0.join("unsynced"), "lost").unwrap();
        // The image has only what the file system has written to its device.
        fs::write(&copy, fs::read(&image).unwrap()).unwrap();
        drop(disk);
        fs::rename(&copy, &image).unwrap();
        disk = Mounted::new(&image);
        assert!(
            fs::read(disk.0.join("unsynced")).unwrap_or_default().is_empty(),
            "the cut has lost nothing"
        );
        let found = HISTORY.check(&LsmEngine::open(disk.0.join("records"), CACHE).unwrap());
        assert!((confirmed..=confirmed + 1).contains(&found), "{found} after {confirmed}");
    }
}

#[test]
#[ignore = "needs root"]
fn a_full_disk_refuses_writes_serves_reads_and_resumes() {
    let (parent, history) =
        (tempfile::tempdir().unwrap(), History { keys: 100, changes: 20, value_bytes_max: 4000 });
    let disk = Mounted::new(&new_image(parent.path()));
    let directory = disk.0.join("records");
    let engine = LsmEngine::create(&directory, 0).unwrap();
    let (mut number, mut refused) = (0, [0, 0]);
    // With each amount of free space, another write is the one that fails.
    for free_blocks in 0..60 {
        let mut filler = File::create(disk.0.join("filler")).unwrap();
        while filler.write_all(&[1; 1 << 16]).is_ok() {}
        filler.set_len(filler.metadata().unwrap().len() - 4096 * free_blocks).unwrap();
        filler.sync_all().unwrap();
        for is_commit in [true, false] {
            let before = bytes_in(&directory);
            let written = match is_commit {
                true => history.commit(&engine, number + 1).map(|()| number += 1),
                false => engine.compact(&Expired::default()).map(drop),
            };
            if let Err(error) = written {
                assert!(matches!(error, EngineError::Full { .. }), "{error:?}");
                assert!(bytes_in(&directory) <= before, "the failed write still takes space");
                refused[usize::from(is_commit)] += 1;
            }
            assert_eq!(history.check(&engine), number);
        }
        filler.set_len(0).unwrap();
        filler.sync_all().unwrap();
        compact_fully(&engine, &Expired::default());
        for _ in 0..4 {
            number += 1;
            history.commit(&engine, number).unwrap();
        }
    }
    assert!(
        refused.iter().all(|count| (1..60).contains(count)),
        "compactions and commits refused: {refused:?}"
    );
    drop(engine);
    assert_eq!(history.check(&LsmEngine::open(&directory, 0).unwrap()), number);
}
