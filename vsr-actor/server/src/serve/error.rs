//! The errors of `serve`, and their exit codes.

use crate::settings::OptionsError;
use std::{io, path::PathBuf, process::ExitCode};
use vsr_actor::{
    ReplicaError, TcpError,
    observe::prometheus::PrometheusError,
    vsr_core::{ClusterId, StartError, StopReason},
};

/// The reason why a replica did not start, or has stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The settings are incomplete or inconsistent.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// The directory does not fit the settings.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// A port cannot be bound.
    #[error(
        "cannot listen at {address} for {whom}: {error}; give another address with --{flag}, or stop the \
         process that listens there"
    )]
    Listen {
        /// The address.
        address: String,
        /// What the port is for.
        whom: &'static str,
        /// The flag that sets the address.
        flag: &'static str,
        /// The cause.
        error: io::Error,
    },
    /// The replica did not start, or stopped by itself.
    #[error(transparent)]
    Replica(#[from] ReplicaError),
    /// The connections to the other replicas cannot be set up.
    #[error(transparent)]
    Tcp(#[from] TcpError),
    /// The replica was shut down through its handle, or by a callback that returned
    /// [`Stop::Normal`](vsr_actor::Stop::Normal).
    #[error("the application has stopped the replica")]
    Stopped,
    /// A [background task](crate::Server::task) panicked.
    #[error("a background task of the replica failed: {0}")]
    Task(String),
    /// The signal handlers cannot be installed.
    #[error("cannot install the signal handlers: {0}")]
    Signals(io::Error),
    /// The runtime cannot be started.
    #[error("cannot start the worker threads: {0}")]
    Threads(io::Error),
    /// The metrics recorder cannot be installed.
    #[error(transparent)]
    Metrics(#[from] PrometheusError),
}

impl From<io::Error> for ServeError {
    fn from(error: io::Error) -> Self {
        Self::Signals(error)
    }
}

/// The exit code for errors that need an operator, because a restart does not help. It is `EX_CONFIG` of
/// `sysexits.h`.
pub const NEEDS_A_PERSON: u8 = 78;
/// The exit code that clap uses for an invalid command line.
pub(crate) const WRONG_SETTINGS: u8 = 2;
const MAY_BE_TRIED_AGAIN: u8 = 1;

impl ServeError {
    /// Returns advice in terms of flags, for errors whose message lacks it.
    #[must_use]
    pub fn advice(&self) -> Option<String> {
        match self {
            Self::Replica(ReplicaError::Start(StartError::OtherReplica {
                found_cluster,
                cluster,
                found_replica,
                replica,
                ..
            })) if found_cluster != cluster && found_replica == replica => {
                let id = found_cluster.0;
                Some(format!(
                    "if this is the right directory, and it was restored or only the addresses of peers have changed: give --cluster-id {id}"
                ))
            }
            Self::Replica(ReplicaError::Fenced(StopReason::LimitsDiffer {
                theirs, ours, ..
            })) => {
                let mut others = *theirs;
                others.lease_ms = ours.lease_ms;
                let advice = "settings without a flag are built into the binary: run the same version everywhere";
                (others != *ours).then(|| advice.to_owned())
            }
            _ => None,
        }
    }

    /// Returns the exit code of the process.
    ///
    /// It is 2 for invalid settings, [`NEEDS_A_PERSON`] if a restart does not help, and 0 if the replica was
    /// removed from its group or stopped by the application. All other errors give 1, and a supervisor may
    /// retry them.
    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(self.code())
    }

    pub(crate) fn code(&self) -> u8 {
        match self {
            Self::Options(_)
            | Self::Tcp(TcpError::Config(_))
            | Self::Replica(ReplicaError::Config(_) | ReplicaError::Start(StartError::Config(_))) => {
                WRONG_SETTINGS
            }
            Self::Listen { error, .. } | Self::Tcp(TcpError::Listen { source: error, .. }) => {
                match error.kind() {
                    io::ErrorKind::InvalidInput => WRONG_SETTINGS,
                    io::ErrorKind::PermissionDenied => NEEDS_A_PERSON,
                    // The port may become free later, and the address or the name may appear later.
                    _ => MAY_BE_TRIED_AGAIN,
                }
            }
            Self::Replica(ReplicaError::Storage(error)) if !error.needs_a_person() => {
                MAY_BE_TRIED_AGAIN
            }
            Self::Replica(ReplicaError::Aborted | ReplicaError::Handlers { .. })
            | Self::Task(_) => MAY_BE_TRIED_AGAIN,
            // An operator or the application asked for this, so it is not a failure.
            Self::Replica(ReplicaError::Fenced(StopReason::Removed { .. })) | Self::Stopped => 0,
            Self::Replica(_) | Self::Directory(_) => NEEDS_A_PERSON,
            Self::Tcp(_) | Self::Signals(_) | Self::Threads(_) | Self::Metrics(_) => {
                MAY_BE_TRIED_AGAIN
            }
        }
    }
}

/// Why the directory does not fit the settings.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DirectoryError {
    /// A restore was interrupted, or still runs.
    #[error(
        "the restore into {} is unfinished: run `restore` again unless it still runs, or empty the directory to start without the backup",
        path.display()
    )]
    UnfinishedRestore {
        /// The directory.
        path: PathBuf,
    },
    /// The replica would found a group, and `--no-new-group` forbids that.
    #[error(
        "{} holds no group, and --no-new-group forbids founding one. If the volume is not mounted, mount it. If the disk was lost, start with \
         --join and --listen instead of --peer, and run `members replace {id} {id}` at the primary, or `members add` if the replica is no member. If all \
         disks were lost, start all servers with --restore-from. To found a new group, start once without the setting",
        path.display()
    )]
    NoGroup {
        /// The directory.
        path: PathBuf,
        /// The replica's id.
        id: u32,
    },
    /// The replica would found a group of one, but an earlier start found that its group exists.
    #[error(
        "an earlier start found that this replica's group exists, so the replica does not found a new one: \
         name the other members with --peer or --join. To give up the data of that group, delete {}",
        marker.display()
    )]
    GroupExists {
        /// The file that records this.
        marker: PathBuf,
    },
    /// The replica's id is still a member, but the group has replaced this directory with another one.
    #[error(
        "R{id} is still a member, but the group has replaced this data directory with a newer one. Mount the \
         current volume of R{id}, and start the replica again. If that volume is lost, start the replica on \
         an empty directory with --auto-replace, or with --join and then run `members replace {id} {id}`"
    )]
    Replaced {
        /// The replica's id.
        id: u32,
    },
    /// An earlier start prepared the directory for another cluster, which the replica never entered.
    #[error(
        "an earlier start prepared {} for {found}, but the settings now select {wanted}. The replica never \
         became a member and holds no data: empty the directory, and start it again",
        path.display()
    )]
    PreparedForOtherCluster {
        /// The directory.
        path: PathBuf,
        /// The cluster in the directory.
        found: ClusterId,
        /// The cluster of the settings.
        wanted: ClusterId,
    },
    /// The directory was restored as a group of one, and the settings name other members.
    #[error(
        "{} was restored from a backup and is a complete group of one, so it cannot form a group with the other replicas in the settings. Keep \
         the restored directory on one machine, and start it with only `{flags}`. Start the others on empty directories with --join, and add them \
         with `members add` and `members promote`",
        path.display()
    )]
    Restored {
        /// The directory.
        path: PathBuf,
        /// The flags with which it starts.
        flags: String,
    },
    /// The server would restore the wrong data, or found an empty group over its archive.
    #[error("{reason}")]
    #[non_exhaustive]
    Refused {
        /// The cause, and the next step.
        reason: String,
    },
}

#[cfg(test)]
mod tests {
    use super::*;
    use vsr_actor::{
        StorageError, TcpConfigError,
        vsr_core::{ConfigError, EpochNumber, OpNumber, ReplicaId, StopReason},
    };

    fn listen(kind: io::ErrorKind) -> ServeError {
        let (address, whom, flag) = ("here:1".to_owned(), "clients", "clients");
        ServeError::Listen { address, whom, flag, error: kind.into() }
    }

    #[test]
    fn the_exit_code_says_whether_another_start_may_help() {
        let (at, reason) = (OpNumber(1), "why".to_owned());
        let replica = |error: ReplicaError| ServeError::Replica(error);
        let tcp = |kind: io::ErrorKind| TcpError::Listen { address: None, source: kind.into() };
        for (error, code) in [
            (OptionsError::Missing { name: "id" }.into(), 2),
            (listen(io::ErrorKind::InvalidInput), 2),
            (TcpError::Config(TcpConfigError::Zero { name: "strangers_max" }).into(), 2),
            (replica(vsr_actor::ConfigError::Zero { name: "mailboxes.calls" }.into()), 2),
            (replica(StartError::Config(ConfigError::MemberCount { members: 0 }).into()), 2),
            (listen(io::ErrorKind::AddrInUse), 1),
            (listen(io::ErrorKind::AddrNotAvailable), 1),
            (listen(io::ErrorKind::Other), 1),
            (tcp(io::ErrorKind::AddrInUse).into(), 1),
            (ServeError::Signals(io::ErrorKind::Other.into()), 1),
            (ServeError::Threads(io::ErrorKind::WouldBlock.into()), 1),
            (replica(StorageError::new("a flush failed").into()), 1),
            (replica(ReplicaError::Aborted), 1),
            (
                replica(
                    StopReason::Removed { replica: ReplicaId(1), epoch: EpochNumber(2) }.into(),
                ),
                0,
            ),
            (
                replica(
                    StartError::Removed { replica: ReplicaId(1), epoch: EpochNumber(2) }.into(),
                ),
                78,
            ),
            (listen(io::ErrorKind::PermissionDenied), 78),
            (replica(StorageError::new("the record is damaged").for_a_person().into()), 78),
            (replica(StartError::OtherMembers.into()), 78),
            (replica(StartError::Broken { at, what: "it" }.into()), 78),
            (replica(StopReason::Divergence { op: at }.into()), 78),
            (replica(StopReason::BootstrapConflict { peer: ReplicaId(1) }.into()), 78),
            (replica(ReplicaError::Poisoned { op: at, reason: reason.clone() }), 78),
            (replica(ReplicaError::Callback { callback: "init", reason: reason.clone() }), 78),
            (replica(ReplicaError::Stopped { reason: reason.clone() }), 78),
            (replica(ReplicaError::Bug { reason }), 78),
        ] {
            assert_eq!(error.code(), code, "{error}");
        }
    }
}
