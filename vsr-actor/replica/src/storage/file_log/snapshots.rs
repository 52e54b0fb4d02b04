//! The snapshot files. The two newest are kept, so that damage to the newest does not lose the log.

use super::{
    files::{
        DataFile, Files, ReadOnly, data_file, failed, failed_at, ignore_not_found, unnamed_file,
    },
    format::{
        DESCRIBED_BACKUP_VERSION, HeaderError, Identity, SECTOR, SectorHeader, SnapshotName,
        VERSION,
    },
    names::{self, TYPES},
    stage::{FileBlob, FileStage, STATE_AT},
};
use crate::{StorageError, codec::Description, storage::types_file};
use bytes::{Buf, BufMut, Bytes};
use std::{
    any::Any,
    fs::File,
    io::{self, Read as _, Write as _},
    path::Path,
    sync::{Arc, Weak, atomic::Ordering},
};
use vsr_core::{Hash, OpNumber, Snapshot, SnapshotHeader, State, StateDigest, checksum};

const MAGIC: [u8; 8] = *b"VSR snap";

/// The number of snapshots that are kept.
const KEPT: usize = 2;

/// The bytes of a state that are in memory at a time.
const CHUNK_BYTES: usize = 1 << 20;

/// Returns the op and the digest that identify a snapshot.
pub(super) fn name_of(snapshot: &Snapshot) -> SnapshotName {
    SnapshotName { op: snapshot.op(), digest: snapshot.header().digest }
}

/// The snapshots in a directory, oldest first.
#[derive(Debug)]
pub(super) struct Snapshots {
    files: Arc<dyn Files>,
    kept: Vec<SnapshotName>,
    /// The files that may still be open.
    open: Vec<(SnapshotName, Weak<dyn DataFile>)>,
}

impl Snapshots {
    pub(super) fn new(files: Arc<dyn Files>, names: &[String]) -> Self {
        let mut kept: Vec<_> =
            names.iter().filter_map(|name| names::parse_snapshot(name)).collect();
        kept.sort_by_key(|snapshot| snapshot.op);
        Self { files, kept, open: Vec::new() }
    }

    pub(super) fn kept(&self) -> &[SnapshotName] {
        &self.kept
    }

    /// Returns the op of the older snapshot, or 0 if there is none. The log after it is still needed.
    pub(super) fn older(&self) -> OpNumber {
        self.kept.iter().rev().nth(KEPT - 1).map_or(OpNumber(0), |snapshot| snapshot.op)
    }

    /// Stores a snapshot durably. A state that was staged in this directory is renamed; any other is copied.
    pub(super) fn put(&mut self, snapshot: &Snapshot, identity: &Identity) -> io::Result<()> {
        let kept = name_of(snapshot);
        if self.kept.contains(&kept) {
            return Ok(());
        }
        let copy;
        let staged: &dyn Any = &**snapshot.state().blob();
        let blob = match staged.downcast_ref::<FileBlob>() {
            Some(blob)
                if blob.temporary.load(Ordering::Acquire)
                    && Arc::ptr_eq(&blob.files, &self.files) =>
            {
                blob
            }
            _ => {
                copy = self.copy(snapshot.state())?;
                let staged: &dyn Any = &**copy.blob();
                staged.downcast_ref::<FileBlob>().expect("it was staged here")
            }
        };
        complete(blob, snapshot, identity, &[], &names::snapshot(kept))?;
        self.open.push((kept, Arc::downgrade(&blob.file)));
        // A snapshot that repairs the records may have the op of the newest. The stable sort puts it behind that.
        self.kept.push(kept);
        self.kept.sort_by_key(|snapshot| snapshot.op);
        Ok(())
    }

    fn copy(&self, state: &State) -> io::Result<State> {
        let mut stage = FileStage::new(self.files.clone());
        let mut offset = 0;
        while offset < state.len() {
            let chunk = state.read(offset, CHUNK_BYTES).map_err(io::Error::other)?;
            stage.write_all(&chunk)?;
            offset += chunk.len() as u64;
        }
        stage.finish_file()
    }

    /// Reads and verifies a snapshot. The inner error describes a damaged or missing file.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, has an unsupported version, or belongs to another
    /// replica.
    pub(super) fn get(
        &mut self,
        wanted: SnapshotName,
        identity: &Identity,
    ) -> Result<Result<Snapshot, String>, StorageError> {
        let (files, name) = (&self.files, names::snapshot(wanted));
        let path = files.path(&name);
        if !self.kept.contains(&wanted) {
            return Ok(Err(format!("{path} is missing")));
        }
        let read = || -> io::Result<_> {
            let file = files.open(&name)?;
            let mut sector = vec![0; SECTOR.min(file.len()? as usize)];
            file.read_at(0, &mut sector)?;
            sector.resize(SECTOR, 0);
            Ok((file, sector))
        };
        let (file, sector) = read().map_err(|error| failed(&**files, "read", &name, error))?;
        self.open.push((wanted, Arc::downgrade(&file)));
        let header = match Header::decode(&sector, VERSION) {
            Ok(header) => header,
            Err(HeaderError::Version(found)) => {
                let what = format!(
                    "{path} was written with format version {found}, but this binary supports versions up \
                     to {VERSION}: run the binary that wrote it"
                );
                return Err(StorageError::new(what).for_a_person());
            }
            Err(HeaderError::Damaged) => {
                return Ok(Err(format!("the header of {path} is damaged")));
            }
        };
        if !header.identity.is_same(identity) {
            let found = header.identity;
            let what = format!(
                "{path} belongs to {found}, but the directory belongs to {identity}: move \
                 the file out of the directory"
            );
            return Err(StorageError::new(what).for_a_person());
        }
        let read = header
            .read(files, file, name, &mut |_, _| ())
            .map_err(|error| failed_at(&path, "read", error))?;
        Ok(read
            .filter(|snapshot| name_of(snapshot) == wanted)
            .ok_or_else(|| format!("{path} is damaged")))
    }

    /// Removes all snapshots except `newest` and its predecessor. Later ones are left from writes that did
    /// not complete.
    pub(super) fn retire(&mut self, newest: SnapshotName) -> io::Result<()> {
        let behind = self.kept.iter().rev().skip_while(|kept| **kept != newest).take(KEPT);
        let keep: Vec<_> = behind.copied().collect();
        while let Some(index) = self.kept.iter().position(|kept| !keep.contains(kept)) {
            self.remove(self.kept[index])?;
            self.kept.remove(index);
        }
        Ok(())
    }

    /// Removes a snapshot. Its space is freed when the last handle to the file is dropped.
    fn remove(&mut self, snapshot: SnapshotName) -> io::Result<()> {
        let name = names::snapshot(snapshot);
        let open =
            self.open.iter().filter(|open| open.0 == snapshot).find_map(|open| open.1.upgrade());
        // A file that cannot be opened is freed at once.
        let _last = open.or_else(|| self.files.open(&name).ok());
        self.open.retain(|open| open.0 != snapshot);
        ignore_not_found(self.files.remove(&name)).map(drop)
    }

    /// Removes a damaged snapshot.
    pub(super) fn discard(&mut self, snapshot: SnapshotName) -> io::Result<()> {
        self.kept.retain(|kept| *kept != snapshot);
        self.remove(snapshot)
    }

    /// Ignores all snapshots from now on, without removing their files.
    pub(super) fn forget(&mut self) {
        self.kept.clear();
    }

    /// Whether a file is one of its snapshots.
    pub(super) fn holds(&self, file: &str) -> bool {
        names::parse_snapshot(file).is_some_and(|snapshot| self.kept.contains(&snapshot))
    }
}

/// Makes a staged state a durable snapshot with the given name. The header goes in front of the state; the
/// protocol's part and a backup's description of its `types` go behind it.
pub(super) fn complete(
    blob: &FileBlob,
    snapshot: &Snapshot,
    owner: &Identity,
    types: &[u8],
    name: &str,
) -> io::Result<()> {
    let header = Header { types_bytes: types.len() as u64, ..Header::of(snapshot, *owner) };
    blob.file.write_at(STATE_AT + header.snapshot.state_bytes, snapshot.protocol())?;
    if !types.is_empty() {
        blob.file.write_at(header.types_at(), types)?;
    }
    blob.file.write_at(0, &header.encode())?;
    blob.file.sync()?;
    blob.files.rename(&blob.name, name)?;
    blob.temporary.store(false, Ordering::Release);
    blob.files.sync_names()
}

/// Returns the first sector of a snapshot's file.
pub(super) fn header_of(snapshot: &Snapshot, owner: Identity, types: &[u8]) -> Vec<u8> {
    Header { types_bytes: types.len() as u64, ..Header::of(snapshot, owner) }.encode()
}

/// Reads and checks a snapshot file of any name, without needing write access. A pipe is first copied to an
/// unnamed file in `scratch`. `progress` gets the bytes of the state that are checked, and their total.
///
/// # Errors
/// The file is not a snapshot, is truncated or damaged, or is of a later version.
pub(super) fn read_alone(
    path: &Path,
    scratch: &Path,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<(Identity, Snapshot, Description), StorageError> {
    let failed = |error| failed_at(&path.display(), "read", error);
    let refused =
        |what: &str| StorageError::new(format!("{} {what}", path.display())).for_a_person();
    let mut file = File::open(path).map_err(failed)?;
    let mut sector = Vec::new();
    (&file).take(SECTOR as u64).read_to_end(&mut sector).map_err(failed)?;
    if sector.is_empty() {
        return Err(refused("is empty"));
    }
    sector.resize(SECTOR, 0);
    let header = Header::decode(&sector, DESCRIBED_BACKUP_VERSION).map_err(|bad| match bad {
        HeaderError::Version(found) => refused(&format!(
            "was written with format version {found}, but this binary supports versions up to \
             {DESCRIBED_BACKUP_VERSION}: use the binary that wrote it"
        )),
        HeaderError::Damaged => refused(
            "is not a backup or snapshot, or its header is damaged: check the path, or use another copy",
        ),
    })?;
    let expected = header.types_at().saturating_add(header.types_bytes);
    if !file.metadata().map_err(failed)?.is_file() {
        let copy = || {
            let mut copy = unnamed_file(scratch)?;
            // One byte more than expected shows that the stream is too long.
            io::copy(
                &mut io::Read::chain(sector.as_slice(), &file).take(expected.saturating_add(1)),
                &mut copy,
            )?;
            Ok(copy)
        };
        let what = format!("copy {} to a temporary file in", path.display());
        file = copy().map_err(|error| failed_at(&scratch.display(), &what, error))?;
    }
    let file = data_file(file).map_err(failed)?;
    let length = file.len().map_err(failed)?;
    if length < expected {
        return Err(refused(&format!(
            "is damaged: it is truncated after {length} of {expected} bytes. Use another copy"
        )));
    }
    let files: Arc<dyn Files> = Arc::new(ReadOnly::new(path.parent().unwrap_or(path).into(), None));
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let mut types = vec![0; header.types_bytes as usize];
    file.read_at(header.types_at(), &mut types).map_err(failed)?;
    let description = if types.is_empty() && names::is_snapshot(&name) {
        // The snapshot of a replica is described by the file beside it.
        types_file::read(&path.with_file_name(TYPES))?
    } else {
        Description::decode(&types).map_err(refused)?
    };
    let snapshot = header.read(&files, file, name, progress).map_err(failed)?;
    Ok((
        header.identity,
        snapshot.ok_or_else(|| refused("is damaged: use another copy"))?,
        description,
    ))
}

/// The header that precedes the state.
pub(super) struct Header {
    pub(super) identity: Identity,
    pub(super) snapshot: SnapshotHeader,
    pub(super) state_digest: u128,
    pub(super) protocol_sum: u64,
    /// The length of the description of the types. Before version 5 these bytes of the header are zero.
    pub(super) types_bytes: u64,
}

impl Header {
    fn of(snapshot: &Snapshot, identity: Identity) -> Self {
        Self {
            identity,
            snapshot: *snapshot.header(),
            state_digest: snapshot.state().digest(),
            protocol_sum: checksum(snapshot.protocol()),
            types_bytes: 0,
        }
    }

    fn types_at(&self) -> u64 {
        STATE_AT
            .saturating_add(self.snapshot.state_bytes)
            .saturating_add(self.snapshot.protocol_bytes)
    }

    fn encode(&self) -> Vec<u8> {
        let version =
            if self.types_bytes > 0 { DESCRIBED_BACKUP_VERSION } else { self.identity.version() };
        SectorHeader::encode(MAGIC, SECTOR, version, |out| {
            self.identity.encode(out);
            out.put_u64_le(self.snapshot.op.0);
            out.put_u128_le(self.snapshot.hash.0);
            out.put_u64_le(self.snapshot.timestamp);
            out.put_u64_le(self.snapshot.protocol_bytes);
            out.put_u64_le(self.snapshot.state_bytes);
            out.put_u128_le(self.snapshot.digest);
            out.put_u128_le(self.state_digest);
            out.put_u64_le(self.protocol_sum);
            out.put_u64_le(self.types_bytes);
        })
    }

    pub(super) fn decode(sector: &[u8], newest: u32) -> Result<Self, HeaderError> {
        let mut fields = SectorHeader::decode_up_to(newest, MAGIC, sector)?;
        let identity = Identity::decode(&mut fields);
        let snapshot = SnapshotHeader {
            op: OpNumber(fields.get_u64_le()),
            hash: Hash(fields.get_u128_le()),
            timestamp: fields.get_u64_le(),
            protocol_bytes: fields.get_u64_le(),
            state_bytes: fields.get_u64_le(),
            digest: fields.get_u128_le(),
        };
        Ok(Self {
            identity,
            snapshot,
            state_digest: fields.get_u128_le(),
            protocol_sum: fields.get_u64_le(),
            types_bytes: fields.get_u64_le(),
        })
    }

    /// Reads the snapshot. Returns `None` if it does not match this header.
    fn read(
        &self,
        files: &Arc<dyn Files>,
        file: Arc<dyn DataFile>,
        name: String,
        progress: &mut dyn FnMut(u64, u64),
    ) -> io::Result<Option<Snapshot>> {
        let SnapshotHeader { protocol_bytes, state_bytes, .. } = self.snapshot;
        if file.len()? != self.types_at().saturating_add(self.types_bytes) {
            return Ok(None);
        }
        let mut protocol = vec![0; protocol_bytes as usize];
        file.read_at(STATE_AT + state_bytes, &mut protocol)?;
        let (mut digest, mut offset) = (StateDigest::new(), 0);
        let mut chunk = vec![0; CHUNK_BYTES.min(state_bytes as usize)];
        while offset < state_bytes {
            let length = (state_bytes - offset).min(CHUNK_BYTES as u64) as usize;
            file.read_at(STATE_AT + offset, &mut chunk[..length])?;
            digest.update(&chunk[..length]);
            offset += length as u64;
            progress(offset, state_bytes);
        }
        if digest.finish() != self.state_digest || checksum(&protocol) != self.protocol_sum {
            return Ok(None);
        }
        let blob = FileBlob::of_snapshot(files.clone(), file, name, state_bytes);
        Ok(Snapshot::assemble(
            self.snapshot,
            Bytes::from(protocol),
            State::new(Arc::new(blob), self.state_digest),
        ))
    }
}
