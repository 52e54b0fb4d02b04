//! The node's main loop: reads lines, answers requests, and starts a replica at `init`.

use super::{
    envelope::{Envelope, VSR, peer_message},
    fault::{Code, Fault},
    lines::{Line, Lines},
    output::{self, Peers, ToPeer},
    pending::{PendingRequest, PendingRequests},
    registers::{Json, Operation, Registers},
    request::{Init, Request},
};
use serde_json::{Map, Value, json};
use std::{future::pending, io, path::PathBuf, pin::pin, sync::Arc};
use tokio::{
    io::{AsyncBufRead, AsyncWrite},
    sync::mpsc::{self, OwnedPermit},
    task::JoinSet,
};
use tracing::{debug, warn};
use vsr_actor::{Client, Config, Handle, ReplicaBuilder, ReplicaError, ReplicaId, ReplyTo};

/// The maximum number of unwritten replies, including those reserved for requests in flight.
const ANSWERS_MAX: usize = 2048;
/// The part of that capacity that is kept for requests that need no replica. Waiting for it then depends only
/// on the output, not on peer messages that are still queued in the input.
const ANSWERS_AT_ONCE: usize = 64;
/// The maximum number of unwritten messages to peers.
pub(super) const PEERS_MAX: usize = 1024;
/// The maximum length of a line. A replica's largest message has 32 MiB, and base64 adds a third.
pub(super) const LINE_BYTES_MAX: usize = 64 << 20;

/// Why a node stopped before the end of its input.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// Reading the input failed.
    #[error("the input cannot be read: {0}")]
    Input(io::Error),
    /// Writing the output failed.
    #[error("the output cannot be written: {0}")]
    Output(io::Error),
    /// The replica failed.
    #[error(transparent)]
    Replica(#[from] ReplicaError),
}

/// Runs a node until its input ends and all accepted requests are answered. Only messages are written to
/// `output`; input that cannot be answered is logged.
///
/// Without `data`, the replica's state is in memory, and the group refuses a restarted node. With `data`,
/// each node keeps its state in its own subdirectory and resumes from it.
///
/// Cancel-safe: dropping the future stops the node as a crash would.
///
/// # Errors
/// See [`NodeError`].
pub async fn run(
    input: impl AsyncBufRead + Unpin,
    output: impl AsyncWrite + Unpin,
    config: Config,
    data: Option<PathBuf>,
) -> Result<(), NodeError> {
    config.validate().map_err(ReplicaError::from)?;
    let (answers, answers_receiver) = mpsc::channel(ANSWERS_MAX);
    let (peers, peers_receiver) = mpsc::channel(PEERS_MAX);
    let mut writing = pin!(output::write(output, answers_receiver, peers_receiver));
    let mut node = Node { config, data, answers, peers, member: None };
    let served = tokio::select! {
        written = &mut writing => return written.map_err(NodeError::Output),
        served = node.serve(Lines::new(input, LINE_BYTES_MAX)) => served,
    };
    let Node { answers, member, .. } = node;
    // Each request in flight holds a permit, so the writer finishes after the last reply.
    drop(answers);
    let ended = tokio::select! {
        error = ended(member.as_ref()) => Err(error),
        written = &mut writing => return served.and(written.map_err(NodeError::Output)),
    };
    member.inspect(|member| member.pending.fail_all());
    writing.await.map_err(NodeError::Output)?;
    served.and(ended.map_err(NodeError::Replica))
}

struct Node {
    config: Config,
    data: Option<PathBuf>,
    answers: mpsc::Sender<String>,
    peers: mpsc::Sender<ToPeer>,
    member: Option<Member>,
}

/// The state of a node after `init`.
struct Member {
    init: Init,
    handle: Handle<Registers>,
    /// For reads. They bypass the log, so a failed read has no effect and gets a definite error.
    reader: Client<Registers>,
    reads: JoinSet<()>,
    pending: PendingRequests,
}

/// Waits until the replica stops, which happens only on a failure.
async fn ended(member: Option<&Member>) -> ReplicaError {
    match member {
        Some(member) => member.handle.join().await.err().unwrap_or(ReplicaError::Aborted),
        None => pending().await,
    }
}

impl Node {
    /// Handles lines until the input ends or the replica stops.
    async fn serve(
        &mut self,
        mut lines: Lines<impl AsyncBufRead + Unpin>,
    ) -> Result<(), NodeError> {
        loop {
            let line = tokio::select! {
                biased;
                error = ended(self.member.as_ref()) => return Err(error.into()),
                line = lines.next() => line.map_err(NodeError::Input)?,
            };
            match line {
                None => return Ok(()),
                Some(Line::TooLong) => warn!("ignored a line of more than {LINE_BYTES_MAX} bytes"),
                Some(Line::Whole(line)) => match Envelope::parse(&line) {
                    Ok(envelope) => self.receive(envelope).await,
                    Err(error) => warn!(error = %&error, "ignored an invalid line"),
                },
            }
        }
    }

    async fn receive(&mut self, envelope: Envelope) {
        let Envelope { src, dest, body } = &envelope;
        if self.member.as_ref().is_some_and(|member| member.init.node_id != *dest) {
            return warn!(src, dest, "ignored a message for another node");
        }
        if envelope.kind() == Some(VSR) {
            return self.receive_from_peer(src, body);
        }
        if envelope.is_answer() {
            return warn!(src, ?body, "ignored an unexpected reply");
        }
        let requester = envelope.requester();
        let place = place(&self.answers).ok_or_else(Fault::overloaded);
        let answered = match (Request::parse(envelope.body), &mut self.member) {
            (Err(fault), _) => Err(fault),
            (Ok(Request::Init(init)), _) => {
                self.init(init).await.map(|()| json!({ "type": "init_ok" }))
            }
            (Ok(_), None) => Err(Fault::not_yet()),
            (Ok(Request::Echo(echo)), Some(_)) => Ok(json!({ "type": "echo_ok", "echo": echo })),
            (Ok(Request::Read(key)), Some(member)) => match place {
                Ok(place) => return member.read(PendingRequest { requester, place }, key),
                Err(fault) => Err(fault),
            },
            (Ok(Request::Change(operation)), Some(member)) => match place {
                Ok(place) => return member.change(PendingRequest { requester, place }, operation),
                Err(fault) => Err(fault),
            },
        };
        let line = match answered {
            Ok(body) => requester.answer(body),
            Err(fault) => requester.error(&fault),
        };
        // The channel closes only with the output, and then the node stops.
        let _ = self.answers.send(line).await;
    }

    /// Delivers a peer's message to the replica. An invalid one gets no reply, because the protocol
    /// retransmits what it needs.
    fn receive_from_peer(&self, src: &str, body: &Map<String, Value>) {
        let Some(member) = &self.member else {
            return debug!(src, "ignored a peer message that arrived before \"init\"");
        };
        let from = member.init.node_ids.iter().position(|id| id == src);
        match (from, peer_message(body)) {
            (_, Err(error)) => warn!(src, error = %&error, "ignored an invalid peer message"),
            (Some(from), Ok(message)) if message.from.0 as usize == from => {
                member.handle.deliver(message)
            }
            (_, Ok(message)) => {
                warn!(src, from = %message.from, "ignored a peer message with a wrong sender")
            }
        }
    }

    /// Starts the replica. A repeated `init` with the same names has no effect.
    async fn init(&mut self, init: Init) -> Result<(), Fault> {
        if let Some(member) = &self.member {
            let text = format!(
                "this node is already {:?} of {:?}",
                member.init.node_id, member.init.node_ids
            );
            return if member.init == init { Ok(()) } else { Err(Fault::new(Code::Abort, text)) };
        }
        let names: Arc<[Arc<str>]> = init.node_ids.iter().map(|id| id.as_str().into()).collect();
        let ids = (0..).map(ReplicaId).take(names.len());
        let pending = PendingRequests::default();
        let mut builder =
            ReplicaBuilder::new(ReplicaId(init.index as u32), ids, Registers::default())
                .config(self.config.clone())
                .transport(Peers { names, me: init.index, sender: self.peers.clone() })
                .replies(pending.clone());
        if let Some(data) = &self.data {
            builder = builder.data_dir(data.join(format!("replica-{}", init.index)));
        }
        let handle = builder.start().await.map_err(|error| match error {
            ReplicaError::Config(_) | ReplicaError::Start(_) => Fault::malformed(error.to_string()),
            error => Fault::new(Code::Crash, error.to_string()),
        })?;
        self.member =
            Some(Member { init, reader: handle.client(), handle, reads: JoinSet::new(), pending });
        Ok(())
    }
}

impl Member {
    fn change(&self, asked: PendingRequest, operation: Operation) {
        let ok = match operation {
            Operation::Write { .. } => "write_ok",
            Operation::Cas { .. } => "cas_ok",
        };
        let number = self.pending.insert(asked, ok);
        if let Err(error) = self.handle.try_submit_to(operation, ReplyTo::Custom(number.clone())) {
            self.pending.answer(&number, Err(error));
        }
    }

    fn read(&mut self, asked: PendingRequest, key: Json) {
        while self.reads.try_join_next().is_some() {}
        let reader = self.reader.clone();
        self.reads.spawn(async move {
            match reader.read_linearizable(move |registers| registers.get(&key).cloned()).await {
                Ok(Some(value)) => asked.answer(|requester| requester.value(&value)),
                Ok(None) => asked.fail(&Fault::missing()),
                Err(error) => asked.fail(&error.into()),
            }
        });
    }
}

/// Reserves output capacity for a reply, or returns `None` if too many requests are in flight.
fn place(answers: &mpsc::Sender<String>) -> Option<OwnedPermit<String>> {
    if answers.capacity() <= ANSWERS_AT_ONCE {
        return None;
    }
    answers.clone().try_reserve_owned().ok()
}
