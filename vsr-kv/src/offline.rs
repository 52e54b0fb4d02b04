//! `vsr-kv inspect`, `vsr-kv force` and `vsr-kv restore`: for the directory of a replica that is stopped.

mod force;
mod inspect;
mod restore;
mod survivors;

pub(crate) use force::ForceFlags;
pub use force::force;
pub use inspect::inspect;
pub use restore::restore;

use crate::{
    cli_errors::print,
    serve::{OptionsError, Peer},
};
use std::{fmt::Display, io, path::PathBuf};
use vsr_actor::{
    HandshakeError, ReplicaError, ReplicaId, StorageError,
    vsr_core::{Membership, Record},
};

/// The flags of `vsr-kv force`.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Force {
    /// Takes the directory and the peers from the file of `vsr-kv serve`.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// The directory of the replica; with --from an empty one.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Where another member listened: it is asked first whether it is alive. With --from: the address that the new replica will have.
    #[arg(long, value_name = "ID=HOST:PORT")]
    pub peer: Vec<Peer>,
    /// Begins a new group with a copy, and leaves the group that it is of alone: a snapshot out of a replica's directory, or a copy of the
    /// directory.
    #[arg(long, value_name = "PATH")]
    pub from: Option<PathBuf>,
    /// Does not ask before it begins.
    #[arg(long)]
    pub yes: bool,
}

/// The flags of `vsr-kv restore`.
#[derive(Clone, Debug, clap::Args)]
pub struct Restore {
    /// The backup; `-` reads it from standard input.
    #[arg(long, value_name = "FILE")]
    pub from: PathBuf,
    /// An empty directory, for the first replica of the new group.
    #[arg(long, value_name = "DIR")]
    pub data: PathBuf,
    /// Who this replica is, and where it will listen for the others.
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
    /// There is no replica.
    #[error("{} is not the directory of a replica", path.display())]
    NoReplica {
        /// The directory.
        path: PathBuf,
    },
    /// The directory cannot be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The new group cannot be made.
    #[error(transparent)]
    Replica(#[from] ReplicaError),
    /// Somebody has to be asked, and nobody knows where.
    #[error("{} may be alive, and must be asked first: say where each listened, with --peer {}=HOST:PORT", names(ids), ids[0].0)]
    Unasked {
        /// Who.
        ids: Vec<ReplicaId>,
    },
    /// The group can go on by itself.
    #[error(
        "{} answer{}, and with this replica that is a majority of the group: start this one instead, and replace the lost ones with VSR.REPLACE. If the group does not recover, stop all replicas and repeat the command",
        names(ids), if ids.len() == 1 { "s" } else { "" }
    )]
    Alive {
        /// Who answers.
        ids: Vec<ReplicaId>,
    },
    /// Replicas of the cluster are running, and may serve.
    #[error(
        "still running: {}. Nothing was changed. If the group serves, start this replica instead, or let it join with an empty directory. Otherwise stop \
         all replicas, compare them with `vsr-kv inspect`, and force the best one",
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
    #[error("the restore into {} is unfinished: run `vsr-kv restore` again", path.display())]
    UnfinishedRestore {
        /// The directory.
        path: PathBuf,
    },
    /// There is nobody to do without.
    #[error("{id} is a group of its own already: start it, and let others join it")]
    Alone {
        /// The replica.
        id: ReplicaId,
    },
    /// A new group needs a directory of its own.
    #[error("{} holds a replica already: `vsr-kv inspect` shows which. To restore, give an empty directory with --data", path.display())]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// The address of the new replica was not given.
    #[error("say who the new replica is and where it will listen, with one --peer ID=HOST:PORT")]
    NoAddress,
    /// The person has said no.
    #[error("nothing was changed")]
    Declined,
    /// The answer cannot be read.
    #[error("the answer cannot be read: give --yes, where nobody can be asked ({0})")]
    NoAnswer(io::Error),
}

fn names(ids: &[impl Display]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ")
}

/// `, with history 0123456789abcdef`, or nothing for a group of an earlier release.
fn with_history(record: &Record) -> String {
    let history = record.membership.as_ref().and_then(Membership::history);
    history.map_or_else(String::new, |history| format!(", with history {history}"))
}

fn confirm() -> Result<(), OfflineError> {
    print("Type `yes` to continue: ");
    let mut answer = String::new();
    match io::stdin().read_line(&mut answer).map_err(OfflineError::NoAnswer)? {
        0 => {
            Err(OfflineError::NoAnswer(io::Error::other("standard input is closed, so nothing was changed")))
        }
        _ if answer.trim() == "yes" => Ok(()),
        _ => Err(OfflineError::Declined),
    }
}
