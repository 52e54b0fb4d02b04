//! A conformance suite for a custom [`Transport`] and the code that delivers its incoming messages.
//!
//! A transport is an unreliable datagram service addressed by replica id. It may lose, duplicate, delay and
//! reorder messages, but it must meet the requirements in docs/transports.md. [`Check`] lists them, and
//! [`transport_conformance!`](crate::transport_conformance!) generates one test for each:
//!
//! ```
//! # // The macro generates tests, which run in tests/it/transports.
//! use std::collections::BTreeMap;
//! use tokio::task::JoinHandle;
//! use vsr_actor::{InProcessNetwork, ReplicaId, Transport};
//! use vsr_test::transport_conformance::{Inbox, Network};
//!
//! #[derive(Default)]
//! struct Channels {
//!     network: InProcessNetwork,
//!     pumps: BTreeMap<ReplicaId, JoinHandle<()>>,
//! }
//!
//! impl Network for Channels {
//!     type Transport = Box<dyn Transport>;
//!     async fn connect(&mut self, id: ReplicaId, inbox: Inbox) -> Box<dyn Transport> {
//!         let (transport, mut arrived) = self.network.connect(id, 1024);
//!         let pump = async move { while let Some(message) = arrived.recv().await { inbox.deliver(message) } };
//!         self.pumps.insert(id, tokio::spawn(pump));
//!         transport
//!     }
//!     async fn disconnect(&mut self, id: ReplicaId) {
//!         self.network.disconnect(id);
//!         if let Some(pump) = self.pumps.remove(&id) { pump.abort() }
//!     }
//! }
//!
//! vsr_test::transport_conformance!(|_ids| Channels::default(), start_paused = true);
//! # fn main() {}
//! ```
//!
//! To test custom delivery of replies to clients, see [`replies`].

mod any;
mod group;
mod lives;
mod lossy;
mod messages;
mod pressure;
pub mod replies;
mod stage;
mod strangers;
mod wire;

pub use lossy::{Lossy, Odds};
pub use messages::{every_kind, largest};

use std::{fmt, future::Future, sync::Arc};
use vsr_actor::{Message, ReplicaId, Transport};

/// The network under test, which starts and stops the endpoints of one group's replicas.
///
/// The function that creates the network receives all replica ids, so it can assign addresses in advance if
/// the transport needs that.
pub trait Network: Send {
    /// The type of the transport under test.
    type Transport: Transport;

    /// Starts the endpoint of replica `id` and returns its transport. The endpoint must pass incoming
    /// messages to `inbox`.
    ///
    /// This method is called each time the replica starts. Before a restart, [`disconnect`](Self::disconnect)
    /// is called.
    fn connect(
        &mut self,
        id: ReplicaId,
        inbox: Inbox,
    ) -> impl Future<Output = Self::Transport> + Send;

    /// Stops the endpoint of replica `id`, as if its process had exited. The transport has already been
    /// dropped. The endpoint's tasks and sockets must be gone when the future completes.
    fn disconnect(&mut self, id: ReplicaId) -> impl Future<Output = ()> + Send;

    /// Starts an endpoint that claims to be replica `id` and can reach all replicas, but has wrong
    /// credentials or none.
    ///
    /// The default implementation returns `None`, which skips the authentication check. Keep it only for a
    /// transport that runs on a trusted network.
    fn intrude(
        &mut self,
        id: ReplicaId,
        inbox: Inbox,
    ) -> impl Future<Output = Option<Self::Transport>> + Send {
        let _ = (id, inbox);
        async { None }
    }

    /// Makes replica `id` stop reading until [`resume`](Self::resume) is called, as if its process hung or a
    /// firewall dropped its packets.
    ///
    /// Implement this method only if the receiving side keeps running while the test's runtime is blocked.
    /// For example, accept connections without reading from them, or leave HTTP requests unanswered. The
    /// default implementation does nothing, and the checks then rely on disconnected replicas.
    fn stall(&mut self, id: ReplicaId) {
        let _ = id;
    }

    /// Makes replica `id` read again after [`stall`](Self::stall).
    fn resume(&mut self, id: ReplicaId) {
        let _ = id;
    }
}

/// Receives the incoming messages of one replica.
///
/// It stands in for [`Handle::deliver`](vsr_actor::Handle::deliver), and likewise never blocks. Clones refer
/// to the same inbox.
#[derive(Clone)]
pub struct Inbox(Arc<dyn Fn(Message) + Send + Sync>);

impl Inbox {
    pub(crate) fn new(take: impl Fn(Message) + Send + Sync + 'static) -> Self {
        Self(Arc::new(take))
    }

    /// Delivers a message to the replica.
    pub fn deliver(&self, message: Message) {
        (self.0)(message);
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Inbox")
    }
}

/// Calls a macro with all checks, each as its variant, its test name and its requirement.
#[doc(hidden)]
#[macro_export]
macro_rules! __each_transport_check {
    ($then:ident!($($arguments:tt)*)) => {
        $crate::$then! {
            ($($arguments)*)
            EveryKindArrivesIntact every_kind_arrives_intact
            "Every kind of message must arrive unchanged. Use `Message::encode` and `decode`, or serde.",
            TheLargestArrives the_largest_arrives
            "The transport must carry messages of up to 32 MiB as written by `Message::encode`, or state a smaller size in `Transport::frame_bytes_max`. Other encodings may be larger. A message that never arrives blocks a view change or state transfer permanently, so check the size limits of every layer in between.",
            OnlyTheAddresseeGetsIt only_the_addressee_gets_it
            "A message must be delivered only to the replica that it is addressed to.",
            SendingNeverWaits sending_never_waits
            "`send_vsr` runs on the replica's task and must return immediately, even if the peer is not reading. Drop any message that cannot be queued.",
            QueuesAreBounded queues_are_bounded
            "Send queues and the number of tasks must be bounded. Drop messages when a queue is full, since the protocol retransmits what it needs.",
            ADeadPeerDisturbsNobody a_dead_peer_disturbs_nobody
            "A peer that is down or hung must not delay messages to other peers. Use a separate queue for each peer.",
            ARestartedPeerIsReachedAgain a_restarted_peer_is_reached_again
            "The transport must reconnect whenever a connection breaks. After a replica restarts, messages must be delivered to the new instance.",
            StrangersAreShutOut strangers_are_shut_out
            "The transport must not exchange messages with an unauthenticated peer. Wrap its streams with `vsr_actor::PeerSecurity`, or make sure that only members can reach it.",
            NoTaskIsLeft no_task_is_left
            "Tasks spawned for a replica must end when the replica stops. Keep them in a `JoinSet`, or abort them when their owner is dropped.",
            AGroupServes a_group_serves
            "Messages must flow in all directions, so that a request sent to any replica is executed.",
            AGroupFailsOver a_group_fails_over
            "A group must keep serving after its primary crashes, and that replica must be able to rejoin after a restart.",
            ABadNetworkLosesNothing a_bad_network_loses_nothing
            "The clients' history must stay linearizable when messages are lost, duplicated, delayed or reordered, and when replicas restart. A transport that alters or misroutes messages can violate this.",
            AReplicaCatchesUpBySnapshot a_replica_catches_up_by_snapshot
            "A replica that has missed more than the log keeps must receive a snapshot, which is larger than a small message. State the size of the largest message in `Transport::frame_bytes_max`.",
        }
    };
}

/// Generates an enum of all checks.
#[doc(hidden)]
#[macro_export]
macro_rules! __conformance_checks {
    (($(#[$about:meta])* $check:ident) $($variant:ident $name:ident $duty:literal,)*) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum $check {
            $(#[doc = $duty] $variant,)*
        }

        impl $check {
            /// All checks of this suite.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Returns the name of the check, which is also the name of its generated test.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Self::$variant => stringify!($name),)* }
            }

            /// Returns the requirement that the check tests.
            #[must_use]
            pub fn duty(self) -> &'static str {
                match self { $(Self::$variant => $duty,)* }
            }
        }
    };
}

/// Generates a test for each check.
#[doc(hidden)]
#[macro_export]
macro_rules! __conformance_tests {
    (($run:path, $check:path, $make:expr, $settings:tt) $($variant:ident $name:ident $duty:literal,)*) => {
        $(
            #[::tokio::test $settings]
            async fn $name() {
                use $check as Check;
                if let Err(failure) = $run(Check::$variant, $make).await {
                    panic!("{failure}");
                }
            }
        )*
    };
}

/// Generates a `#[tokio::test]` for each transport [`Check`](crate::transport_conformance::Check).
///
/// The first argument is a `Fn(&[ReplicaId]) -> impl Network` that creates a
/// [`Network`](crate::transport_conformance::Network) for the given replicas. Further arguments are passed to
/// `#[tokio::test]`.
///
/// `start_paused = true` speeds up the tests of a transport that does no real I/O. Do not use it with
/// sockets, because every timeout would expire before a response could arrive.
#[macro_export]
macro_rules! transport_conformance {
    ($make:expr $(, $($settings:tt)*)?) => {
        $crate::__each_transport_check! { __conformance_tests!(
            $crate::transport_conformance::run, $crate::transport_conformance::Check, $make, ($($($settings)*)?)
        ) }
    };
}

crate::__each_transport_check! { __conformance_checks!(
    /// A requirement that a transport must meet.
    Check
) }

/// A failed conformance check.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{check}: {what}.\nRequirement: {duty}")]
pub struct Failure {
    /// The name of the check.
    pub check: &'static str,
    /// What the check observed.
    pub what: String,
    /// The requirement that was violated.
    pub duty: &'static str,
}

/// Runs one check on networks that `make` creates for the given replica ids.
///
/// Call this function on a current-thread runtime. The checks block the runtime while they send, which
/// suspends the transport's tasks and so simulates a peer that does not read.
///
/// # Errors
/// Returns a [`Failure`] if the transport does not meet the requirement.
pub async fn run<N: Network>(
    check: Check,
    make: impl Fn(&[ReplicaId]) -> N,
) -> Result<(), Failure> {
    let make = |ids: &[ReplicaId]| -> Box<dyn any::AnyNetwork + '_> { Box::new(make(ids)) };
    every_network(check, &make).await
}

async fn every_network(check: Check, make: any::Make<'_>) -> Result<(), Failure> {
    let result = match check {
        Check::EveryKindArrivesIntact => wire::every_kind_arrives_intact(make).await,
        Check::TheLargestArrives => wire::the_largest_arrives(make).await,
        Check::OnlyTheAddresseeGetsIt => wire::only_the_addressee_gets_it(make).await,
        Check::SendingNeverWaits => pressure::sending_never_waits(make).await,
        Check::QueuesAreBounded => pressure::queues_are_bounded(make).await,
        Check::ADeadPeerDisturbsNobody => pressure::a_dead_peer_disturbs_nobody(make).await,
        Check::ARestartedPeerIsReachedAgain => lives::a_restarted_peer_is_reached_again(make).await,
        Check::StrangersAreShutOut => strangers::strangers_are_shut_out(make).await,
        Check::NoTaskIsLeft => lives::no_task_is_left(make).await,
        Check::AGroupServes => group::a_group_serves(make).await,
        Check::AGroupFailsOver => group::a_group_fails_over(make).await,
        Check::ABadNetworkLosesNothing => group::a_bad_network_loses_nothing(make).await,
        Check::AReplicaCatchesUpBySnapshot => group::a_replica_catches_up_by_snapshot(make).await,
    };
    result.map_err(|what| Failure { check: check.name(), what, duty: check.duty() })
}
