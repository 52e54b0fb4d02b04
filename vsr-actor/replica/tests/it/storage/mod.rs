//! Logs on disk, the faults of disks, and backups.

mod backups;
mod file_log;
mod full_disks;
mod volumes;
