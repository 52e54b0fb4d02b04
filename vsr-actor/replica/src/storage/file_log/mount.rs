//! Identifies the present mount of a file system, for the [marker](super::marker).
//!
//! The page cache belongs to the file system's superblock. A bind mount or a new container shares it, and
//! mounting the volume anew replaces it. Linux reuses mount ids and device numbers, so they cannot tell the two
//! apart. But most superblocks have a directory in sysfs, whose inode numbers are unique within a boot.

use super::files::is_lack;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// Returns the identity of the mount that holds `directory`, or `None` if the system does not reveal it.
///
/// # Errors
/// Returns an error for a temporary shortage, which must not cost the log.
pub(super) fn identify(directory: &Path) -> io::Result<Option<String>> {
    match find_line(directory).and_then(|line| identity_of(&line, Path::new("/sys"))) {
        Err(error) if is_lack(&error) => Err(error),
        found => Ok(found.ok()),
    }
}

/// Returns the directory's line in `mountinfo`.
#[cfg(unix)]
fn find_line(directory: &Path) -> io::Result<String> {
    let directory = fs::File::open(directory)?;
    let descriptor = std::os::fd::AsRawFd::as_raw_fd(&directory);
    let info = fs::read_to_string(format!("/proc/self/fdinfo/{descriptor}"))?;
    let id = info.lines().find_map(|line| line.strip_prefix("mnt_id:")).ok_or_else(unknown)?.trim();
    let mounts = fs::read("/proc/self/mountinfo")?;
    let mounts = String::from_utf8_lossy(&mounts);
    mounts
        .lines()
        .find(|line| line.split(' ').next() == Some(id))
        .map(Into::into)
        .ok_or_else(unknown)
}

#[cfg(not(unix))]
fn find_line(_: &Path) -> io::Result<String> {
    Err(unknown())
}

fn identity_of(line: &str, sysfs: &Path) -> io::Result<String> {
    let (mount, file_system) = line.split_once(" - ").ok_or_else(unknown)?;
    let device = mount.split(' ').nth(2).ok_or_else(unknown)?;
    let (kind, rest) = file_system.split_once(' ').ok_or_else(unknown)?;
    let superblock = match kind {
        // An unmount removes all files from the first two. ZFS keeps its writes until a failed pool is back.
        // An overlay hides the file system below it, which does not usually come and go as a volume does.
        "tmpfs" | "ramfs" | "zfs" | "overlay" => return Ok(kind.into()),
        "btrfs" => find_btrfs(rest.split(' ').next().unwrap_or_default(), sysfs)?,
        // NFS, SMB and FUSE have no block device, so each superblock has its own writeback state.
        _ if device.starts_with("0:") => sysfs.join("class/bdi").join(device),
        _ => {
            let disk = fs::read_link(sysfs.join("dev/block").join(device))?;
            let driver = if ["ext2", "ext3"].contains(&kind) { "ext4" } else { kind };
            sysfs.join("fs").join(driver).join(disk.file_name().ok_or_else(unknown)?)
        }
    };
    Ok(format!("{kind} {}", inode(&superblock)?))
}

/// Returns the directory of the btrfs that uses the device `source`, which a container's `/dev` may lack.
fn find_btrfs(source: &str, sysfs: &Path) -> io::Result<PathBuf> {
    let name = source.rsplit('/').next().unwrap_or_default();
    for file_system in fs::read_dir(sysfs.join("fs/btrfs"))? {
        let file_system = file_system?.path();
        for device in if_exists(fs::read_dir(file_system.join("devices")))?.into_iter().flatten() {
            let device = device?;
            let mapped = if_exists(fs::read_to_string(device.path().join("dm/name")))?;
            if device.file_name() == name || mapped.is_some_and(|it| it.trim() == name) {
                return Ok(file_system);
            }
        }
    }
    Err(unknown())
}

fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

#[cfg(unix)]
fn inode(path: &Path) -> io::Result<u64> {
    fs::metadata(path).map(|it| std::os::unix::fs::MetadataExt::ino(&it))
}

#[cfg(not(unix))]
fn inode(_: &Path) -> io::Result<u64> {
    Err(unknown())
}

fn unknown() -> io::Error {
    io::ErrorKind::Unsupported.into()
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn the_identity_changes_with_the_superblock_only() {
        let sysfs = vsr_test_support::Directory::default();
        let create = |path: &str| fs::create_dir_all(sysfs.join(path)).expect("there is room");
        ["dev/block", "fs/btrfs/features"].into_iter().for_each(create);
        std::os::unix::fs::symlink("../../devices/sdb1", sysfs.join("dev/block/8:17"))
            .expect("it is new");
        let volumes = [
            ("8:17", "ext4 /dev/sdb1", "fs/ext4/sdb1", ""),
            ("8:17", "xfs /dev/disk/by-id/data", "fs/xfs/sdb1", ""),
            ("0:41", "btrfs /dev/sdc", "fs/btrfs/1234", "devices/sdc"),
            ("0:52", "nfs4 server:/data", "class/bdi/0:52", ""),
        ];
        for (index, (device, source, superblock, inside)) in volumes.into_iter().enumerate() {
            let identity =
                |id| identity_of(&format!("{id} 1 {device} / /data rw - {source} rw"), &sysfs).ok();
            assert_eq!(identity(30), None, "{source} is not in sysfs");
            create(&format!("{superblock}/{inside}"));
            let first = identity(30).expect("it is in sysfs");
            assert_eq!(identity(31).as_ref(), Some(&first), "{source} in another container");
            fs::rename(sysfs.join(superblock), sysfs.join(index.to_string())).expect("it exists");
            create(&format!("{superblock}/{inside}"));
            assert_ne!(identity(30).expect("it is in sysfs"), first, "{source} after a remount");
        }
    }
}
