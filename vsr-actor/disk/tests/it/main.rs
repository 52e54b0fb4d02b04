//! What an engine must do, also when its process, its files or its disk fail.

mod contract;
mod crashes;
mod damage;
mod history;
#[cfg(target_os = "linux")]
mod real_disks;
mod records;
mod rewrites;
mod space;
