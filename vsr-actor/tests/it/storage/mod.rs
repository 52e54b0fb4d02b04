//! Logs on disk, the faults of disks, and backups.

mod backups;
pub(crate) mod file_log;
mod full_disks;
mod volumes;
