//! Accepts incoming connections, and runs their handshakes.

use super::{
    ConnectionError, HandshakeError,
    directory::Accepted,
    handshake::{self, Hello, IncomingHello},
    identify,
    state::TransportState,
    stream::Stream,
};
use crate::{observe::TransportEvent, util::handshakes::PendingHandshakes};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream},
    select,
    time::{sleep, timeout},
};

/// The pause after `accept` fails, for example because the process is out of file descriptors.
const PAUSE: Duration = Duration::from_millis(100);

/// Accepts connections until the transport shuts down.
pub(super) async fn listen(listener: TcpListener, shared: Arc<TransportState>) {
    let mut handshakes = PendingHandshakes::new(shared.config.strangers_max);
    loop {
        let accepted = select! {
            biased;
            () = shared.stop.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, address)) => handshakes.add(meet(stream, address, shared.clone())),
            Err(error) => {
                shared.telemetry.tell(&TransportEvent::AcceptFailed { reason: error.to_string() });
                sleep(PAUSE).await;
            }
        }
    }
}

/// Runs the handshake, and passes the connection to that peer's task.
async fn meet(stream: TcpStream, address: SocketAddr, shared: Arc<TransportState>) {
    let patience = shared.config.handshake_timeout;
    let mut caller = None;
    let meeting = async {
        stream.set_nodelay(true)?;
        let mut stream = Stream::accepted(stream, &shared.config).await?;
        let proof = stream.proof();
        let own = |hello: &handshake::Hello| {
            proof.check(hello.cluster, hello.from)?;
            let peer = shared.caller(hello.from)?;
            peer.check(hello)?;
            Ok(shared.welcome(hello.from))
        };
        let heard = handshake::answer(&mut stream, &shared.identity, own, &mut caller).await?;
        Ok(Accepted { stream, address, heard })
    };
    let result =
        timeout(patience, meeting).await.unwrap_or(Err(HandshakeError::TimedOut(patience)));
    match result {
        Ok(accepted) => admit(&shared, accepted),
        Err(error) => turn_away(caller, address, error, &shared),
    }
}

fn admit(shared: &TransportState, accepted: Accepted) {
    let IncomingHello { hello, .. } = accepted.heard;
    // If the peer dials faster than its task accepts, this connection is dropped and the peer dials again.
    if let Some(known) = shared.directory.peers().get(&hello.from) {
        let _ = known.callers.try_send(accepted);
    }
}

fn turn_away(
    hello: Option<Hello>,
    address: SocketAddr,
    error: HandshakeError,
    shared: &TransportState,
) {
    if hello.is_some_and(|hello| identify::is_answer(&hello, &error)) {
        return;
    }
    let caller = hello.map(|hello| hello.from);
    let refused = ConnectionError::Handshake { address, error: error.clone() };
    shared.telemetry.refused(caller, &refused);
    shared.telemetry.tell(&TransportEvent::CallerLost { address, caller, reason: error });
    if let Some(peer) = caller.and_then(|id| shared.directory.get(id)) {
        peer.turned_away(refused);
    }
}
