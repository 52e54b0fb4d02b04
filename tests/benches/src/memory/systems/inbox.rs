//! The request channel of a replica task, for the crates that leave this to their users.

use crate::workload::{Client, Put};
use tokio::sync::{mpsc, oneshot};

/// An operation, and where its reply goes.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) put: Put,
    pub(super) reply: oneshot::Sender<u64>,
}

/// Decides whether a replica yields before it drains its inbox. If several requests arrived together, the
/// clients that were just answered are about to send more. A single request never waits. The floor does this,
/// so every driver does too: with 1024 clients it adds 25 % to the throughput of omnipaxos, and halves
/// its p99.
#[derive(Debug, Default)]
pub(super) struct Company(bool);

impl Company {
    /// To be called before the inbox is drained.
    pub(super) async fn wait(&self) {
        if self.0 {
            tokio::task::yield_now().await;
        }
    }

    /// Records how many requests arrived together. Zero is ignored, because peers also send to the inbox.
    pub(super) fn came(&mut self, requests: usize) {
        if requests > 0 {
            self.0 = requests > 1;
        }
    }
}

/// A client that sends requests to the primary's inbox, converted to its message type.
#[derive(Debug)]
pub(super) struct Submit<M>(pub(super) mpsc::UnboundedSender<M>);

impl<M: From<Request> + Send + 'static> Client for Submit<M> {
    async fn put(&mut self, put: Put) -> Result<u64, String> {
        let (reply, replied) = oneshot::channel();
        let gone = || "the primary is gone".to_owned();
        self.0.send(Request { put, reply }.into()).map_err(|_| gone())?;
        replied.await.map_err(|_| gone())
    }
}
