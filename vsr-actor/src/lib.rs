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
mod codec;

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
    probe,
};
// Inlined, it would bring all of tokio into this crate's documentation.
#[doc(no_inline)]
pub use vsr_replica::prelude;
#[cfg_attr(not(promised_api), doc(hidden))]
pub use vsr_replica::remove_large_file;
#[cfg(feature = "tls")]
#[doc(inline)]
pub use vsr_replica::{CertificateFiles, PeerProof, PeerSecurity, Secured, SecurityError};

#[cfg(feature = "archive")]
#[doc(hidden)]
pub use vsr_replica::archive;
#[cfg(feature = "tls")]
#[doc(hidden)]
pub use vsr_replica::pki;
#[doc(hidden)]
pub use vsr_replica::{doc_example, encoding};

use vsr_replica::internal::{guard, telemetry, util};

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
/// Each marked method gets a struct with its name and its parameters, such as `Post { cents }`. The
/// enum `LedgerMessage` has a variant for each message and transaction.
///
/// The attribute is also in `vsr_server::prelude`. `docs/actors.md` introduces actors.
///
/// # Marks
///
/// | mark | the method takes | and returns |
/// |---|---|---|
/// | `#[transaction]` | `&mut self`, optionally `tx: &mut Transaction<Self>`, and owned values | a `Result`. `Err` drops all changes of the [transaction](actors::Transaction). |
/// | `#[message]` | `&mut self`, optionally `cx: &mut ActorContext<Self>`, and owned values | any reply. Its changes are committed even with an `Err`. |
/// | `#[query]` | `&self`, and owned values | the answer to a [query](actors::ActorRef::query) |
/// | `#[index]` | `&self`, and optionally the actor key as `key: &str` | the [index keys](actors::reads::Index::keys) under which [`find`](actors::ActorSystem::find) lists the actor |
///
/// A marked method cannot be `async` or generic. Its parameter of the type `&mut Transaction<Self>`
/// needs no import. Attributes of serde on a parameter apply to its field in the struct.
///
/// A struct is as visible as its method, so make a method `pub` if other modules call it. The
/// actor's type must be at least as visible.
///
/// Methods without a mark stay ordinary methods, except for `upgrade`, `introduced_in` and `reads`.
/// Those belong to the trait [`Actor`](actors::Actor), and so do all constants in the block, such
/// as `SINCE`. Put your own constants outside the block.
///
/// # Options of the attribute
///
/// | option | meaning |
/// |---|---|
/// | `name = "ledger"` | The name under which the actors are stored, and which commands and routes use. It is required, and must never change. |
/// | `event = Posted` | The type of the events that [`publish`](actors::ActorContext::publish) takes. |
/// | `derive(Debug, JsonSchema)` | Derives for the structs and the enum. The gateway needs `JsonSchema`. |
/// | `crate = path` | The path of this crate, if you have renamed it. |
///
/// # Options of a mark
///
/// | option | for | meaning |
/// |---|---|---|
/// | `struct = GetTotal` | all marks | Gives the struct another name. That changes nothing that is stored. |
/// | `name = "Post"` | all marks | Keeps the stored name of a renamed method. |
/// | `since = 2` | messages and transactions | The version that introduces the method. |
/// | `revision = 1` | indexes | Raise it when the method [returns other index keys](actors::reads::Index::REVISION). |
/// | `positional` | all but indexes | Encodes the parameters without their names, as in a tuple or unit variant. |
///
/// You need `struct` if the name is taken, as when two actors in one module both have a method
/// `open`. So does a method `result`, whose struct would hide Rust's `Result`.
///
/// # Calling a method
///
/// Suppose that the ledger also has a `#[message]` named `close_books`, which returns nothing:
///
/// | from | write |
/// |---|---|
/// | a client, or a `TestActor` | [`ledger.invoke(Post { cents })`](actors::ActorRef::invoke) |
/// | a transaction of another actor | [`tx.invoke(key, Post { cents })`](actors::Transaction::invoke), which returns the reply |
/// | another actor, without a reply | [`cx.tell(key, CloseBooks)`](actors::ActorContext::tell) |
/// | another actor, with a later reply | [`cx.ask`](actors::ActorContext::ask) |
/// | a timer, or an effect's `into_message` | `CloseBooks.into()`, which makes a `LedgerMessage`. The reply is dropped, but see [`DeadLetter`](actors::DeadLetter) for an `Err`. |
/// | a saga | `invoke(key, Post { cents })`, passed to a role such as `cx.undoable` |
/// | a plain workflow | `cx.invoke(key, Post { cents })`, or `cx.tell(key, CloseBooks)` |
/// | HTTP | `POST /ledger/post` after the gateway's `try_invoke::<Post>()`, and `/ledger/close-books` after `invoke::<CloseBooks>()` |
/// | the command line | `shop actors send ledger sales '{"Post": {"cents": 5}}'` |
///
/// # What is stored
///
/// A message is stored with the names of its method and parameters. In JSON, that is
/// `{"Post": {"cents": 5}}` or `{"CloseBooks": {}}`. A reply is stored as the bare value, such as
/// `{"Ok": 5}`.
///
/// Timers, queues, the journals of workflows and idempotency keys keep such values across a deploy.
/// So renaming a method or a parameter changes a stored type, while reordering them or renaming the
/// Rust type does not. `docs/change-an-actor.md` shows how to make each change.
///
/// # Hand-written actors
///
/// You can also [implement `Actor` by hand](actors#an-actor-without-the-attribute). Such an actor
/// has one message type and one reply type, and is called with
/// [`request`](actors::ActorRef::request) instead of `invoke`. To list it in a type on which you
/// call [`workflows`](actors::Actors::workflows), add `impl<R> WorkflowList<R> for Account {}`.
///
/// If its message is an enum with serde's default tags and no aliases, you can port it to this
/// attribute without a new version:
///
/// 1. Make each variant a method. Mark tuple and unit variants `#[message(positional)]`, and never
///    add or reorder their parameters.
/// 2. Keep the old reply type for each method whose reply may be stored. If your groups may skip
///    versions, allow that in [`MIGRATION`](actors::Actor::MIGRATION), as
///    `examples/orders/src/domain/product.rs` does.
/// 3. In workflows, replace `call` with `invoke`, and `send` with `tell` where the method returns
///    nothing. They record the same operations, so running workflows continue. The command
///    `workflows check` confirms that.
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
/// The type of the block is the workflow's input, and `run` is its code. It takes a
/// [`WorkflowContext`](actors::workflows::WorkflowContext), and fails with a
/// [`WorkflowError`](actors::workflows::WorkflowError). If a failure must undo earlier work, use
/// [`#[saga]`](macro@saga) instead.
///
/// List the workflow as `Run<Welcome>` among the actor types.
/// [`Actors::workflows`](actors::Actors::workflows) then returns the [`Effects`](actors::Effects)
/// that run all listed workflows. Add the effects of your actors to the result, as in
/// `App::workflows(app).on(charge)`.
///
/// A client starts the workflow through [`ActorSystem::workflow`](actors::ActorSystem::workflow),
/// and a transaction with [`tx.try_start(key, input)`](actors::Transaction::try_start).
///
/// # Options
///
/// | option | meaning |
/// |---|---|
/// | `name = "welcome"` | The stored name, which is the only required option. |
/// | `state = Plan` | The type of the state, which callers can read and update. |
/// | `signal = T` | The type of the signals that `cx.signal` receives. |
/// | `derive(…)` and `crate = path` | As for an [actor](macro@actor#options-of-the-attribute). |
///
/// # Marks
///
/// As in an actor, each marked method gets a struct with its name and its parameters, and a mark
/// can have [options](macro@actor#options-of-a-mark).
///
/// | mark | the method takes | and returns |
/// |---|---|---|
/// | `#[update]` | the state as `&mut Plan`, and owned values | a `Result`. It [changes the state](actors::workflows::WorkflowUpdate) of a running workflow, or refuses with `Err`. |
/// | `#[query]` | `run: &Run<Self>`, and owned values | the answer to a query |
/// | `#[index]` | `run: &Run<Self>`, and optionally the workflow key as `key: &str` | the [index keys](actors::reads::Index#indexes-of-workflows) of the workflow |
///
/// Constants such as `RETENTION` belong to the trait [`Workflow`](actors::workflows::Workflow). So
/// do the unmarked functions `introduced_in`, `signal_introduced_in`, `reads` and `fairness_key`.
/// The last one names the customer of all steps, who then cannot take all capacity.
///
/// # Resources
///
/// The optional third parameter of `run` receives resources for the steps, such as an HTTP client.
/// Each run gets a clone of the argument of `workflows`, so all workflows with a third parameter
/// need the same type there. Pass `()` if none has one. A hand-written workflow receives its
/// resources by implementing [`WorkflowCode`](actors::workflows::WorkflowCode).
///
/// If the parameter's type is written as `Arc<…>`, each `move` closure in `run` that uses it gets a
/// clone. If closures are nested, as in a `map` that makes steps, give the outer one `move` too.
/// Clone the `Arc` yourself in these cases:
///
/// - `run` has another variable with the same name, even from `let app = app.clone()`.
/// - The closure is inside a macro other than `vec!`, `join!` and `try_join!`, such as `select!`.
/// - The closure uses the `Arc` only inside `json!`.
/// - The closure is an argument, but not the last one, or not the only closure.
pub use vsr_macros::workflow;

/// Makes an `impl` block with an `async fn run` a [saga](mod@actors::workflows::saga), which runs once for each key.
///
/// ```
/// use vsr_actor::actors::{prelude::*, workflows::saga::*};
///
/// # async fn post(_: Order, _: Attempt) -> Result<Result<(), String>, EffectError> { Ok(Ok(())) }
/// #[derive(Clone, Serialize, Deserialize)]
/// struct Order { customer: String, cents: u64 }
///
/// #[vsr_actor::saga(name = "order")]
/// impl Order {
///     async fn run(self, mut cx: Saga<Self>) -> Result<(), Aborted> {
///         let refund = step("refund", self.clone(), post);
///         cx.undoable(step("charge", self.clone(), post), |()| refund).await?;
///         cx.irreversible(step("ship", self, post)).await
///     }
/// }
/// ```
///
/// This is [`#[workflow]`](macro@workflow), with the same options and marks, but with three other defaults:
///
/// - The keys of its steps follow from its own key ([`UNIQUE_KEYS`](actors::workflows::Workflow::UNIQUE_KEYS)), so
///   a provider recognises a saga that is started again after a restore.
/// - Its key stays taken permanently ([`KEY_RETENTION`](actors::workflows::Workflow::KEY_RETENTION)), so a late
///   repeat of its start does nothing, and gets its result.
/// - It refuses a value with a field that may have been renamed ([`MIGRATION`](actors::workflows::Workflow::MIGRATION)).
///
/// `#[workflow]` also accepts a `run` that takes a `Saga`. If you change from one attribute to the other, running
/// sagas keep the keys of their steps.
pub use vsr_macros::saga;

/// The former name of [`ReplicaBuilder`].
#[cfg_attr(not(promised_api), doc(hidden))]
#[deprecated(note = "renamed to `ReplicaBuilder`")]
pub type Builder<M> = ReplicaBuilder<M>;

/// Spawns `future` on `runtime` and blocks until it has finished.
///
/// # Panics
/// If `future` panics, or if this is called from within a runtime.
#[cfg_attr(not(promised_api), doc(hidden))]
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
