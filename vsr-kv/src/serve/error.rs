//! Why a replica does not run, or does not run any more.

use super::{DirectoryError, OptionsError};
use std::{io, process::ExitCode};
use vsr_actor::{
    ReplicaError, TcpError,
    observe::prometheus::PrometheusError,
    vsr_core::{StartError, StopReason},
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
