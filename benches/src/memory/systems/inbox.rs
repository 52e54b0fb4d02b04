//! The way to a replica that is a task with a channel, for every system that leaves this to its user.

use crate::workload::{Client, Put};
use tokio::sync::{mpsc, oneshot};

/// An operation, and where its reply goes.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) put: Put,
    pub(super) reply: oneshot::Sender<u64>,
}

/// Whether a replica that takes requests lets others go first: where several came at once, more are about to come, from the clients that
/// were answered just now. Alone, nobody is waited for. What the floor does, a good user does for every crate whose loop is theirs to
/// write: with 1024 clients it is worth a quarter to omnipaxos and half as much again to raft, and halves the p99 of both.
#[derive(Debug, Default)]
pub(super) struct Company(bool);

impl Company {
    /// To be called before the inbox is drained.
    pub(super) async fn wait(&self) {
        if self.0 {
            tokio::task::yield_now().await;
        }
    }

    /// Takes note of how many requests came at once. That there were none says nothing: others have written, too.
    pub(super) fn came(&mut self, requests: usize) {
        if requests > 0 {
            self.0 = requests > 1;
        }
    }
}

/// A client that puts requests into the inbox of the primary, as messages of whatever kind that takes.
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
