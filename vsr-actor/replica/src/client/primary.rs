//! Reports which replica is the primary, as far as a client knows.

use super::Client;
use crate::{
    PrimaryHint, StateMachine,
    client::endpoints::{Endpoint, EndpointsView, primary_hint},
    util::changes::Changes,
};
use futures_core::Stream;
use std::{
    pin::Pin,
    task::{Context, Poll},
};

impl<M: StateMachine> Client<M> {
    /// Returns the latest primary that the client's running replicas know. The client of a
    /// [`Handle`](crate::Handle) uses only that handle's replica.
    ///
    /// Returns `None` if none of these replicas is running, or if none has seen a view start. You do not need
    /// this to send requests, because they are routed to the primary automatically.
    #[must_use]
    pub fn primary_hint(&self) -> Option<PrimaryHint> {
        primary_hint(&self.route.endpoints.borrow(), self.route.only)
    }

    /// Returns a stream of the group's primaries.
    ///
    /// The stream yields the current [`primary_hint`](Self::primary_hint) first, and then the primary of each
    /// later view that the client learns of. It may skip views that follow each other quickly. It ends when
    /// all the client's replicas have stopped permanently.
    ///
    /// ```
    /// # use vsr_replica::{PrimaryChanges, PrimaryHint, prelude::*};
    /// # use vsr_replica::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use tokio_stream::StreamExt; // or `futures::StreamExt`
    ///
    /// let cluster = Cluster::in_process(3, Counter::default).await?;
    /// let mut primaries: PrimaryChanges = cluster.client().primary_changes();
    /// let first = primaries.next().await.expect("the group has formed");
    /// cluster.crash(first.replica).await?;
    /// let second = primaries.next().await.expect("the others take over");
    /// assert!(second.view > first.view && second.replica != first.replica);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    #[must_use]
    pub fn primary_changes(&self) -> PrimaryChanges {
        PrimaryChanges::new(self.route.endpoints.clone(), self.route.only)
    }
}

/// A stream of the primaries of a group, created by [`Client::primary_changes`].
#[derive(Debug)]
pub struct PrimaryChanges(Changes<PrimaryHint>);

impl PrimaryChanges {
    pub(crate) fn new(endpoints: EndpointsView, only: Option<usize>) -> Self {
        let mut told = None;
        Self(Changes::new(endpoints.into_inner(), move |endpoints: &Vec<Endpoint>| {
            let news = primary_hint(endpoints, only)
                .filter(|hint| told.is_none_or(|view| view < hint.view))?;
            told = Some(news.view);
            Some(news)
        }))
    }
}

impl Stream for PrimaryChanges {
    type Item = PrimaryHint;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<PrimaryHint>> {
        self.0.poll_next(context)
    }
}
