//! The output. A single writer keeps lines from being interleaved.

use super::envelope::peer_line;
use std::{io, sync::Arc};
use tokio::{
    io::{AsyncWrite, AsyncWriteExt},
    sync::mpsc,
};
use tracing::debug;
use vsr_actor::{Message, ReplicaId, Transport};

/// A queued message to a peer. The writer encodes it, to keep that work off the replica's task.
#[derive(Debug)]
pub(super) struct ToPeer {
    src: Arc<str>,
    dest: Arc<str>,
    message: Message,
}

/// Implements `send_vsr` by queuing a line for a peer.
pub(super) struct Peers {
    /// The names of all nodes, indexed by replica id.
    pub(super) names: Arc<[Arc<str>]>,
    pub(super) me: usize,
    pub(super) sender: mpsc::Sender<ToPeer>,
}

impl Transport for Peers {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        let Some(dest) = self.names.get(to.0 as usize) else { return };
        let message = ToPeer { src: self.names[self.me].clone(), dest: dest.clone(), message };
        // If the queue is full, the message is dropped and the protocol retransmits it.
        if self.sender.try_send(message).is_err() {
            debug!(%to, "dropped a peer message: the output queue is full");
        }
    }
}

/// Writes replies, and messages to peers whenever no reply is waiting. Each line is flushed before the next.
/// Returns once all reply senders are dropped.
pub(super) async fn write(
    mut output: impl AsyncWrite + Unpin,
    mut answers: mpsc::Receiver<String>,
    mut peers: mpsc::Receiver<ToPeer>,
) -> io::Result<()> {
    loop {
        let mut line = tokio::select! {
            biased;
            answer = answers.recv() => match answer {
                Some(answer) => answer,
                None => return Ok(()),
            },
            Some(ToPeer { src, dest, message }) = peers.recv() => peer_line(&src, &dest, &message),
        };
        line.push('\n');
        output.write_all(line.as_bytes()).await?;
        output.flush().await?;
    }
}
