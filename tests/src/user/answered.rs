//! The replies that a simulated client has received.

use bytes::Bytes;
use std::{fmt, marker::PhantomData};
use vsr_actor::{Payload, StateMachine};

/// The operations that one client has sent and the replies that it has received, in order of arrival.
///
/// Requests that are in flight, or whose outcome is unknown, are not included.
pub struct Answered<'a, M> {
    client: usize,
    exchanges: &'a [(Bytes, Bytes)],
    of: PhantomData<fn() -> M>,
}

impl<'a, M: StateMachine> Answered<'a, M> {
    pub(super) fn new(client: usize, exchanges: &'a [(Bytes, Bytes)]) -> Self {
        Self { client, exchanges, of: PhantomData }
    }

    /// Returns the index of the client, starting at 0.
    #[must_use]
    pub fn client(&self) -> usize {
        self.client
    }

    /// Returns the most recently answered operation and its reply, or `None` before the first reply.
    #[must_use]
    pub fn last(&self) -> Option<(M::Operation, M::Reply)> {
        self.iter().next_back()
    }

    /// Returns an iterator over the answered operations and their replies, which it decodes lazily.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (M::Operation, M::Reply)> + use<'a, M> {
        let decode = |(operation, reply): &(Bytes, Bytes)| {
            let operation = M::Operation::decode(operation.clone()).ok()?;
            Some((operation, M::Reply::decode(reply.clone()).ok()?))
        };
        self.exchanges.iter().filter_map(decode)
    }
}

impl<M> fmt::Debug for Answered<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Answered")
            .field("client", &self.client)
            .field("count", &self.exchanges.len())
            .finish_non_exhaustive()
    }
}
