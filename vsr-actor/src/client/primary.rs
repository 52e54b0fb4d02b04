//! Where the primary is, for those who want to know.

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
    /// The primary, as far as this client knows: what the running replicas that it can ask saw last, or the only one it has, if it is
    /// that of a [`Handle`](crate::Handle). Nothing, if none of them runs, or none has seen a view start. Not needed to send requests:
    /// they find their way.
    ///
    /// ```
    /// # use vsr_actor::{PrimaryChanges, PrimaryHint, prelude::*};
    /// # use vsr_actor::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::in_process(3, Counter::default).await?;
    /// let counter = cluster.client();
    /// counter.request(5).await?;
    /// let hint: PrimaryHint = counter.primary_hint().expect("somebody answered");
    /// assert_eq!(hint.replica, cluster.primary().await?);
    /// # Ok(cluster.shutdown().await?)
    /// # }
    /// ```
    #[must_use]
    pub fn primary_hint(&self) -> Option<PrimaryHint> {
        primary_hint(&self.route.endpoints.borrow(), self.route.only)
    }

    /// The primaries of the views that start: first that of [`primary_hint`](Self::primary_hint), then each later one that this client
    /// hears of. Views that follow each other quickly may be seen as one. It ends when there will be no replica any more.
    ///
    /// ```
    /// # use vsr_actor::{PrimaryChanges, PrimaryHint, prelude::*};
    /// # use vsr_actor::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use tokio_stream::StreamExt; // or the one of `futures`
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

/// The primaries of a group as a stream: see [`Client::primary_changes`].
#[derive(Debug)]
pub struct PrimaryChanges(Changes<PrimaryHint>);

impl PrimaryChanges {
    pub(crate) fn new<R: Send + 'static>(endpoints: EndpointsView<R>, only: Option<usize>) -> Self {
        let mut told = None;
        Self(Changes::new(endpoints, move |endpoints: &Vec<Endpoint<R>>| {
            let news =
                primary_hint(endpoints, only).filter(|hint| told.is_none_or(|view| view < hint.view))?;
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
