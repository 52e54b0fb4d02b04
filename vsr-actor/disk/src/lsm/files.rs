//! Opens the files of `lsm-tree`, with the checks that it leaves out.

use crate::EngineError;
use lsm_tree::{
    AbstractTree, AnyTree, Cache, Config, DescriptorTable, SequenceNumberCounter,
    compaction::filter::Factory, config::PinningPolicy,
};
use std::{
    array,
    fs::{self, File},
    io::{self, ErrorKind, Read, Seek, SeekFrom},
    path::{Path, PathBuf},
    sync::Arc,
};

/// A table has fewer than ten sections.
const SECTIONS_MAX: u32 = 255;

/// The size of the trailer at the end of a table.
const TRAILER_BYTES: usize = 38;

/// Where the trailer stores the offset of the table of contents.
const CONTENTS_OFFSET_AT: usize = 22;

/// The tables that a tree keeps open. It opens the others for each read.
const OPEN_TABLES_MAX: usize = 64;

pub(super) struct Files {
    pub(super) directory: PathBuf,
    pub(super) cache: Arc<Cache>,
    pub(super) expiry: Arc<dyn Factory>,
}

impl Files {
    pub(super) fn create(&self) -> Result<AnyTree, EngineError> {
        fs::create_dir(&self.directory).map_err(|source| match source.kind() {
            ErrorKind::NotFound => EngineError::Io { directory: self.directory.clone(), source },
            _ => self.error(source),
        })?;

        let tree = self.tree()?;
        sync_directory(&self.directory.join("..")).map_err(|error| self.error(error))?;
        Ok(tree)
    }

    /// Also deletes the files that an unfinished write has left behind.
    pub(super) fn open(&self) -> Result<AnyTree, EngineError> {
        self.prepare()?;
        self.tree()
    }

    /// Does what must precede [`tree`](Self::tree). An earlier tree can still be read meanwhile.
    pub(super) fn prepare(&self) -> Result<(), EngineError> {
        self.check_manifest()?;
        self.check_tables()?;

        // A killed process may not have synced its last rename. Opening deletes the files of the manifest before
        // that, so a power cut must not undo the rename.
        sync_directory(&self.directory).map_err(|error| self.error(error))
    }

    /// Without its file `current`, `lsm-tree` would start empty. That file has the number and the checksum of the
    /// manifest, which `lsm-tree` does not compare.
    fn check_manifest(&self) -> Result<(), EngineError> {
        let read = |name: &str| {
            fs::read(self.directory.join(name)).map_err(|error| match error.kind() {
                ErrorKind::NotFound => self.damaged(format!("the file {name:?} is missing")),
                _ => self.error(error),
            })
        };

        let current = read("current")?;
        let Some((number, checksum)) = current.split_first_chunk() else {
            return Err(self.damaged("the file \"current\" is too short".into()));
        };

        let name = format!("v{}", u64::from_le_bytes(*number));
        let actual = xxhash_rust::xxh3::xxh3_128(&read(&name)?);
        if !checksum.starts_with(&actual.to_le_bytes()) {
            return Err(self.damaged(format!("the file {name:?} has a wrong checksum")));
        }
        Ok(())
    }

    /// `lsm-tree` allocates memory for the sections of a table before it compares their checksum, so a flipped bit
    /// in their number would abort the process.
    fn check_tables(&self) -> Result<(), EngineError> {
        for entry in
            fs::read_dir(self.directory.join("tables")).map_err(|error| self.error(error))?
        {
            let path = entry.map_err(|error| self.error(error))?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();

            // `lsm-tree` skips the files of macOS, and would report any other as damage.
            if name == ".DS_Store" || name.starts_with("._") {
                continue;
            }
            if name.parse::<u64>().is_err() || path.is_dir() {
                return Err(self.error(io::Error::other(format!(
                    "{path:?} does not belong here: move it away"
                ))));
            }

            let count = match section_count(&path) {
                // A scan that has just ended has removed a replaced table.
                Err(error) if error.kind() == ErrorKind::NotFound => None,
                count => count.map_err(|error| self.error(error))?,
            };
            if count.is_some_and(|count| count > SECTIONS_MAX) {
                return Err(self.damaged(format!("the end of {path:?} cannot be decoded")));
            }
        }
        Ok(())
    }

    pub(super) fn tree(&self) -> Result<AnyTree, EngineError> {
        let next = SequenceNumberCounter::default();
        let visible = SequenceNumberCounter::default();

        // Filters and indexes are read in parts through the cache, so that memory does not grow with the records.
        let tree = Config::new(&self.directory, next.clone(), visible.clone())
            .use_cache(self.cache.clone())
            .use_descriptor_table(Some(Arc::new(DescriptorTable::new(OPEN_TABLES_MAX))))
            .index_block_partitioning_policy(PinningPolicy::all(true))
            .filter_block_partitioning_policy(PinningPolicy::all(true))
            .index_block_pinning_policy(PinningPolicy::all(false))
            .filter_block_pinning_policy(PinningPolicy::all(false))
            .with_compaction_filter_factory(Some(self.expiry.clone()))
            .open()
            .map_err(|error| self.error(error))?;

        // New writes need higher sequence numbers than the stored ones, or older values would hide them.
        let number = tree.get_highest_persisted_seqno().map_or(1, |highest| highest + 1);
        next.set(number);
        visible.set(number);
        Ok(tree)
    }

    /// Compares each table with the checksum that the manifest has of the whole file, which `lsm-tree` never does.
    pub(super) fn verify_tables(&self, tree: &AnyTree) -> Result<(), EngineError> {
        for table in tree.current_version().iter_tables() {
            let actual = checksum_of(&table.path).map_err(|error| self.error(error))?;
            if actual != table.checksum().into_u128() {
                let name = format!("tables/{}", table.id());
                return Err(self.damaged(format!("the file {name:?} has a wrong checksum")));
            }
        }
        Ok(())
    }

    pub(super) fn error(&self, error: impl Into<lsm_tree::Error>) -> EngineError {
        let directory = self.directory.clone();
        match error.into() {
            lsm_tree::Error::Io(source) => match source.kind() {
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
                    EngineError::Full { directory }
                }
                ErrorKind::UnexpectedEof if is_short_read(&source) => {
                    EngineError::Io { directory, source }
                }
                // A damaged offset leads behind the end of a file, or to a seek that is refused.
                ErrorKind::NotFound
                | ErrorKind::UnexpectedEof
                | ErrorKind::InvalidData
                | ErrorKind::InvalidInput => self.damaged(source.to_string()),
                _ => EngineError::Io { directory, source },
            },
            lsm_tree::Error::ChecksumMismatch { .. } => {
                self.damaged("a block has a wrong checksum".into())
            }
            other => self.damaged(format!("a file is missing or cannot be decoded ({other:?})")),
        }
    }

    fn damaged(&self, reason: String) -> EngineError {
        EngineError::Damaged { directory: self.directory.clone(), reason }
    }
}

fn checksum_of(path: &Path) -> io::Result<u128> {
    let file = File::open(path)?;
    let mut hasher = xxhash_rust::xxh3::Xxh3::new();
    let mut chunk = Vec::new();
    while (&file).take(1 << 20).read_to_end(&mut chunk)? > 0 {
        hasher.update(&chunk);
        chunk.clear();
    }
    Ok(hasher.digest128())
}

/// Whether a read has returned fewer bytes than the file has there. `lsm-tree` does not continue it, and only its text
/// tells that from the end of the file.
fn is_short_read(error: &io::Error) -> bool {
    let text = error.to_string();
    let numbers: Vec<u64> =
        text.split(|letter: char| !letter.is_ascii_digit()).flat_map(str::parse).collect();
    matches!(numbers[..], [_read, offset, wanted, length] if offset.saturating_add(wanted) <= length)
}

/// Returns `None` if the file does not end as a table does. `lsm-tree` then deletes it as unfinished, or refuses it.
fn section_count(table: &Path) -> io::Result<Option<u32>> {
    let mut file = File::open(table)?;
    let Some(trailer_at) = file.metadata()?.len().checked_sub(TRAILER_BYTES as u64) else {
        return Ok(None);
    };

    let trailer: [u8; TRAILER_BYTES] = read_at(&mut file, trailer_at)?;
    let contents_at =
        u64::from_le_bytes(array::from_fn(|index| trailer[CONTENTS_OFFSET_AT + index]));
    if !trailer.starts_with(b"SFA!") || contents_at > trailer_at {
        return Ok(None);
    }

    match read_at::<8>(&mut file, contents_at)? {
        [b'T', b'O', b'C', b'!', count @ ..] => Ok(Some(u32::from_le_bytes(count))),
        _ => Ok(None),
    }
}

fn read_at<const LENGTH: usize>(file: &mut File, offset: u64) -> io::Result<[u8; LENGTH]> {
    let mut bytes = [0; LENGTH];
    file.seek(SeekFrom::Start(offset))?;
    file.read_exact(&mut bytes)?;
    Ok(bytes)
}

pub(super) fn sync_directory(directory: &Path) -> io::Result<()> {
    // Windows cannot open a directory as a file.
    if cfg!(unix) { File::open(directory)?.sync_all() } else { Ok(()) }
}

/// Treats one kind of error as success.
pub(super) fn unless(harmless: ErrorKind, result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == harmless => Ok(()),
        other => other,
    }
}

pub(super) fn failed(directory: PathBuf, source: io::Error) -> EngineError {
    match source.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => EngineError::Full { directory },
        _ => EngineError::Io { directory, source },
    }
}
