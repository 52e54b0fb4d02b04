//! The errors of `vsr-kv serve`, and their exit codes.

use crate::tls::TlsError;
use std::{io, path::PathBuf, process::ExitCode};
use vsr_actor::{
    ConfigError, ReplicaError, SecurityError, TcpError,
    observe::prometheus::PrometheusError,
    vsr_core::{ClusterId, StartError, StopReason},
};

/// Why a replica does not run, or does not run any more.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The settings are incomplete, or do not fit together.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// The directory does not fit the settings.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// A listener has no place.
    #[error(
        "cannot listen at {address} for {whom}: {error}; give another address with --{flag}, or end the program that listens there"
    )]
    Listen {
        /// Where.
        address: String,
        /// For whom.
        whom: &'static str,
        /// The flag that says where.
        flag: &'static str,
        /// Why not.
        error: io::Error,
    },
    /// The replica did not start, or stopped by itself.
    #[error(transparent)]
    Replica(#[from] ReplicaError),
    /// The connections to the other replicas cannot be set up.
    #[error(transparent)]
    Tcp(#[from] TcpError),
    /// Signals cannot be listened to.
    #[error("signals cannot be listened to: {0}")]
    Signals(io::Error),
    /// Threads cannot be started.
    #[error("the threads that serve cannot be started: {0}")]
    Threads(io::Error),
    /// Metrics cannot be taken.
    #[error(transparent)]
    Metrics(#[from] PrometheusError),
}

impl From<io::Error> for ServeError {
    fn from(error: io::Error) -> Self {
        Self::Signals(error)
    }
}

/// What a person must mend: starting again does not help. `EX_CONFIG` of sysexits.h.
pub const NEEDS_A_PERSON: u8 = 78;
/// As of a command line that cannot be read.
const WRONG_SETTINGS: u8 = 2;
const MAY_BE_TRIED_AGAIN: u8 = 1;

impl ServeError {
    /// What to do in terms of the flags, where the error does not say it.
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
            Self::Replica(ReplicaError::Fenced(StopReason::LimitsDiffer { theirs, ours, .. })) => {
                let mut others = *theirs;
                others.lease_ms = ours.lease_ms;
                let advice = "what has no flag comes with the program: run the same version everywhere";
                (others != *ours).then(|| advice.to_owned())
            }
            _ => None,
        }
    }

    /// How the process ends: 2 for settings that are wrong, [`NEEDS_A_PERSON`] for what no new start mends, 1 for the rest, which a
    /// supervisor may try again.
    #[must_use]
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
                    // The port may become free, the address or the name be there later.
                    _ => MAY_BE_TRIED_AGAIN,
                }
            }
            Self::Replica(ReplicaError::Storage(error)) if !error.needs_a_person() => MAY_BE_TRIED_AGAIN,
            Self::Replica(ReplicaError::Aborted) => MAY_BE_TRIED_AGAIN,
            // An operator wanted it so, and the process has nothing to do any more.
            Self::Replica(ReplicaError::Fenced(StopReason::Removed { .. })) => 0,
            Self::Replica(_) | Self::Directory(_) => NEEDS_A_PERSON,
            Self::Tcp(_) | Self::Signals(_) | Self::Threads(_) | Self::Metrics(_) => MAY_BE_TRIED_AGAIN,
        }
    }
}

/// What is wrong with the settings.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OptionsError {
    /// The file cannot be read.
    #[error("the file {} of --config cannot be read: {error}", path.display())]
    Unreadable {
        /// Which file.
        path: PathBuf,
        /// Why.
        error: io::Error,
    },
    /// The file is not TOML, has a key that is none, or a value that does not fit.
    #[error("the file {} of --config: {error}", path.display())]
    File {
        /// Which file.
        path: PathBuf,
        /// Where and what.
        error: toml::de::Error,
    },
    /// Something was not told.
    #[error("{name} is missing: give --{name}, or `{name} = …` in the file of --config")]
    Missing {
        /// What.
        name: &'static str,
    },
    /// Two peers have the same number.
    #[error("there are two peers {id}: each has a number of its own")]
    PeerTwice {
        /// Which.
        id: u32,
    },
    /// This replica is not among the peers.
    #[error(
        "the id is {id}, but the peers are {known}: give this replica's own address, too, as --peer {id}=HOST:PORT"
    )]
    NotAPeer {
        /// The id.
        id: u32,
        /// The peers.
        known: String,
    },
    /// An address of `--join` is malformed.
    #[error("--join {text}: {what}; it is like `10.0.0.1:7400`")]
    Join {
        /// As given.
        text: String,
        /// What is wrong.
        what: &'static str,
    },
    /// So many operations do not fit between two snapshots.
    #[error("--snapshot-interval is {value}, at most {max} makes sense: the log keeps what no snapshot has")]
    SnapshotInterval {
        /// As given.
        value: u64,
        /// The largest.
        max: u64,
    },
    /// A number that breaks a rule.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A file with a secret cannot be used.
    #[error("{} cannot be used as a secret: {error}", path.display())]
    Secret {
        /// Which file.
        path: PathBuf,
        /// Why.
        error: io::Error,
    },
    /// A password that is not in a file cannot be used.
    #[error("{name} cannot be used as the password: {reason}")]
    #[non_exhaustive]
    Password {
        /// The flag or the environment variable.
        name: &'static str,
        /// The cause, and the next step.
        reason: &'static str,
    },
    /// What the other replicas must prove makes no sense.
    #[error(transparent)]
    Peers(#[from] SecurityError),
    /// The certificate for clients cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Members prove one thing.
    #[error("--peer-secret-file and --peer-cert-file are two ways to prove the same: give one of them")]
    TwoProofs,
    /// Everybody could take the name of who may do everything.
    #[error("--reader needs a password for everybody else: give --requirepass-file")]
    ReadersOnly,
    /// The replica had a secret or a certificate.
    #[error(
        "this replica was started with a secret or a certificate for its peers, and there is none now: give --peer-secret-file or \
         --peer-cert-file, or the file of `serve` with --config; remove {} to start without one", path.display()
    )]
    Unsecured {
        /// What says so.
        path: PathBuf,
    },
}

/// Why the directory does not fit the settings.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DirectoryError {
    /// A restore was interrupted, or still runs.
    #[error(
        "the restore into {} is unfinished: run `vsr-kv restore` again unless it still runs, or empty the directory to start without the backup",
        path.display()
    )]
    UnfinishedRestore {
        /// The directory.
        path: PathBuf,
    },
    /// The replica would found a group, and `--no-new-group` forbids that.
    #[error(
        "{} holds no group, and --no-new-group forbids founding one. If the volume is not mounted, mount it. If the disk was lost, start with \
         --join and --listen instead of --peer, and run `VSR.REPLACE {id} {id}` at the primary. To found a new group, start once without the setting",
        path.display()
    )]
    NoGroup {
        /// The directory.
        path: PathBuf,
        /// The replica's id.
        id: u32,
    },
    /// An earlier start prepared the directory for another cluster, which the replica never entered.
    #[error(
        "an earlier start prepared {} for {found}, but the settings now lead to {wanted}. The replica never became a member and holds no data: \
         empty the directory, and start it again",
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
         with VSR.ADD and VSR.PROMOTE",
        path.display()
    )]
    Restored {
        /// The directory.
        path: PathBuf,
        /// The flags with which it starts.
        flags: String,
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
        let (address, whom, flag) = ("here:1".to_owned(), "clients", "redis");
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
            (replica(StopReason::Removed { replica: ReplicaId(1), epoch: EpochNumber(2) }.into()), 0),
            (replica(StartError::Removed { replica: ReplicaId(1), epoch: EpochNumber(2) }.into()), 78),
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
