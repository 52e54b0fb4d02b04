//! How replicas reach each other.

pub(crate) mod in_process;
#[cfg(feature = "tls")]
#[doc(hidden)]
pub mod pki;
#[cfg(feature = "tls")]
pub(crate) mod security;
pub(crate) mod tcp;

use vsr_core::{Membership, Message, ReplicaId};

/// Carries messages from this replica to the others.
///
/// A transport may lose, double, delay and reorder messages: the protocol repairs that. What arrives is handed to the replica it is
/// for with [`Handle::deliver`](crate::Handle::deliver). A transport over bytes uses [`Message::encode`] and [`Message::decode`].
///
/// ```
/// use vsr_actor::{Membership, Message, ReplicaId, Transport};
///
/// /// Counts what passes.
/// struct Counting<T> { inner: T, bytes: usize }
///
/// impl<T: Transport> Transport for Counting<T> {
///     fn send_vsr(&mut self, to: ReplicaId, message: Message) {
///         self.bytes += message.encode().len();
///         self.inner.send_vsr(to, message);
///     }
///
///     // A wrapper passes these two on: the inner transport may need them to find new members.
///     fn members(&mut self, members: &Membership) {
///         self.inner.members(members);
///     }
///
///     fn address_of(&self, id: ReplicaId) -> Option<String> {
///         self.inner.address_of(id)
///     }
/// }
/// ```
pub trait Transport: Send + 'static {
    /// Sends `message` to `to`. Called on the replica's task: it must not block. A message that cannot be taken at once is dropped.
    /// A panic stops the replica.
    fn send_vsr(&mut self, to: ReplicaId, message: Message);

    /// Tells the transport the newest membership that the replica has heard of, with the [addresses](Membership::places) of the members. A transport
    /// that finds every replica by its id has nothing to do. Must not block.
    ///
    /// A membership without members is a hint: it has the address of a replica that the primary is looking for, in order to add it. If the replica
    /// is not found, the transport receives the group's membership again.
    fn members(&mut self, members: &Membership) {
        let _ = members;
    }

    /// Returns the address at which a connected replica can be reached, if the transport knows it. When a replica is added without an address, the
    /// primary stores this one in the membership, so that the other members can find it. Must not block.
    fn address_of(&self, id: ReplicaId) -> Option<String> {
        let _ = id;
        None
    }
}

impl<T: Transport + ?Sized> Transport for Box<T> {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        (**self).send_vsr(to, message);
    }

    fn members(&mut self, members: &Membership) {
        (**self).members(members);
    }

    fn address_of(&self, id: ReplicaId) -> Option<String> {
        (**self).address_of(id)
    }
}
