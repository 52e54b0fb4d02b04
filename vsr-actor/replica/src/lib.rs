//! A replicated state machine for tokio, built on Viewstamped Replication (VSR).
//!
//! Each replica is a tokio task that owns its state. It receives protocol messages, client requests and timers over
//! channels, and calls three methods:
//!
//! | Method | Trait | What it does |
//! |---|---|---|
//! | [`handle_commit`](StateMachine::handle_commit) | [`StateMachine`] | applies a committed operation, and returns the reply |
//! | [`send_vsr`](VsrServer::send_vsr) | [`VsrServer`] | sends a protocol message to a peer, if you carry them yourself |
//! | [`send_reply`](VsrServer::send_reply) | [`VsrServer`] | sends a reply, if you answer your own clients |
//!
//! This program replicates a counter on three replicas in one process:
//!
//! ```
//! use vsr_replica::prelude::*;
//!
//! #[derive(Default, Serialize, Deserialize)]
//! struct Counter { total: i64 }
//!
//! impl StateMachine for Counter {
//!     type Operation = i64;
//!     type Reply = i64;
//!
//!     fn handle_commit(&mut self, _commit: &Commit, add: i64) -> i64 {
//!         self.total += add;
//!         self.total
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let cluster = Cluster::in_process(3, Counter::default).await?;
//! let counter = cluster.client();
//! assert_eq!(counter.request(5).await?, 5);
//!
//! cluster.crash(cluster.primary().await?).await?;
//! assert_eq!(counter.request(7).await?, 12);
//! # Ok(cluster.shutdown().await?)
//! # }
//! ```
//!
//! For durable actors and workflows, depend on `vsr-actor` instead. It re-exports everything here.
//!
//! # How it runs
//!
//! Your code runs on a *group* of replicas. One of them, the *primary*, orders the operations. The others are
//! *backup replicas*, and one of them takes over if the primary fails. The group stays available while a majority of
//! its replicas is running and connected.
//!
//! Operations are linearizable. Each one is committed at most once, however often the client retries it, and a
//! reply means that it was committed. Every replica applies it, so `handle_commit` must be deterministic.
//!
//! # Where to go
//!
//! | To | See |
//! |---|---|
//! | send operations and reads | [`Client`], which handles retries and failover |
//! | do so from a process without a replica | [`RemoteClient`], which connects to each replica's [`ClientPort`] |
//! | run a whole group in one process | [`Cluster`] |
//! | start one replica inside your own program | [`ReplicaBuilder`] and [`Config`] |
//! | run a service with a command line and an admin port | the crate `vsr-server` |
//! | connect replicas | [`Tcp`], or your own [`Transport`] |
//! | store the log | [`FileLog`], or your own [`LogStorage`] |
//! | host many groups, and restart replicas that fail | [`Node`] and [`Supervisor`] |
//! | collect tracing events and metrics | [`observe`] |
//! | test your code | [`linearizability`], and the simulator in the crate `vsr-test` |
//! | use the protocol alone, without I/O | [`vsr_core`] |
//!
//! # Cargo features
//!
//! None is enabled by default.
//!
//! | Feature | Enables |
//! |---|---|
//! | `tls` | Authentication and encryption: `PeerSecurity` between replicas, and secrets and certificates in [`ClientSecurity`]. |
//! | `opentelemetry` | A request continues the current span of `tracing-opentelemetry`, without [`Client::with_trace`]. |
//! | `prometheus-text` | `observe::prometheus`, which renders the metrics as text for your own HTTP server. |
//! | `prometheus` | The same, and an HTTP endpoint that serves them. |
//!
//! The features `archive`, `disk` and `inject` are for the crates above this one. A [`FileLog`] needs none of them.
#![deny(missing_docs)]
#![cfg_attr(docsrs, feature(doc_cfg))]

// The modules are layers. docs/internals/architecture.md has their order, and tests/docs/imports checks it.
#[cfg(feature = "archive")]
#[doc(hidden)]
pub mod archive;
mod callbacks;
mod client;
mod codec;
mod config;
mod cow_map;
mod error;
mod guard;
mod hosting;
#[doc(hidden)]
pub mod internal;
pub mod linearizability;
pub mod observe;
mod remote;
mod replica;
mod state_machine;
mod storage;
mod transport;
mod util;

pub use callbacks::{
    CallError, Context, HandleCall, HandleCast, HandleInfo, Next, PeerState, ReplyToken, ServerRef,
    Timer, VsrServer,
};
pub use client::read_job::{Stale, Token};
pub use client::{Client, PrimaryChanges, Query, Ticket};
pub use codec::PayloadError;
pub use config::{ClientConfig, Config, ConfigError, Mailboxes};
pub use cow_map::{CowMap, CowMapIter, MapKey};
pub use error::{
    AlreadyRunning, ClusterError, ErrorChain, Outcome, PrimaryHint, ReplicaError, RequestError,
    RequestId, Stop, StorageError,
};
pub use hosting::cluster::{Cluster, ClusterBuilder};
pub use hosting::node::{
    Node, NodeError, NodeNetwork, NodeTransport, Registry, RegistryError, Reopened, Routed,
    StoredGroup,
};
pub use hosting::supervisor::{
    Child, Handles, Restart, Supervisor, SupervisorBuilder, SupervisorConfig, SupervisorError,
};
pub use observe::{Observer, Record};
pub use remote::{
    ClientListener, ClientPort, ClientSecurity, ConnectError, PortConfig, Queries, RemoteClient,
    RemoteClientBuilder,
};
pub use replica::backup::{Backup, BackupError};
pub use replica::builder::ReplicaBuilder;
pub use replica::dump::{Callbacks, Depths, Dump};
pub use replica::handle::Handle;
pub use replica::members::{Members, WatchMembers};
pub use replica::status::{Health, NotReady, Status, StatusStream, WatchStatus};
#[doc(hidden)]
pub use state_machine::encoding;
pub use state_machine::machine::{Commit, StateMachine};
pub use state_machine::payload::{Payload, Raw};
pub use state_machine::replies::{InProcessReplies, Replies, ReplyTo, Waiting};
pub use state_machine::snapshot::{Frozen, Snapshot};
#[cfg_attr(not(promised_api), doc(hidden))]
pub use storage::remove_large_file;
pub use storage::{
    Appended, Durability, FileLog, Inspection, LogStorage, MemoryStage, MemoryStorage, Persisted,
    Stage,
};
#[cfg(feature = "tls")]
#[doc(hidden)]
pub use transport::pki;
#[cfg(feature = "tls")]
pub use transport::security::{CertificateFiles, PeerProof, PeerSecurity, Secured, SecurityError};
pub use transport::{
    Transport,
    in_process::{InProcessNetwork, Rule, Verdict},
    link::LinkSpeed,
    tcp::{
        AddressBook, AddressError, ConnectionError, Deliver, Delivery, DnsAddresses, FrameError,
        HandshakeError, PeerRefusal, Probe, Side, StaticAddresses, Tcp, TcpConfig, TcpConfigError,
        TcpConnection, TcpError, TcpPeer, TcpTransport, identify, identify_for, probe,
    },
};
pub use util::background_drop::free_aside;
pub use vsr_core;
pub use vsr_core::{
    Change, ChangeError, FaultTolerance, HandOverError, Limits, Membership, Message, OpNumber,
    PeerFlow, Place, ReplicaId, ReplicatedLimits, StatusName, TraceContext, ViewNumber,
};

/// The items that most programs need.
///
/// The prelude re-exports `tokio`, so `#[tokio::main]` works without a direct dependency on tokio. The derive
/// macros of serde still need a dependency on serde.
pub mod prelude {
    #[doc(no_inline)]
    pub use crate::{
        Client, Cluster, Commit, Context, HandleCall, HandleCast, HandleInfo, Next, Record,
        ReplyToken, Snapshot, StateMachine, Stop, VsrServer, delegate_snapshot,
    };
    #[doc(no_inline)]
    pub use serde::{Deserialize, Serialize};
    #[doc(no_inline)]
    pub use tokio;
}

/// The state machine of the examples in this documentation.
#[doc(hidden)]
pub mod doc_example {
    use crate::{Commit, StateMachine, VsrServer};
    use serde::{Deserialize, Serialize};

    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    pub struct Counter {
        pub total: i64,
    }

    impl StateMachine for Counter {
        type Operation = i64;
        type Reply = i64;

        fn handle_commit(&mut self, _commit: &Commit, add: i64) -> i64 {
            self.total += add;
            self.total
        }
    }

    impl VsrServer for Counter {}
}
