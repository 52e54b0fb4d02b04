//! The file that a backup is written to until it is complete and verified.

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

fn sync_parent(file: &Path) -> io::Result<()> {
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
