//! The kinds of commands that the store does not execute. The server interprets them.

/// A command that the connection answers itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Local {
    Auth,
    Client,
    Command,
    Config,
    Echo,
    Hello,
    Info,
    Members,
    Ping,
    Quit,
    Read,
    Reset,
    Role,
    Script,
    Select,
    Status,
    Time,
}

/// A command that controls a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
}

/// Where a script comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// `EVAL`: the request has its text.
    Text,
    /// `EVALSHA`: the request has its SHA1.
    Digest,
}

/// A change of the membership or of the primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Starts a replica on an empty disk that waits to be added. Dev mode only.
    Join(u64),
    /// Adds a waiting replica as a learner.
    Add {
        /// The replica's id.
        id: u64,
        /// Its peer address. Empty in dev mode.
        address: String,
    },
    /// Promotes a learner to a voter.
    Promote(u64),
    /// Removes a replica.
    Remove(u64),
    /// Replaces a member. If both ids are equal, a replica with new storage replaces the lost one.
    Replace {
        /// The member that leaves.
        old: u64,
        /// The replica that replaces it.
        new: u64,
    },
    /// Changes the peer address of a member.
    Move {
        /// The member's id.
        id: u64,
        /// Its new peer address.
        address: String,
    },
    /// Makes a replica the primary.
    Lead(u64),
}

/// Injects or repairs a fault in dev mode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Control {
    /// Crashes a replica, which loses its memory.
    Crash(u64),
    /// Restarts a crashed replica.
    Restart(u64),
    /// Partitions the network into these groups. Replicas that are not listed form one more.
    Partition(Vec<Vec<u64>>),
    /// Cuts the primary off from all other replicas.
    IsolatePrimary,
    /// Removes all partitions.
    Heal,
}
