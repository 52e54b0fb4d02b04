//! The state of one peer, which its tasks share with the owner of the transport.

use super::{
    ConnectionError, PeerRefusal, TcpConfig, count::Count, handshake::Hello, places::Places,
    processes::PeerProcesses, send_queue::SendQueue, side::Side,
};
use crate::observe::{PeerCounters, TransportEvent, TransportTelemetry};
use parking_lot::{Mutex, MutexGuard};
use serde::{Serialize, Serializer};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::time::Instant;
use vsr_core::{GroupId, Incarnation, ReplicaId};

/// The status of a peer, as [`Tcp::peers`](crate::Tcp::peers) returns it. The value does not update.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TcpPeer {
    /// The peer's id.
    pub id: ReplicaId,
    /// The state of the connection.
    pub connection: TcpConnection,
    /// Where the peer accepts connections, according to the latest connection: the address that was dialled,
    /// or the one that the peer announced.
    pub listens_at: Option<SocketAddr>,
    /// Why the last attempt failed, or the last connection ended. It is serialized as text.
    #[serde(serialize_with = "as_text")]
    pub last_error: Option<ConnectionError>,
    /// The number of connections established so far.
    pub connections: u64,
    /// The number of queued messages.
    pub queued: usize,
    /// The estimated size of the queued messages, in bytes.
    pub queued_bytes: usize,
    /// The number of outgoing messages dropped because the queue was full, the peer was unreachable, or they
    /// were too large.
    pub dropped: u64,
    /// The number of messages sent.
    pub messages_out: u64,
    /// The number of bytes sent, including framing and keep-alives.
    pub bytes_out: u64,
    /// The number of messages received.
    pub messages_in: u64,
    /// The number of bytes received, including framing and keep-alives.
    pub bytes_in: u64,
    /// The number of incoming messages dropped because they named a sender other than this peer.
    pub forged: u64,
}

/// The state of the connection to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum TcpConnection {
    /// Not connected, and there is nothing to send.
    Idle,
    /// Not connected, and trying to connect.
    Trying {
        /// The number of failed attempts since the last connection.
        failed: u32,
    },
    /// Connected.
    Connected {
        /// The address of the other side.
        address: SocketAddr,
        /// Which side dialled.
        dialled: Side,
        /// How long the connection has been open.
        #[serde(with = "humantime_serde")]
        lasting: Duration,
        /// The incarnation that the peer sent in the handshake, if any.
        incarnation: Option<Incarnation>,
    },
}

fn as_text<S: Serializer>(
    error: &Option<ConnectionError>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    match error {
        Some(error) => serializer.collect_str(error),
        None => serializer.serialize_none(),
    }
}

/// One peer: its queue, and what is known of its connection.
pub(super) struct Peer {
    pub(super) id: ReplicaId,
    pub(super) queue: SendQueue,
    pub(super) messages_out: Count,
    pub(super) bytes_out: Count,
    pub(super) messages_in: Count,
    pub(super) bytes_in: Count,
    pub(super) forged: Count,
    telemetry: Arc<TransportTelemetry>,
    state: Mutex<ConnectionState>,
    places: Mutex<Places>,
}

#[derive(Debug)]
struct ConnectionState {
    connected: Option<Connected>,
    listens_at: Option<SocketAddr>,
    failed: u32,
    connections: u64,
    last_error: Option<ConnectionError>,
    processes: PeerProcesses,
}

#[derive(Debug)]
struct Connected {
    address: SocketAddr,
    dialled: Side,
    since: Instant,
    incarnation: Option<Incarnation>,
}

impl Peer {
    pub(super) fn new(
        id: ReplicaId,
        config: &TcpConfig,
        telemetry: Arc<TransportTelemetry>,
    ) -> Self {
        let PeerCounters { messages_out, bytes_out, messages_in, bytes_in, dropped, forged } =
            telemetry.counters(id);
        Self {
            id,
            queue: SendQueue::new(
                config.queue_messages_max,
                config.queue_bytes_max,
                Count::new(dropped),
            ),
            messages_out: Count::new(messages_out),
            bytes_out: Count::new(bytes_out),
            messages_in: Count::new(messages_in),
            bytes_in: Count::new(bytes_in),
            forged: Count::new(forged),
            telemetry,
            state: Mutex::new(ConnectionState {
                connected: None,
                listens_at: None,
                failed: 0,
                connections: 0,
                last_error: None,
                processes: PeerProcesses::new(config),
            }),
            places: Mutex::default(),
        }
    }

    pub(super) fn connected(
        &self,
        address: SocketAddr,
        dialled: Side,
        hello: &Hello,
        listens_at: Option<SocketAddr>,
    ) {
        let incarnation = hello.incarnation;
        {
            let mut state = self.state();
            state.connected =
                Some(Connected { address, dialled, since: Instant::now(), incarnation });
            state.connections += 1;
            state.listens_at = listens_at;
            state.processes.connected(hello.boot);
            state.failed = 0;
        }
        self.telemetry.tell(&TransportEvent::Connected {
            peer: self.id,
            address,
            dialled,
            incarnation,
        });
    }

    pub(super) fn is_connected(&self) -> bool {
        self.state().connected.is_some()
    }

    pub(super) fn places(&self) -> MutexGuard<'_, Places> {
        self.places.lock()
    }

    /// Records a message that arrived.
    pub(super) fn heard(&self, group: GroupId, incarnation: Incarnation) {
        self.state().processes.heard(group, incarnation);
    }

    /// Records that one group lists this peer as `now`, and no longer as `before`.
    pub(super) fn listed(&self, before: Option<Incarnation>, now: Incarnation) {
        self.state().processes.listed(before, now);
    }

    /// Checks that the process that sent `hello` may act as this peer.
    pub(super) fn check(&self, hello: &Hello) -> Result<(), PeerRefusal> {
        match self.state().processes.is_refused(hello.boot) {
            true => Err(PeerRefusal::SecondProcess { id: self.id }),
            false => Ok(()),
        }
    }

    /// Records a failed attempt to connect.
    pub(super) fn failed(&self, error: ConnectionError) {
        let failed = {
            let mut state = self.state();
            state.failed = state.failed.saturating_add(1);
            state.last_error = Some(error.clone());
            u64::from(state.failed)
        };
        self.telemetry.refused(Some(self.id), &error);
        self.telemetry.tell(&TransportEvent::DialFailed { peer: self.id, failed, reason: error });
    }

    /// Records the end of the connection, if there was one.
    pub(super) fn lost(&self, error: ConnectionError) {
        let duration = {
            let mut state = self.state();
            let Some(connected) = state.connected.take() else { return };
            state.processes.disconnected();
            state.last_error = Some(error.clone());
            connected.since.elapsed()
        };
        self.telemetry.tell(&TransportEvent::Disconnected {
            peer: self.id,
            duration,
            reason: error,
        });
    }

    /// Records that an incoming connection of this peer failed in the handshake.
    pub(super) fn turned_away(&self, error: ConnectionError) {
        self.state().last_error = Some(error);
    }

    pub(super) fn status(&self) -> TcpPeer {
        let depth = self.queue.depth();
        let state = self.state();
        let connection = match &state.connected {
            Some(Connected { address, dialled, since, incarnation }) => TcpConnection::Connected {
                address: *address,
                dialled: *dialled,
                lasting: since.elapsed(),
                incarnation: *incarnation,
            },
            None if state.failed == 0 && depth.messages == 0 => TcpConnection::Idle,
            None => TcpConnection::Trying { failed: state.failed },
        };
        TcpPeer {
            id: self.id,
            connection,
            listens_at: state.listens_at,
            last_error: state.last_error.clone(),
            connections: state.connections,
            queued: depth.messages,
            queued_bytes: depth.bytes,
            dropped: depth.dropped,
            messages_out: self.messages_out.get(),
            bytes_out: self.bytes_out.get(),
            messages_in: self.messages_in.get(),
            bytes_in: self.bytes_in.get(),
            forged: self.forged.get(),
        }
    }

    fn state(&self) -> MutexGuard<'_, ConnectionState> {
        self.state.lock()
    }
}
