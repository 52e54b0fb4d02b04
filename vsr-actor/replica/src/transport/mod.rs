//! The [`Transport`] trait, and the transports that the library provides.

pub(crate) mod in_process;
pub(crate) mod link;
pub(crate) mod missing;
#[cfg(feature = "tls")]
#[doc(hidden)]
pub mod pki;
#[cfg(feature = "tls")]
pub(crate) mod security;
pub(crate) mod tcp;

use vsr_core::{Membership, Message, ReplicaId};

/// Sends messages from this replica to the other replicas.
///
/// A transport may lose, duplicate, delay and reorder messages, because the protocol handles all of these.
/// The receiving side passes each message to [`Handle::deliver`](crate::Handle::deliver) of the destination
/// replica. A transport that carries bytes uses [`Message::encode`] and [`Message::decode`].
///
/// ```
/// use vsr_replica::{Membership, Message, ReplicaId, Transport};
///
/// /// Counts the messages that are sent.
/// struct Counting<T> { inner: T, bytes: usize }
///
/// impl<T: Transport> Transport for Counting<T> {
///     fn send_vsr(&mut self, to: ReplicaId, message: Message) {
///         self.bytes += message.encode().len();
///         self.inner.send_vsr(to, message);
///     }
///
///     // A wrapper forwards all other methods.
///     fn frame_bytes_max(&self) -> Option<usize> {
///         self.inner.frame_bytes_max()
///     }
///
///     fn members(&mut self, members: &Membership) {
///         self.inner.members(members);
///     }
///
///     fn address_of(&self, id: ReplicaId) -> Option<String> {
///         self.inner.address_of(id)
///     }
///
///     fn local_port(&self) -> Option<u16> {
///         self.inner.local_port()
///     }
/// }
/// ```
pub trait Transport: Send + 'static {
    /// Sends `message` to the replica `to`.
    ///
    /// This is called on the replica's task, and must not block: drop a message that cannot be queued
    /// immediately. A panic stops the replica.
    fn send_vsr(&mut self, to: ReplicaId, message: Message);

    /// Returns the size of the largest [encoded](Message::encode) message that this transport carries, if that is less
    /// than [`Limits::frame_bytes_max`](crate::Limits::frame_bytes_max). It is asked once, when the replica starts.
    ///
    /// The replica then sends logs and snapshots in parts of this size. Unless it runs actors, it refuses an operation that
    /// does not fit into one message. The size must be at least 1200 bytes.
    fn frame_bytes_max(&self) -> Option<usize> {
        None
    }

    /// Receives the newest membership that the replica knows of, with the [addresses](Membership::places) of
    /// the members. A transport that finds every replica by its id can ignore it. Must not block.
    ///
    /// A membership without members is a hint: it has the address of a replica that the primary wants to add.
    /// If that replica is not found, the transport receives the group's membership again.
    fn members(&mut self, members: &Membership) {
        let _ = members;
    }

    /// Returns the address at which a connected replica can be reached, if the transport knows it. When a
    /// replica is added without an address, the primary stores this one in the membership, so that the other
    /// members can find it. Must not block.
    fn address_of(&self, id: ReplicaId) -> Option<String> {
        let _ = id;
        None
    }

    /// Returns the port number at which this replica's peers reach it, if the transport has one. A
    /// [`ClientPort`](crate::ClientPort::addresses) derives the members' client addresses from it. Must not
    /// block.
    fn local_port(&self) -> Option<u16> {
        None
    }
}

impl<T: Transport + ?Sized> Transport for Box<T> {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        (**self).send_vsr(to, message);
    }

    fn frame_bytes_max(&self) -> Option<usize> {
        (**self).frame_bytes_max()
    }

    fn members(&mut self, members: &Membership) {
        (**self).members(members);
    }

    fn address_of(&self, id: ReplicaId) -> Option<String> {
        (**self).address_of(id)
    }

    fn local_port(&self) -> Option<u16> {
        (**self).local_port()
    }
}
