//! Temporary directories.

use std::{
    io::ErrorKind,
    ops::Deref,
    path::{Path, PathBuf},
};
use tempfile::TempDir;

/// A new directory. It is removed with this value unless the test fails, because it may have the logs.
pub struct Directory(TempDir);

impl Default for Directory {
    fn default() -> Self {
        Self(TempDir::with_prefix("vsr-test-").expect("the temporary directory is writable"))
    }
}

impl Directory {
    /// Writes a file, and returns its path.
    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.join(name);
        std::fs::write(&path, content).expect("the directory is writable");
        path
    }
}

impl Deref for Directory {
    type Target = Path;

    fn deref(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the files of this test are in {}", self.display());
            return self.0.disable_cleanup(true);
        }
        // The thread of a log that was dropped may still prepare a file in it.
        while std::fs::remove_dir_all(&**self)
            .is_err_and(|it| it.kind() == ErrorKind::DirectoryNotEmpty)
        {}
    }
}
