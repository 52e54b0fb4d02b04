//! What the operating system says about the files, the memory and the reads of this process.

use crate::group::peak_resident_mib;
use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};
use vsr_benches::deployment::Fallible;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// Samples the size of a directory on a thread. A task would miss the merges, during which the virtual clock stands.
pub(super) struct FileWatch {
    directory: PathBuf,
    peak: Arc<AtomicU64>,
}

impl FileWatch {
    pub(super) fn start(directory: &Path) -> Self {
        let watch = Self { directory: directory.into(), peak: Arc::default() };

        let directory = watch.directory.clone();
        let peak = Arc::downgrade(&watch.peak);
        thread::spawn(move || {
            while let Some(peak) = peak.upgrade() {
                peak.fetch_max(bytes_in(&directory), Relaxed);
                thread::sleep(SAMPLE_INTERVAL);
            }
        });
        watch
    }

    /// Returns the most bytes since the last call.
    pub(super) fn take_peak(&self) -> u64 {
        self.peak.swap(0, Relaxed).max(bytes_in(&self.directory))
    }
}

/// Ignores errors, because the replica removes files meanwhile.
fn bytes_in(directory: &Path) -> u64 {
    let size = |entry: fs::DirEntry| {
        let metadata = entry.metadata().ok()?;
        Some(if metadata.is_dir() { bytes_in(&entry.path()) } else { metadata.len() })
    };
    fs::read_dir(directory).into_iter().flatten().flatten().filter_map(size).sum()
}

/// Returns the highest resident memory since the last call.
pub(super) fn take_peak_memory_mib() -> Fallible<f64> {
    const RESET_PEAK: &str = "5";

    let peak = peak_resident_mib()?;
    fs::write("/proc/self/clear_refs", RESET_PEAK)?;
    Ok(peak)
}

/// Returns the bytes that all threads have read so far, including those from the page cache.
pub(super) fn bytes_read() -> Fallible<u64> {
    let counters = fs::read_to_string("/proc/self/io")?;
    let bytes = counters.lines().find_map(|line| line.strip_prefix("rchar: "));
    Ok(bytes.ok_or("this system does not count the bytes that a process reads")?.parse()?)
}
