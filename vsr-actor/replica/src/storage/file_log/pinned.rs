//! Keeps a replica to the directory that it opened. After a late mount, its open files would stay in the hidden
//! directory while new ones go to the volume, and neither place would have all its data.

use super::files::{DataFile, Directory, Files};
use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// A directory whose path must keep leading to the same inode.
#[derive(Debug)]
pub(crate) struct Pinned {
    directory: Directory,
    inode: (u64, u64),
}

/// Returns the device and the inode number. Only Unix can mount a volume over open files.
fn inode(path: &Path) -> io::Result<(u64, u64)> {
    let _metadata = fs::metadata(path)?;
    #[cfg(unix)]
    return Ok((
        std::os::unix::fs::MetadataExt::dev(&_metadata),
        std::os::unix::fs::MetadataExt::ino(&_metadata),
    ));
    #[cfg(not(unix))]
    Ok((0, 0))
}

impl Pinned {
    pub(super) fn new(directory: PathBuf) -> io::Result<Self> {
        Ok(Self { inode: inode(&directory)?, directory: Directory(directory) })
    }

    /// Pins the directory that holds `file`.
    pub(crate) fn around(file: &Path) -> io::Result<Self> {
        Self::new(
            file.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new(".")).into(),
        )
    }

    /// Fails if the path now leads elsewhere.
    pub(crate) fn check(&self) -> io::Result<()> {
        match inode(&self.directory.0) {
            Ok(found) if found == self.inode => Ok(()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Err(io::Error::new(
                io::ErrorKind::NotADirectory,
                "this is no longer the directory that the replica opened: it was moved or removed, or a volume was \
                 mounted or unmounted. The data is in the earlier directory. Move it here before you start the \
                 replica again, and let the service wait for its volume",
            )),
        }
    }

    fn checked(&self) -> io::Result<&Directory> {
        self.check().map(|()| &self.directory)
    }
}

impl Files for Pinned {
    fn list(&self) -> io::Result<Vec<String>> {
        self.checked()?.list()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DataFile>> {
        self.checked()?.open(name)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DataFile>> {
        self.checked()?.create(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.checked()?.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.checked()?.remove(name)
    }

    fn sync_names(&self) -> io::Result<()> {
        self.checked()?.sync_names()
    }

    fn read_uncached(&self, name: &str, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        self.checked()?.read_uncached(name, offset, bytes)
    }

    fn check_place(&self) -> io::Result<()> {
        self.check()
    }

    fn path(&self, name: &str) -> String {
        self.directory.path(name)
    }
}
