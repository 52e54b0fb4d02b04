//! Replicated actors and workflows for tokio, built on Viewstamped Replication (VSR).
//!
//! # What you implement
//!
//! - **An actor** is a small durable object with a key, such as an account. Put [`#[actor]`](macro@actor) on an
//!   `impl` block, which implements [`Actor`](actors::Actor).
//! - **A workflow** is an `async fn` that continues after a crash. Put [`#[workflow]`](macro@workflow) on an `impl`
//!   block, which implements [`Workflow`](actors::workflows::Workflow). If a failure must undo earlier work, use
//!   [`#[saga]`](macro@saga) instead.
//! - **A [`StateMachine`]** replicates one deterministic value, without actors. Every replica applies each
//!   committed operation with [`handle_commit`](StateMachine::handle_commit).
//! - **A [`VsrServer`]** adds callbacks to a state machine. Override [`send_vsr`](VsrServer::send_vsr) to carry the
//!   messages between replicas yourself, and [`send_reply`](VsrServer::send_reply) to answer your own clients.
//!
//! This program runs an actor on three replicas in one process:
//!
//! ```
//! use vsr_actor::actors::prelude::*;
//!
//! #[derive(Default, Serialize, Deserialize)]
//! struct Account { cents: u64 }
//!
//! #[vsr_actor::actor(name = "account")]
//! impl Account {
//!     #[transaction]
//!     fn deposit(&mut self, cents: u64) -> Result<u64, String> {
//!         self.cents = self.cents.checked_add(cents).ok_or("too much money")?;
//!         Ok(self.cents)
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let cluster = Cluster::in_process(3, Actors::<Account>::default).await?;
//! let ada = ActorSystem::new(cluster.client()).actor::<Account>("ada");
//! assert_eq!(ada.invoke(Deposit { cents: 5 }).await?, Ok(5));
//! # Ok(cluster.shutdown().await?)
//! # }
//! ```
//!
//! Everything but [`actors`] and its three attributes is re-exported from the crate `vsr-replica`, which builds sooner
//! on its own. Where an example imports from `vsr_replica`, you can write `vsr_actor`.
//!
//! # How it runs
//!
//! Your code runs on a *group* of replicas. Each replica is a tokio task that owns its state. One of them, the
//! *primary*, orders the operations. The others are *backup replicas*, and one of them takes over if the primary
//! fails. The group stays available while a majority of its replicas is running and connected.
//!
//! Operations are linearizable. Each one is committed at most once, however often the client retries it, and a
//! reply means that it was committed. An actor's handler may run again after a failover, but only one of its runs
//! counts. So a handler leaves its I/O to [effects](actors::Effects).
//!
//! # Where to go
//!
//! | To | See |
//! |---|---|
//! | call actors and start workflows | [`ActorSystem`](actors::ActorSystem) |
//! | use timers, messages between actors, effects, events and indexes | [`actors`] |
//! | write a workflow or a saga | [`actors::workflows`], [`actors::workflows::saga`] |
//! | send operations and reads to a state machine | [`Client`], which handles retries and failover |
//! | do so from a process without a replica | [`RemoteClient`], which connects to each replica's [`ClientPort`] |
//! | run a whole group in one process | [`Cluster`] |
//! | run a service with a command line and an admin port | the crate `vsr-server` |
//! | start one replica inside your own program | [`ReplicaBuilder`] and [`Config`] |
//! | connect replicas | [`Tcp`], or your own [`Transport`] |
//! | store the log | [`FileLog`], or your own [`LogStorage`] |
//! | host many groups, and restart replicas that fail | [`Node`] and [`Supervisor`] |
//! | collect tracing events and metrics | [`observe`] |
//! | test your code | [`TestActor`](actors::TestActor), [`TestWorkflow`](actors::workflows::TestWorkflow), [`linearizability`], and the simulator in the crate `vsr-test` |
//! | use the protocol alone, without I/O | [`vsr_core`] |
//!
//! # Cargo features
//!
//! | Feature | Default | Enables |
//! |---|---|---|
//! | `disk` | yes | The storage engine that keeps actors on disk. |
//! | `tls` | no | Authentication and encryption: `PeerSecurity` between replicas, and secrets and certificates in [`ClientSecurity`]. |
//! | `opentelemetry` | no | Calls, handlers, effects and steps become spans of the caller's trace, if your subscriber has a layer of `tracing-opentelemetry`. |
//! | `prometheus-text` | no | `observe::prometheus`, which renders the metrics as text for your own HTTP server. |
//! | `prometheus` | no | The same, and an HTTP endpoint that serves them. |
//!
//! The features `inject` and `json` are internal to this library's crates, and add no documented item.
#![deny(missing_docs)]
#![cfg_attr(docsrs, feature(doc_cfg))]

pub mod actors;

pub use vsr_core;
pub use vsr_core::{
    Change, ChangeError, FaultTolerance, HandOverError, Limits, Membership, Message, OpNumber,
    PeerFlow, Place, ReplicaId, ReplicatedLimits, StatusName, TraceContext, ViewNumber,
};
#[doc(inline)]
pub use vsr_replica::{
    AddressBook, AddressError, AlreadyRunning, Appended, Backup, BackupError, CallError, Callbacks,
    Child, Client, ClientConfig, ClientListener, ClientPort, ClientSecurity, Cluster,
    ClusterBuilder, ClusterError, Commit, Config, ConfigError, ConnectError, ConnectionError,
    Context, CowMap, CowMapIter, Deliver, Delivery, Depths, DnsAddresses, Dump, Durability,
    ErrorChain, FileLog, FrameError, Frozen, Handle, HandleCall, HandleCast, HandleInfo, Handles,
    HandshakeError, Health, InProcessNetwork, InProcessReplies, Inspection, LinkSpeed, LogStorage,
    Mailboxes, MapKey, Members, MemoryStage, MemoryStorage, Next, Node, NodeError, NodeNetwork,
    NodeTransport, NotReady, Observer, Outcome, Payload, PayloadError, PeerRefusal, PeerState,
    Persisted, PortConfig, PrimaryChanges, PrimaryHint, Probe, Queries, Query, Raw, Record,
    Registry, RegistryError, RemoteClient, RemoteClientBuilder, Reopened, ReplicaBuilder,
    ReplicaError, Replies, ReplyTo, ReplyToken, RequestError, RequestId, Restart, Routed, Rule,
    ServerRef, Side, Snapshot, Stage, Stale, StateMachine, StaticAddresses, Status, StatusStream,
    Stop, StorageError, StoredGroup, Supervisor, SupervisorBuilder, SupervisorConfig,
    SupervisorError, Tcp, TcpConfig, TcpConfigError, TcpConnection, TcpError, TcpPeer,
    TcpTransport, Ticket, Timer, Token, Transport, Verdict, VsrServer, Waiting, WatchMembers,
    WatchStatus, delegate_snapshot, free_aside, identify, identify_for, linearizability, observe,
    prelude, probe, remove_large_file,
};
#[cfg(feature = "tls")]
#[doc(inline)]
pub use vsr_replica::{CertificateFiles, PeerProof, PeerSecurity, Secured, SecurityError};

#[cfg(feature = "tls")]
#[doc(hidden)]
pub use vsr_replica::pki;
#[doc(hidden)]
pub use vsr_replica::{doc_example, encoding};

use vsr_replica::internal::{codec, guard, telemetry, util};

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
///     #[transaction]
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
/// | `#[transaction]` | the same with `tx: &mut` [`Transaction<Self>`](actors::Transaction). It returns a `Result`, whose `Err` changes nothing | [`invoke`](actors::ActorRef::invoke), also [in another transaction](actors::Transaction::invoke) | as for a message |
/// | `#[query]` | `&self`, and owned values | [`query`](actors::ActorRef::query) | `name`, `positional` |
/// | `#[index]` | `&self`, and optionally `key: &str`. It returns the [keys](actors::reads::Index::keys) | [`find`](actors::ActorSystem::find) | `name`, `revision` |
///
/// A method's parameter of the type `&mut Transaction<Self>` needs no import.
///
/// A message or a transaction is stored as a variant of the enum `LedgerMessage`, with the names of its parameters. `name = "Post"`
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
/// use std::sync::Arc;
/// use vsr_actor::actors::{prelude::*, workflows::*};
///
/// struct App { sender: String }
///
/// #[derive(Serialize, Deserialize)]
/// struct Welcome { to: String }
///
/// #[vsr_actor::workflow(name = "welcome")]
/// impl Welcome {
///     async fn run(self, cx: WorkflowContext<Self>, app: Arc<App>) -> Result<(), WorkflowError> {
///         cx.step_with("mail", self.to, async move |to, _| Ok(println!("{} greets {to}", app.sender))).await
///     }
/// }
///
/// let app = Arc::new(App { sender: "the shop".into() });
/// let effects: Effects = Actors::<Run<Welcome>>::workflows(app);
/// ```
///
/// The options are `name`, `state = T`, `signal = T`, and `derive(…)` and `crate` as for an [actor](macro@actor).
///
/// The third parameter is optional, and receives the [resources](actors::Actors::workflows). If its type is written as
/// `Arc<…>`, each `move` closure in `run` that uses it gets a clone. If closures are nested, as in a `map` that makes steps,
/// give the outer one `move` too. Clone it yourself in these cases:
///
/// - `run` has another variable with the same name, even from `let app = app.clone()`.
/// - The closure is inside a macro other than `vec!`, `join!` and `try_join!`, or uses the `Arc` only inside `json!`.
/// - The closure is an argument, but not the last one, or not the only closure.
///
/// `#[update]` marks an [update](actors::workflows::WorkflowUpdate), which takes `state: &mut T` and returns a `Result`.
/// `#[query]` and `#[index]` take `run: &Run<Self>`. Constants and the unmarked functions `introduced_in`,
/// `signal_introduced_in`, `fairness_key` and `reads` belong to the trait [`Workflow`](actors::workflows::Workflow).
pub use vsr_macros::workflow;

/// Makes an `impl` block with an `async fn run` a [saga](mod@actors::workflows::saga), which runs once for each key.
///
/// ```
/// use vsr_actor::actors::{prelude::*, workflows::saga::*};
///
/// # async fn post(_: u64, _: Attempt) -> Result<Result<(), String>, EffectError> { Ok(Ok(())) }
/// #[derive(Serialize, Deserialize)]
/// struct Order { cents: u64 }
///
/// #[vsr_actor::saga(name = "order")]
/// impl Order {
///     async fn run(self, mut cx: Saga<Self>) -> Result<(), Aborted> {
///         let Self { cents } = self;
///         cx.undoable(step("charge", cents, post), move |()| step("refund", cents, post)).await?;
///         cx.irreversible(step("ship", cents, post)).await
///     }
/// }
/// ```
///
/// This is [`#[workflow]`](macro@workflow), with the same options and marks, but with three other defaults:
///
/// - The keys of its steps follow from its own key ([`UNIQUE_KEYS`](actors::workflows::Workflow::UNIQUE_KEYS)), so
///   a provider recognises a saga that is started again after a restore.
/// - Its key stays taken permanently ([`KEY_RETENTION`](actors::workflows::Workflow::KEY_RETENTION)), so a late
///   repeat of its start does nothing.
/// - It refuses a value with a field that may have been renamed ([`MIGRATION`](actors::workflows::Workflow::MIGRATION)).
///
/// `#[workflow]` also accepts a `run` that takes a `Saga`. If you change from one attribute to the other, running
/// sagas keep the keys of their steps.
pub use vsr_macros::saga;

/// The former name of [`ReplicaBuilder`].
#[deprecated(note = "renamed to `ReplicaBuilder`")]
pub type Builder<M> = ReplicaBuilder<M>;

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

#[doc(hidden)]
#[deprecated(note = "renamed to `encoding`")]
pub mod forms {
    pub use crate::encoding::*;
}
