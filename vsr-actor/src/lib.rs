//! Replicated actors and workflows for tokio, built on Viewstamped Replication (VSR).
//!
//! You write [actors and workflows](actors), or one deterministic [`StateMachine`], and this crate
//! runs them on a *group* of replicas. Each replica is a tokio task that owns its state. One of
//! them, the *primary*, orders the operations. The others are *backup replicas*, and one of them
//! takes over if the primary fails. The group stays available while a majority of its replicas is
//! running and connected.
//!
//! - [`actors`] hosts millions of small objects by key in one group, with timers, messages, effects
//!   and events. Its workflows are async functions that continue after a crash.
//! - [`Client`] sends operations and reads, and handles retries and failover. Operations are linearizable.
//!   Each one is executed at most once, and a reply means that it was executed exactly once.
//! - [`RemoteClient`] does the same from a process without a replica, through the replicas' [`ClientPort`]s.
//! - [`Cluster`] runs a whole group in one process, for embedding and for tests.
//! - [`ReplicaBuilder`] starts a single replica, with a [`Transport`] such as [`Tcp`] and a [`LogStorage`]
//!   such as [`FileLog`]. [`Config`] holds its settings.
//! - [`VsrServer`] adds callbacks to a state machine: calls, casts, infos and timers.
//! - [`Node`] hosts replicas of many groups over one transport, and [`Supervisor`] restarts replicas that
//!   fail.
//! - [`observe`] covers tracing events and metrics, and [`linearizability`] checks the histories that a test
//!   records.
//!
//! The protocol itself is in [`vsr_core`], which does no I/O.
#![deny(missing_docs)]

pub mod actors;
mod callbacks;
mod client;
mod codec;
mod config;
mod cow_map;
mod error;
mod guard;
mod hosting;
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
    Stop, Timer, VsrServer,
};
pub use client::read_job::{Stale, Token};
pub use client::{Client, PrimaryChanges, PrimaryHint, Query, RequestId, Ticket};
pub use codec::PayloadError;
pub use config::{ClientConfig, Config, ConfigError, Mailboxes};
pub use cow_map::{CowMap, CowMapIter, MapKey};
pub use error::{AlreadyRunning, ClusterError, ErrorChain, Outcome, ReplicaError, RequestError};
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
#[expect(deprecated, reason = "programs that use the previous name must keep compiling")]
pub use replica::builder::Builder;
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
pub use storage::{
    Appended, Durability, FileLog, Inspection, LogStorage, MemoryStage, MemoryStorage, Persisted,
    Stage, StorageError, remove_large_file,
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

/// Makes the marked methods of an `impl` block an [actor](actors::Actor).
///
/// ```
/// use vsr_actor::actors::{TestActor, prelude::*};
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Ledger { cents: u64 }
///
/// #[vsr_actor::actor(name = "ledger")]
/// impl Ledger {
///     #[message]
///     fn post(&mut self, cents: u64) -> Result<u64, String> {
///         self.cents = self.cents.checked_add(cents).ok_or("too much money")?;
///         Ok(self.cents)
///     }
///
///     #[query]
///     fn total(&self) -> u64 { self.cents }
/// }
///
/// assert_eq!(TestActor::<Ledger>::new("ada").invoke(Post { cents: 5 }), Ok(Ok(5)));
/// ```
///
/// Each marked method gets a struct with its name, its parameters and its visibility, such as `Post { cents }`.
/// If that name is taken, give the mark another, as in `#[query(struct = GetStatus)]`.
///
/// | mark | signature | its struct is for | options |
/// |---|---|---|---|
/// | `#[message]` | `&mut self`, optionally `cx: &mut ActorContext<Self>`, and owned values | [`invoke`](actors::ActorRef::invoke) and [`tell`](actors::ActorContext::tell) | `name`, `since`, `positional` |
/// | `#[query]` | `&self`, and owned values | [`query`](actors::ActorRef::query) | `name`, `positional` |
/// | `#[index]` | `&self`, and optionally `key: &str`. It returns the [keys](actors::reads::Index::keys) | [`find`](actors::ActorSystem::find) | `name`, `revision` |
///
/// A message is stored as a variant of the enum `LedgerMessage`, with the names of its parameters. `name = "Post"`
/// keeps the stored name of a renamed method, and `since = 2` is the version that introduces it. `positional` stores a
/// tuple or unit variant, as a hand-written actor may have. Attributes of serde on a parameter apply to its field.
///
/// The block needs a [`name`](actors::Actor::NAME). It may have `event = T` for [`Publish`](actors::Publish),
/// `derive(…)` for the structs and the enum, and `crate = path` if this crate was renamed. Its constants and the
/// unmarked functions `upgrade`, `introduced_in` and `reads` belong to the trait `Actor`.
pub use vsr_macros::actor;

/// Makes an `impl` block with an `async fn run` a [workflow](actors::workflows).
///
/// ```
/// use vsr_actor::actors::{prelude::*, workflows::*};
///
/// struct App { sender: String }
///
/// #[derive(Serialize, Deserialize)]
/// struct Welcome { to: String }
///
/// #[vsr_actor::workflow(name = "welcome")]
/// impl Welcome {
///     async fn run(self, cx: WorkflowContext<Self>, app: &'static App) -> Result<(), WorkflowError> {
///         cx.step_with("mail", self.to, async move |to, _| Ok(println!("{} greets {to}", app.sender))).await
///     }
/// }
///
/// let app: &'static App = Box::leak(Box::new(App { sender: "the shop".into() }));
/// let effects: Effects = Actors::<Run<Welcome>>::workflows(app);
/// ```
///
/// The third parameter is optional, and receives the [resources](actors::Actors::workflows). The options are `name`,
/// `state = T`, `signal = T`, and `derive(…)` and `crate` as for an [actor](macro@actor).
///
/// `#[update]` marks an [update](actors::workflows::WorkflowUpdate), which takes `state: &mut T` and returns a `Result`.
/// `#[query]` and `#[index]` take `run: &Run<Self>`. Constants and the unmarked functions `introduced_in`,
/// `signal_introduced_in` and `reads` belong to the trait [`Workflow`](actors::workflows::Workflow).
pub use vsr_macros::workflow;

/// Spawns `future` on `runtime` and blocks until it has finished.
///
/// # Panics
/// If `future` panics, or if this is called from within a runtime.
#[deprecated(note = "the log's own thread does all flushes; use `Runtime::block_on`")]
pub fn with_inline_flushes<F>(runtime: &tokio::runtime::Runtime, future: F) -> F::Output
where
    F: Future<Output: Send> + Send + 'static,
{
    runtime
        .block_on(runtime.spawn(future))
        .unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

/// The items that most programs need.
///
/// The prelude re-exports `tokio`, so `#[tokio::main]` works without a direct dependency on tokio. The derive
/// macros of serde still need a dependency on serde.
pub mod prelude {
    pub use crate::{
        Client, Cluster, Commit, Context, HandleCall, HandleCast, HandleInfo, Next, Record,
        ReplyToken, Snapshot, StateMachine, Stop, VsrServer, delegate_snapshot,
    };
    pub use serde::{Deserialize, Serialize};
    pub use tokio;
}

#[doc(hidden)]
#[deprecated(note = "renamed to `encoding`")]
pub mod forms {
    pub use crate::encoding::*;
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
