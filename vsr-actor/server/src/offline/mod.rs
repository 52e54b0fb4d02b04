//! `inspect`, `force` and `restore`: commands for the directory of a stopped replica.

mod force;
mod from_archive;
mod inspect;
mod restore;
mod survivors;

pub(crate) use force::ForceFlags;
pub(crate) use from_archive::{ArchiveMoment, ArchiveRestore};
pub use inspect::inspect;
pub(crate) use restore::restore;

use crate::{
    program::print,
    settings::{OptionsError, Peer},
};
use std::{fmt::Display, io, path::PathBuf};
use vsr_actor::{
    HandshakeError, ReplicaError, ReplicaId, StorageError,
    vsr_core::{Membership, Record},
};

/// The flags of `force`.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Force {
    /// Reads the data directory, the peers and the peer credentials from the configuration file of the
    /// replica.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// The replica's data directory. With --from: an empty directory for the new group.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// The address of another member, to check that it is not running. Repeat for each member. With --from:
    /// the id and address of the new replica.
    #[arg(long, value_name = "ID=HOST:PORT", value_delimiter = ',')]
    pub peer: Vec<Peer>,
    /// Creates a new group from a snapshot file or a copy of a data directory. The original group is not
    /// affected.
    #[arg(long, value_name = "PATH")]
    pub from: Option<PathBuf>,
    /// Does not ask for confirmation.
    #[arg(long)]
    pub yes: bool,
}

/// The flags of `restore`.
#[derive(Clone, Debug, clap::Args)]
pub struct Restore {
    /// The backup, or the directory or URL of an archive; `-` reads a backup from standard input.
    #[arg(long, value_name = "SOURCE")]
    pub from: PathBuf,
    /// An empty directory, for the first replica of the new group.
    #[arg(long, value_name = "DIR")]
    pub data: PathBuf,
    /// The id of this replica, and the address at which it will listen for other replicas.
    #[arg(long, value_name = "ID=HOST:PORT")]
    pub peer: Peer,
}

/// Why an offline command failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OfflineError {
    /// The flags are incomplete.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// The directory holds no replica.
    #[error("{} is not the directory of a replica", path.display())]
    NoReplica {
        /// The directory.
        path: PathBuf,
    },
    /// The directory cannot be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The new group cannot be created.
    #[error(transparent)]
    Replica(#[from] ReplicaError),
    /// The addresses of some voters are unknown, so `force` cannot check that they are down.
    #[error(
        "no address is known for {}, so force cannot check for running replicas: give each address, as in \
         --peer {}=HOST:PORT",
        names(ids), ids[0].0
    )]
    Unasked {
        /// The voters without an address.
        ids: Vec<ReplicaId>,
    },
    /// A majority is still available, so the group can recover without `force`.
    #[error(
        "{} answer{}, and with this replica that is a majority of the group: start this one instead, and replace the lost ones with `members replace`. If the group does not recover, stop all replicas and repeat the command",
        names(ids), if ids.len() == 1 { "s" } else { "" }
    )]
    Alive {
        /// The members that answered.
        ids: Vec<ReplicaId>,
    },
    /// Replicas of the cluster are running, and may serve.
    #[error(
        "still running: {}. Nothing was changed. If the group serves, start this replica instead, or let it join with an empty directory. Otherwise stop \
         all replicas, compare them with `inspect`, and force the best one",
        survivors::located(replicas)
    )]
    Running {
        /// The replicas that answered.
        replicas: Vec<Peer>,
    },
    /// A process may be a replica of the group, but does not identify itself.
    #[error(
        "cannot tell whether a replica of this group runs at {address} ({error}). Nothing was changed. Stop the process that listens there, or give \
         the same --peer-secret-file or certificates as for `serve`. If it is not a replica of this group, add --assume-lost {address}"
    )]
    Unidentified {
        /// Its address.
        address: String,
        /// Why the handshake failed.
        error: HandshakeError,
    },
    /// A restore into the directory was interrupted.
    #[error("the restore into {} is unfinished: run `restore` again", path.display())]
    UnfinishedRestore {
        /// The directory.
        path: PathBuf,
    },
    /// The replica is already a group of one.
    #[error("{id} is already a group of one: start it, and let other replicas join it")]
    Alone {
        /// The replica.
        id: ReplicaId,
    },
    /// The target directory already holds a replica.
    #[error("{} already holds a replica: `inspect` describes it. To restore, give an empty directory with --data", path.display())]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// The backup or the copy to restore from is missing or inaccessible.
    #[error("cannot read {}: {error}. Nothing was changed: check the path in --from", path.display())]
    #[non_exhaustive]
    NoSource {
        /// The path as given.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// The address of the new replica was not given.
    #[error("give the id and address of the new replica with exactly one --peer ID=HOST:PORT")]
    NoAddress,
    /// The operator did not confirm.
    #[error("nothing was changed")]
    Declined,
    /// The confirmation cannot be read from standard input.
    #[error("cannot read the confirmation ({0}): give --yes to run without a prompt")]
    NoAnswer(io::Error),
    /// The archive cannot be read, or does not reach the moment that was asked for.
    #[error("{reason}")]
    #[non_exhaustive]
    Archive {
        /// The cause, and the next step.
        reason: String,
    },
}

fn names(ids: &[impl Display]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ")
}

/// `, with history 0123456789abcdef`, or nothing for a group of an earlier release.
fn with_history(record: &Record) -> String {
    let history = record.membership.as_ref().and_then(Membership::history);
    history.map_or_else(String::new, |history| format!(", with history {history}"))
}

pub(crate) fn confirm() -> Result<(), OfflineError> {
    print("Type `yes` to continue: ");
    let mut answer = String::new();
    match io::stdin().read_line(&mut answer).map_err(OfflineError::NoAnswer)? {
        0 => Err(OfflineError::NoAnswer(io::Error::other(
            "standard input is closed, so nothing was changed",
        ))),
        _ if answer.trim() == "yes" => Ok(()),
        _ => Err(OfflineError::Declined),
    }
}
