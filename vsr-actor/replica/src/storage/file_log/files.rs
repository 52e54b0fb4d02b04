//! The file operations that the engine uses. Tests replace them with a directory in memory that tracks what
//! was fsynced.

use super::{
    format::SECTOR,
    names::{ACTOR_RECORDS, is_own_file},
};
use crate::{StorageError, util::random::entropy};
use std::{
    fmt, fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    thread,
};

/// A directory, without its subdirectories.
pub(crate) trait Files: fmt::Debug + Send + Sync {
    /// Returns the names of the files that belong to the log.
    fn list(&self) -> io::Result<Vec<String>>;
    /// Opens an existing file.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DataFile>>;
    /// Creates an empty file, replacing any file of that name.
    fn create(&self, name: &str) -> io::Result<Arc<dyn DataFile>>;
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Fsyncs the directory, which makes earlier creations, renames and removals durable.
    fn sync_names(&self) -> io::Result<()>;
    /// Reads a range of a file from the disk itself. After a failed fsync, the page cache may have other bytes.
    fn read_uncached(&self, _name: &str, _offset: u64, _bytes: usize) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Fails if the next start would not find the open files.
    fn check_place(&self) -> io::Result<()> {
        Ok(())
    }
    /// Returns the path of a file, for messages.
    fn path(&self, name: &str) -> String;
}

/// An open file. Dropping it frees the contents of a removed file, so it must not be opened a second time.
pub(crate) trait DataFile: fmt::Debug + Send + Sync {
    fn len(&self) -> io::Result<u64>;
    /// Fills `buffer`.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;
    /// Writes all of `bytes`.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Fsyncs the contents.
    fn sync(&self) -> io::Result<()>;
}

/// `ENFILE` and `EMFILE` on every Unix, and `ERROR_TOO_MANY_OPEN_FILES` on Windows.
const TOO_MANY_FILES: &[i32] = if cfg!(windows) { &[4] } else { &[23, 24] };

fn lacks_descriptors(error: &io::Error) -> bool {
    error.raw_os_error().is_some_and(|code| TOO_MANY_FILES.contains(&code))
}

/// Returns the error for a failed operation on a file. `what` completes "cannot …".
pub(super) fn failed(files: &dyn Files, what: &str, name: &str, error: io::Error) -> StorageError {
    failed_at(&files.path(name), what, error)
}

/// Like [`failed`], for any path.
pub(crate) fn failed_at(path: &dyn fmt::Display, what: &str, error: io::Error) -> StorageError {
    use io::ErrorKind::{
        IsADirectory, NotADirectory, PermissionDenied, QuotaExceeded, ReadOnlyFilesystem,
        StorageFull,
    };
    const EIO: i32 = 5;
    let advice = match error.kind() {
        IsADirectory | NotADirectory => " (check the path)",
        PermissionDenied => " (check the owner and permissions)",
        ReadOnlyFilesystem => " (check how the volume is mounted)",
        QuotaExceeded | StorageFull => " (free some disk space)",
        _ if cfg!(unix) && error.raw_os_error() == Some(EIO) => " (check the disk)",
        _ if lacks_descriptors(&error) => {
            " (raise `ulimit -n`: each replica needs about 5 open files, and up to 200 for actors on disk)"
        }
        _ => "",
    };
    // Wrong permissions and file types persist until an operator fixes them.
    let lasts =
        [IsADirectory, NotADirectory, PermissionDenied, ReadOnlyFilesystem].contains(&error.kind());
    let failed = StorageError::caused_by(format!("cannot {what} {path}{advice}"), error);
    if lasts { failed.for_a_person() } else { failed }
}

/// Returns whether the error is a temporary shortage of space, descriptors or memory. Any other error may
/// mean that data is lost.
pub(super) fn is_lack(error: &io::Error) -> bool {
    use io::ErrorKind::{
        Interrupted, OutOfMemory, QuotaExceeded, ResourceBusy, StorageFull, WouldBlock,
    };
    let kinds = [Interrupted, OutOfMemory, QuotaExceeded, ResourceBusy, StorageFull, WouldBlock];
    kinds.contains(&error.kind()) || lacks_descriptors(error)
}

/// Writes whole sectors that the disk may already have. If there is no space even for that, as in a sparse file
/// or on a copy-on-write file system, writes only the sectors that the disk lacks. The caller must fsync.
pub(super) fn rewrite(
    files: &dyn Files,
    name: &str,
    file: &dyn DataFile,
    offset: u64,
    bytes: &[u8],
) -> io::Result<()> {
    let lack = match file.write_at(offset, bytes) {
        Err(error) if is_lack(&error) => error,
        written => return written,
    };
    file.sync()?;
    let on_disk = files.read_uncached(name, offset, bytes.len()).map_err(|_| lack)?;
    let sectors = (offset..).step_by(SECTOR).zip(bytes.chunks(SECTOR).zip(on_disk.chunks(SECTOR)));
    let mut differing = sectors.filter(|(_, (wanted, found))| wanted != found);
    differing.try_for_each(|(at, (wanted, _))| file.write_at(at, wanted))
}

/// A directory of the file system.
#[derive(Debug)]
pub(crate) struct Directory(pub(crate) PathBuf);

impl Directory {
    /// Creates the directory, for its owner only, and its missing parents, and fsyncs each new name.
    pub(crate) fn create_durably(&self) -> io::Result<()> {
        let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
        let missing: Vec<_> = self.0.ancestors().take_while(is_missing).collect();
        fs::create_dir_all(self.0.parent().unwrap_or(&self.0))?;
        let mut builder = fs::DirBuilder::new();
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
        builder.recursive(true).create(&self.0)?;
        for parent in missing.into_iter().filter_map(Path::parent) {
            match Self(Path::new(".").join(parent)).sync_names() {
                // A parent may be writable without being readable. Then it cannot be opened for an fsync.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
                synced => synced?,
            }
        }
        Ok(())
    }

    /// Takes access to the log's files from users outside their owner and group. Earlier releases created
    /// them with the umask.
    #[cfg(unix)]
    pub(super) fn hide_from_others(&self) {
        use std::os::unix::fs::PermissionsExt as _;
        for path in self.list().into_iter().flatten().map(|name| self.0.join(name)) {
            let mode = fs::metadata(&path).map_or(0, |it| it.permissions().mode());
            if mode & 0o007 != 0 {
                // Some file systems have no modes, which must not keep the replica from starting.
                let _ = fs::set_permissions(path, fs::Permissions::from_mode(mode & !0o007));
            }
        }
    }

    /// Removes the files of the log, durably.
    pub(super) fn remove_all(&self) -> io::Result<()> {
        for name in self.list()? {
            ignore_not_found(self.remove(&name))?;
        }
        self.sync_names()
    }
}

impl Files for Directory {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.0)? {
            // All files of the log have Unicode names.
            names.extend(entry?.file_name().into_string().ok().filter(|name| is_own_file(name)));
        }
        Ok(names)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DataFile>> {
        data_file(fs::OpenOptions::new().read(true).write(true).open(self.0.join(name))?)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DataFile>> {
        data_file(owner_only().create(true).truncate(true).open(self.0.join(name))?)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.0.join(from), self.0.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let remove = if name == ACTOR_RECORDS { fs::remove_dir_all } else { fs::remove_file };
        remove(self.0.join(name))
    }

    fn sync_names(&self) -> io::Result<()> {
        // Other systems cannot open a directory for an fsync.
        if cfg!(unix) { fs::File::open(&self.0)?.sync_all() } else { Ok(()) }
    }

    #[cfg(target_os = "linux")]
    fn read_uncached(&self, name: &str, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
        // Direct I/O needs an aligned offset, length and buffer.
        const BLOCK: usize = 64 << 10;
        let file = fs::File::options()
            .read(true)
            .custom_flags(nix::libc::O_DIRECT)
            .open(self.0.join(name))?;
        let skipped = (offset % BLOCK as u64) as usize;
        let length = (skipped + bytes).next_multiple_of(BLOCK);
        let mut buffer = vec![0; length + BLOCK];
        let start = buffer.as_ptr().addr().wrapping_neg() % BLOCK;
        let aligned = &mut buffer[start..][..length];
        let read = file.read_at(aligned, offset - skipped as u64)?;
        aligned[..read]
            .get(skipped..skipped + bytes)
            .map(Vec::from)
            .ok_or(io::ErrorKind::UnexpectedEof.into())
    }

    fn path(&self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }
}

/// A directory that is only read, so it may be on a read-only file system.
#[derive(Debug)]
pub(super) struct ReadOnly {
    directory: PathBuf,
    /// Holds files that have not been moved into the directory yet.
    arriving: Option<PathBuf>,
}

impl ReadOnly {
    pub(super) fn new(directory: PathBuf, arriving: Option<PathBuf>) -> Self {
        Self { directory, arriving }
    }

    fn find(&self, name: &str) -> PathBuf {
        let arriving = self.arriving.as_ref().map(|it| it.join(name)).filter(|it| it.is_file());
        arriving.unwrap_or_else(|| self.directory.join(name))
    }
}

impl Files for ReadOnly {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Directory(self.directory.clone()).list()?;
        if let Some(arriving) = &self.arriving {
            names.extend(Directory(arriving.clone()).list()?);
        }
        Ok(names)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DataFile>> {
        data_file(fs::File::open(self.find(name))?)
    }

    fn create(&self, _: &str) -> io::Result<Arc<dyn DataFile>> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_names(&self) -> io::Result<()> {
        Ok(())
    }

    fn path(&self, name: &str) -> String {
        self.find(name).display().to_string()
    }
}

pub(super) fn data_file(file: fs::File) -> io::Result<Arc<dyn DataFile>> {
    Ok(Arc::new(OpenFile::new(file)?))
}

/// Returns options to read and write a file that, if it is created, only its owner can open.
pub(crate) fn owner_only() -> fs::OpenOptions {
    let mut options = fs::OpenOptions::new();
    options.read(true).write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Creates a file in `directory` that other users cannot open, and that disappears when it is closed.
pub(super) fn unnamed_file(directory: &Path) -> io::Result<fs::File> {
    let path = directory.join(format!("stage-{:016x}", entropy()));
    let file = owner_only().create_new(true).open(&path)?;
    fs::remove_file(path)?;
    Ok(file)
}

/// The bytes of a removed file that are freed at a time. Freeing 1 GiB at once took half a second, and
/// blocked fsyncs.
const FREED_AT_ONCE: u64 = 1 << 20;

#[derive(Debug)]
struct OpenFile {
    file: fs::File,
    /// Whether the file had a link when it was opened. Some file systems always report no links, which must
    /// not be mistaken for a removal.
    had_name: bool,
}

impl OpenFile {
    fn new(file: fs::File) -> io::Result<Self> {
        let had_name = !has_no_name(&file.metadata()?);
        Ok(Self { file, had_name })
    }

    /// Returns whether this is a large removed file, which is freed gradually.
    fn is_to_be_freed(&self) -> bool {
        let is_removed = |file: fs::Metadata| file.len() > FREED_AT_ONCE && has_no_name(&file);
        self.had_name && self.file.metadata().is_ok_and(is_removed)
    }
}

impl DataFile for OpenFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    #[cfg(unix)]
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        std::os::unix::fs::FileExt::read_exact_at(&self.file, buffer, offset)
    }

    #[cfg(unix)]
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        std::os::unix::fs::FileExt::write_all_at(&self.file, bytes, offset)
    }

    #[cfg(windows)]
    fn read_at(&self, mut offset: u64, mut buffer: &mut [u8]) -> io::Result<()> {
        while !buffer.is_empty() {
            let read = std::os::windows::fs::FileExt::seek_read(&self.file, buffer, offset)?;
            if read == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            buffer = &mut buffer[read..];
            offset += read as u64;
        }
        Ok(())
    }

    #[cfg(windows)]
    fn write_at(&self, mut offset: u64, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let written = std::os::windows::fs::FileExt::seek_write(&self.file, bytes, offset)?;
            bytes = &bytes[written..];
            offset += written as u64;
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

/// Frees a large removed file gradually on a background thread, because freeing it at once blocks fsyncs.
impl Drop for OpenFile {
    fn drop(&mut self) {
        if self.is_to_be_freed()
            && let Ok(file) = self.file.try_clone()
        {
            // Without a thread, the file is freed at once.
            let _ = thread::Builder::new().name("vsr-free".into()).spawn(move || free(&file));
        }
    }
}

/// Removes a file without delaying the fsyncs of other files. A file system blocks them while it frees a
/// large file at once, so on Unix a background thread frees the file 1 MiB at a time.
///
/// # Errors
/// Returns an error if the file does not exist, or cannot be opened for writing or removed.
pub fn remove_large_file(path: impl AsRef<Path>) -> io::Result<()> {
    // Dropping this frees the space.
    let _last = OpenFile::new(fs::File::options().write(true).open(&path)?)?;
    fs::remove_file(path)
}

#[cfg(unix)]
fn has_no_name(file: &fs::Metadata) -> bool {
    std::os::unix::fs::MetadataExt::nlink(file) == 0
}

/// On other systems a file keeps its name while it is open.
#[cfg(not(unix))]
fn has_no_name(_: &fs::Metadata) -> bool {
    false
}

fn free(file: &fs::File) {
    let mut length = file.metadata().map_or(0, |file| file.len());
    while length > 0 {
        length = length.saturating_sub(FREED_AT_ONCE);
        if file.set_len(length).is_err() {
            return;
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::os::fd::AsRawFd as _;

    #[test]
    fn a_temporary_lack_of_resources_is_distinguished_from_a_permanent_io_error() {
        // EINTR, EAGAIN, ENOMEM, EBUSY, ENFILE, EMFILE, ENOSPC, EDQUOT.
        for code in [4, 11, 12, 16, 23, 24, 28, 122] {
            assert!(is_lack(&io::Error::from_raw_os_error(code)), "{code}");
        }
        // ENOENT, EIO, EBADF, EACCES, EFBIG, EROFS.
        for code in [2, 5, 9, 13, 27, 30] {
            assert!(!is_lack(&io::Error::from_raw_os_error(code)), "{code}");
        }
    }

    #[test]
    fn the_error_for_too_many_open_files_names_the_limit() {
        let error = failed_at(&"data/lock", "open", io::Error::from_raw_os_error(24));
        assert!(
            error.to_string().starts_with("cannot open data/lock (raise `ulimit -n`"),
            "{error}"
        );
    }

    #[test]
    fn any_range_can_be_read_past_the_cache() {
        let (files, name) =
            (Directory(std::env::temp_dir()), format!("vsr-direct-{}", std::process::id()));
        let bytes: Vec<_> = (0..200 * SECTOR).map(|at| (at % 251) as u8).collect();
        fs::write(files.path(&name), &bytes).expect("there is room");
        for range in [0..SECTOR, 3 * SECTOR..130 * SECTOR, 199 * SECTOR..bytes.len()] {
            match files.read_uncached(&name, range.start as u64, range.len()) {
                // Some file systems have no direct I/O.
                Err(error) => assert_eq!(error.kind(), io::ErrorKind::InvalidInput),
                Ok(read) => assert!(read == bytes[range]),
            }
        }
        files.remove(&name).expect("it is there");
    }

    #[test]
    fn a_file_system_that_counts_no_names_loses_nothing() {
        let path = std::env::temp_dir().join(format!("vsr-nameless-{}", std::process::id()));
        let options = || fs::OpenOptions::new().read(true).write(true).clone();
        let file = options().create_new(true).open(&path).expect("there is room");
        file.set_len(2 * FREED_AT_ONCE).expect("there is room");
        let number = file.as_raw_fd();
        let removed = OpenFile::new(file).expect("it has metadata");
        assert!(!removed.is_to_be_freed());
        fs::remove_file(&path).expect("it is there");
        assert!(removed.is_to_be_freed());
        // Opened through its descriptor, the file never had a link, like every file of such a file system.
        let nameless = options().open(format!("/proc/self/fd/{number}")).expect("it is open");
        assert!(!OpenFile::new(nameless).expect("it has metadata").is_to_be_freed());
    }
}

/// Returns `Ok(false)` if the file is already gone: an earlier attempt removed it, or its last user dropped
/// it after the directory was listed.
pub(super) fn ignore_not_found(result: io::Result<()>) -> io::Result<bool> {
    match result {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}
