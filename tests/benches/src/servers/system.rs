//! The systems that can be measured, and how each is started.

use super::{
    etcd, floor,
    members::{Members, Timers},
    redis, vsr_kv,
};
use crate::load::Load;
use std::{
    fmt,
    path::{Path, PathBuf},
};

/// Which server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum System {
    /// Three replicas of this project, each a process with a directory.
    VsrKv { program: PathBuf },
    /// Three replicas of this project in one process, in memory.
    VsrKvInMemory { program: PathBuf },
    /// Three processes of etcd.
    Etcd,
    /// A primary and two backups without a protocol; over files of zeros or not.
    Floor { zero_filled: bool },
    /// One Redis that flushes every write, or keeps all in memory: no replication at all.
    Redis { durable: bool },
}

/// A system that cannot be measured here.
#[derive(Clone, Debug)]
pub(crate) struct Absent(String);

impl fmt::Display for Absent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is not installed: skipped", self.0)
    }
}

/// Those that can be run here, and those that cannot. This project must be there.
pub(crate) fn installed<'a>(
    all: impl Iterator<Item = &'a System>,
) -> Result<(Vec<System>, Vec<Absent>), String> {
    let (mut systems, mut absent) = (Vec::new(), Vec::new());
    for system in all {
        match system {
            System::VsrKv { program } | System::VsrKvInMemory { program } if !program.is_file() => {
                return Err(format!(
                    "{} does not exist: build it with `cargo build --profile dist -p vsr-kv`, or give its path with --vsr-kv",
                    program.display()
                ));
            }
            _ if system.is_installed() => systems.push(system.clone()),
            _ => absent.push(Absent(system.to_string())),
        }
    }
    Ok((systems, absent))
}

impl System {
    /// Starts the system in an empty directory and waits until it is ready. `None` means its default timers.
    pub(super) async fn start(
        &self,
        directory: &Path,
        timers: Option<Timers>,
    ) -> Result<Members, String> {
        match self {
            Self::VsrKv { program } => vsr_kv::start(program, directory, timers).await,
            Self::VsrKvInMemory { program } => vsr_kv::start_in_memory(program, directory).await,
            Self::Etcd => etcd::start(directory, timers).await,
            Self::Floor { zero_filled } => floor::start(*zero_filled, directory).await,
            Self::Redis { durable } => redis::start(*durable, directory).await,
        }
    }

    /// In a list of those that are wanted.
    pub(crate) fn key(&self) -> &'static str {
        match self {
            Self::VsrKv { .. } => "vsr-kv",
            Self::VsrKvInMemory { .. } => "vsr-kv-memory",
            Self::Etcd => "etcd",
            Self::Floor { zero_filled: false } => "floor",
            Self::Floor { zero_filled: true } => "floor-zeros",
            Self::Redis { durable: true } => "redis",
            Self::Redis { durable: false } => "redis-memory",
        }
    }

    /// How many connections a load has.
    pub(crate) fn connections(&self, load: &Load) -> usize {
        match self {
            Self::Etcd => etcd::sharing(*load).connection_count(),
            _ => load.connection_count(),
        }
    }

    fn is_installed(&self) -> bool {
        match self {
            Self::VsrKv { .. } | Self::VsrKvInMemory { .. } | Self::Floor { .. } => true,
            Self::Etcd => crate::processes::is_installed("etcd"),
            Self::Redis { .. } => crate::processes::is_installed("redis-server"),
        }
    }
}

impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            // By the name of its file: two builds must be told from each other.
            Self::VsrKv { program } => {
                let name = program.file_stem().unwrap_or(program.as_os_str());
                return write!(f, "{} ×3", name.display());
            }
            Self::VsrKvInMemory { .. } => "vsr-kv dev, memory",
            Self::Etcd => "etcd ×3",
            Self::Floor { zero_filled: false } => "floor ×3",
            Self::Floor { zero_filled: true } => "floor over zeros ×3",
            Self::Redis { durable: true } => "Redis ×1, always",
            Self::Redis { durable: false } => "Redis ×1, memory",
        })
    }
}
