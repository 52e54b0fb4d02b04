//! The file that a backup is written to until it is complete and verified.
//!
//! `tempfile` would make the path absolute. A user such as `backup` could then no longer write into a working directory
//! whose parents it may not enter, as below the home of the user who has run `sudo`.

use super::BackupError;
use std::{
    fs,
    hash::{BuildHasher as _, RandomState},
    io,
    path::{Path, PathBuf},
};

/// A temporary file beside the backup. It is removed when this is dropped.
pub(super) struct Part(PathBuf);

impl Part {
    /// Creates the file under a random name, so that it replaces neither a foreign file nor that of a
    /// concurrent backup.
    pub(super) fn create(to: &Path) -> io::Result<(Self, fs::File)> {
        let mut path = to.as_os_str().to_owned();
        path.push(format!(".{:08x}.part", RandomState::new().hash_one(to) as u32));
        let mut options = fs::File::options();
        // A backup holds all data, so only its owner may read it.
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let file = options.write(true).create_new(true).open(&path)?;
        Ok((Self(path.into()), file))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    /// Gives the file its final name durably, unless another file has taken that name meanwhile.
    pub(super) fn publish(self, to: &Path) -> Result<(), BackupError> {
        let failed = |source| BackupError::File { path: to.into(), source };
        match fs::hard_link(&self.0, to) {
            Ok(()) => {}
            Err(_) if to.symlink_metadata().is_ok() => {
                return Err(BackupError::Exists { path: to.into() });
            }
            // Some file systems have no hard links.
            Err(_) => fs::rename(&self.0, to).map_err(failed)?,
        }
        drop(self);
        sync_parent(to).map_err(|error| {
            let _ = fs::remove_file(to);
            failed(error)
        })
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        // It is gone already after a rename, and any other failure leaves only a temporary file.
        let _ = fs::remove_file(&self.0);
    }
}

pub(crate) fn sync_parent(file: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    let parent = Path::new(".").join(file.parent().unwrap_or(file));
    match fs::File::open(parent).and_then(|directory| directory.sync_all()) {
        // Windows, write-only directories and some network file systems offer no fsync of a directory.
        Err(error) if [InvalidInput, PermissionDenied, Unsupported].contains(&error.kind()) => {
            Ok(())
        }
        synced => synced,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    fn names_in(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).expect("it is a directory").flatten();
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
    }

    #[test]
    fn a_part_lies_beside_its_backup_until_it_is_published() {
        let directory = tempfile::tempdir().expect("it is writable");
        let backup = directory.path().join("monday.bin");
        let (part, mut file) = Part::create(&backup).expect("it is writable");
        file.write_all(b"data").expect("there is space");

        let names = names_in(directory.path());
        assert!(names[0].starts_with("monday.bin.") && names[0].ends_with(".part"), "{names:?}");

        part.publish(&backup).expect("the name is free");
        assert_eq!(names_in(directory.path()), ["monday.bin"]);
        assert_eq!(fs::read(&backup).expect("it exists"), b"data");
    }

    #[test]
    fn a_file_that_has_taken_the_name_meanwhile_is_kept() {
        let directory = tempfile::tempdir().expect("it is writable");
        let backup = directory.path().join("monday");
        let (part, _file) = Part::create(&backup).expect("it is writable");
        fs::write(&backup, "foreign").expect("it is writable");

        assert!(matches!(part.publish(&backup), Err(BackupError::Exists { .. })));
        assert_eq!(names_in(directory.path()), ["monday"]);
        assert_eq!(fs::read(&backup).expect("it exists"), b"foreign");
    }

    #[test]
    fn a_relative_path_stays_relative() {
        let directory = tempfile::tempdir_in(".").expect("it is writable");
        let name = Path::new(directory.path().file_name().expect("it has one"));

        let (part, _file) = Part::create(&name.join("monday")).expect("it is writable");
        assert!(part.path().is_relative(), "{:?}", part.path());
    }

    #[test]
    fn a_missing_directory_is_reported_at_once() {
        let directory = tempfile::tempdir().expect("it is writable");
        for path in ["missing/monday", "missing/"] {
            let error = Part::create(&directory.path().join(path)).err().expect("it must fail");
            assert_eq!(error.kind(), io::ErrorKind::NotFound);
        }
    }
}
