//! The file `running`, which exists while a replica of actors runs, and so tells the next start of a crash.
//!
//! It has a slot for the site of each thread, and then a [`Report`]. It is never flushed, because the page cache
//! outlives a process. Each part has a checksum, and counts as empty if that is wrong.

use super::{Site, crashes::Crash};
use bincode::config::standard;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};
use vsr_core::checksum;

/// The first byte of each part.
const FORMAT: u8 = 1;

const EMPTY: &[u8] = &[0];

/// Takes the place of the sequence number for a site that has timed out, and is not to be blamed for a crash.
const EXCUSED: u64 = 0;

const SLOTS: usize = 256;
const SLOT_BYTES: usize = 64;

/// The crashes of one executable that a replica knows of. Replicas also send this to each other.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) program: [u8; 3],
    pub(super) crashes: Vec<Crash>,
}

pub(super) struct RunningFile {
    path: PathBuf,
    file: File,
    /// The site in each slot that a thread holds.
    slots: Vec<Option<Site>>,
    /// The number of writes to slots. Each site is stored with it, which tells the order in which they began.
    writes: u64,
}

impl RunningFile {
    /// Returns the report, the running sites and the [excused](Self::excuse) ones of a process that has crashed.
    pub(super) fn read(path: &Path) -> Option<(Report, Vec<Site>, Vec<Site>)> {
        let bytes = fs::read(path).ok()?;
        let (slots, report) = bytes.split_at_checked(SLOTS * SLOT_BYTES)?;
        let mut running: Vec<(u64, Site)> = slots.chunks(SLOT_BYTES).filter_map(decode).collect();
        running.sort_by_key(|(order, _)| *order);

        let (excused, running) =
            running.split_at(running.partition_point(|(order, _)| *order == EXCUSED));
        let sites = |slots: &[(u64, Site)]| slots.iter().map(|(_, site)| *site).collect();
        Some((decode(report)?, sites(running), sites(excused)))
    }

    pub(super) fn create(path: &Path, report: &Report) -> io::Result<Self> {
        let mut options = File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let file = options.write(true).create(true).truncate(false).open(path)?;

        let created = Self { path: path.into(), file, slots: vec![None; SLOTS], writes: 0 };
        created.write_at(0, &[0; SLOTS * SLOT_BYTES])?;
        created.write_report(report)?;
        Ok(created)
    }

    pub(super) fn write_report(&self, report: &Report) -> io::Result<()> {
        self.write_at(SLOTS * SLOT_BYTES, &encode(report))
    }

    /// Writes a thread's site into its slot, or gives that slot back.
    pub(super) fn write_site(
        &mut self,
        slot: &mut Option<usize>,
        site: Option<Site>,
    ) -> io::Result<()> {
        let Some(number) = slot.or_else(|| self.slots.iter().position(Option::is_none)) else {
            return Ok(());
        };
        self.slots[number] = site;
        *slot = site.map(|_| number);
        self.writes += 1;

        let encoded = site.map(|site| encode(&(self.writes, site)));
        self.write_at(number * SLOT_BYTES, encoded.as_deref().unwrap_or(EMPTY))
    }

    /// Tells the next process that a site was only hanging. Its threads keep their slots.
    pub(super) fn excuse(&self, site: Site) -> io::Result<()> {
        let mut numbers = (0..SLOTS).filter(|number| self.slots[*number] == Some(site));
        numbers.try_for_each(|number| self.write_at(number * SLOT_BYTES, &encode(&(EXCUSED, site))))
    }

    fn write_at(&self, offset: usize, bytes: &[u8]) -> io::Result<()> {
        #[cfg(unix)]
        return std::os::unix::fs::FileExt::write_all_at(&self.file, bytes, offset as u64);
        #[cfg(not(unix))]
        io::Seek::seek(&mut &self.file, io::SeekFrom::Start(offset as u64))
            .and_then(|_| io::Write::write_all(&mut &self.file, bytes))
    }
}

impl Drop for RunningFile {
    fn drop(&mut self) {
        // If the file stays, the next start is only more careful than it needs to be.
        _ = fs::remove_file(&self.path);
    }
}

pub(super) fn encode(part: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(SLOT_BYTES);
    bincode::serde::encode_into_std_write((FORMAT, part), &mut bytes, standard())
        .expect("a vector takes all bytes");
    bytes.extend(checksum(&bytes).to_le_bytes());
    bytes
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let encoded = bytes.strip_prefix(&[FORMAT])?;
    let (part, length) = bincode::serde::decode_from_slice(encoded, standard()).ok()?;
    let (covered, rest) = bytes.split_at(1 + length);
    rest.starts_with(&checksum(covered).to_le_bytes()).then_some(part)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::guard::crashes::tests::{crashes, site};

    const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/running_v1");

    fn report() -> Report {
        Report { program: [1, 2, 3], crashes: crashes(&[&[], &[4, 5]]) }
    }

    #[test]
    fn a_file_of_format_1_is_written_and_read() {
        let directory = vsr_test_support::Directory::default();
        let path = directory.join("running");
        let mut file = RunningFile::create(&path, &report()).unwrap();
        let mut finished = None;
        file.write_site(&mut finished, Some(site(6))).unwrap();
        file.write_site(&mut None, Some(site(u64::MAX))).unwrap();
        file.write_site(&mut finished, None).unwrap();

        assert_eq!(fs::read(&path).unwrap(), fs::read(FIXTURE).unwrap());
        assert_eq!(RunningFile::read(&path), Some((report(), vec![site(u64::MAX)], vec![])));
        drop(file);
        assert_eq!(RunningFile::read(&path), None);
    }

    #[test]
    fn a_damaged_part_counts_as_empty() {
        let bytes = encode(&report());
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0xfc;
            assert_eq!(decode::<Report>(&flipped), None);
            assert_eq!(decode::<Report>(&bytes[..at]), None);
        }
    }
}
