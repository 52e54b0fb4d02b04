//! The receivers of incoming messages.

use crate::{Handle, Node, StateMachine};
use std::{fmt, sync::Arc};
use vsr_core::Message;

/// A receiver for the incoming messages of a [`Tcp`](crate::Tcp): a replica's [`Handle`], a [`Node`], or a
/// custom function wrapped in a [`Delivery`].
pub trait Deliver {
    /// Returns a function that delivers messages to this receiver. It does not keep the receiver alive.
    fn delivery(&self) -> Delivery;
}

/// A function that receives incoming messages. Clones share the same function.
#[derive(Clone)]
pub struct Delivery(Arc<dyn Fn(Message) + Send + Sync>);

impl Delivery {
    /// Wraps a custom function. It is called on a connection's task, and must not block. If it panics, the
    /// connection is closed.
    pub fn new(deliver: impl Fn(Message) + Send + Sync + 'static) -> Self {
        Self(Arc::new(deliver))
    }

    /// Delivers a message.
    pub fn deliver(&self, message: Message) {
        (self.0)(message);
    }
}

impl Deliver for Delivery {
    fn delivery(&self) -> Delivery {
        self.clone()
    }
}

impl<M: StateMachine> Deliver for Handle<M> {
    fn delivery(&self) -> Delivery {
        let mailbox = self.mailbox();
        // A message is dropped if the mailbox is full.
        Delivery::new(move |message| drop(mailbox.try_send(message)))
    }
}

impl Deliver for Node {
    fn delivery(&self) -> Delivery {
        Delivery::new(self.way_in())
    }
}

impl fmt::Debug for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Delivery")
    }
}
