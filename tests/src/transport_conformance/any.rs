//! A type-erased [`Network`], so that the checks are compiled once instead of for each network and test.

use super::{Inbox, Network};
use std::pin::Pin;
use vsr_actor::{ReplicaId, Transport};

/// A boxed future that borrows the network.
type Doing<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A dyn-compatible version of [`Network`].
pub(super) trait AnyNetwork: Send {
    fn connect(&mut self, id: ReplicaId, inbox: Inbox) -> Doing<'_, Box<dyn Transport>>;
    fn intrude(&mut self, id: ReplicaId, inbox: Inbox) -> Doing<'_, Option<Box<dyn Transport>>>;
    fn disconnect(&mut self, id: ReplicaId) -> Doing<'_, ()>;
    fn stall(&mut self, id: ReplicaId);
    fn resume(&mut self, id: ReplicaId);
}

impl<N: Network> AnyNetwork for N {
    fn connect(&mut self, id: ReplicaId, inbox: Inbox) -> Doing<'_, Box<dyn Transport>> {
        Box::pin(
            async move { Box::new(Network::connect(self, id, inbox).await) as Box<dyn Transport> },
        )
    }

    fn intrude(&mut self, id: ReplicaId, inbox: Inbox) -> Doing<'_, Option<Box<dyn Transport>>> {
        Box::pin(async move {
            let intruder = Network::intrude(self, id, inbox).await;
            intruder.map(|transport| Box::new(transport) as Box<dyn Transport>)
        })
    }

    fn disconnect(&mut self, id: ReplicaId) -> Doing<'_, ()> {
        Box::pin(Network::disconnect(self, id))
    }

    fn stall(&mut self, id: ReplicaId) {
        Network::stall(self, id);
    }

    fn resume(&mut self, id: ReplicaId) {
        Network::resume(self, id);
    }
}

/// Creates a network for the given replica ids.
pub(super) type Make<'a> = &'a dyn Fn(&[ReplicaId]) -> Box<dyn AnyNetwork + 'a>;
