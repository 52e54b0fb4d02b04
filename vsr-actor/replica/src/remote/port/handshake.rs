//! Runs the handshake of an incoming connection, and counts the open connections.

use super::{
    config::PortConfig, connection::Accepted, queries::shortened, replica::Addresses,
    service::Service,
};
use crate::{
    ClientSecurity,
    observe::{PortEvent, PortTelemetry},
    remote::{
        frames::{KEEP_ALIVE, Reader, Writer, split},
        security::{Protected, Stream},
        wire::{CloseReason, Hello, MESSAGE_BYTES_MAX, ToClient, ToPort, VERSION},
    },
    util::{panics::caught, tasks::Work},
};
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};
use tokio::{select, time::timeout};
use tokio_util::sync::CancellationToken;

/// A client port without the types of its state machines.
#[derive(Clone)]
pub(super) struct Port {
    pub(super) services: Vec<Arc<dyn Service>>,
    pub(super) addresses: Addresses,
    pub(super) config: PortConfig,
    pub(super) telemetry: Arc<PortTelemetry>,
    pub(super) open: Arc<AtomicUsize>,
}

/// A place among the open connections. Dropping it reports the end of the connection.
struct Counted {
    open: Arc<AtomicUsize>,
    telemetry: Arc<PortTelemetry>,
    address: String,
    reason: String,
}

impl Drop for Counted {
    fn drop(&mut self) {
        let open = self.open.fetch_sub(1, Ordering::Relaxed) - 1;
        let (address, reason) = (self.address.clone(), self.reason.clone());
        self.telemetry.report(&PortEvent::Disconnected { address, open, reason });
    }
}

impl Port {
    /// Runs the handshake, and returns the future that serves the connection until it ends or `shutdown` is
    /// cancelled.
    pub(super) async fn accept(
        &self,
        stream: Stream,
        security: &ClientSecurity,
        address: String,
        shutdown: CancellationToken,
    ) -> Option<Work> {
        let config = PortConfig { timeout: self.config.timeout.max(KEEP_ALIVE * 2), ..self.config };
        let too_slow =
            || CloseReason::temporary(format!("the handshake took more than {:?}", config.timeout));
        let secured = timeout(config.timeout, security.protect(stream, true)).await;
        let Protected { stream, renewed, .. } = secured
            .unwrap_or_else(|_| Err(too_slow()))
            .map_err(|failure| self.lost(&address, failure))
            .ok()?;
        let (mut reader, mut writer) = split(stream, config.timeout);
        let hello = timeout(config.timeout, read_hello(&mut reader))
            .await
            .unwrap_or_else(|_| Err(too_slow()));
        let opened = hello.and_then(|hello| Ok((self.open(&hello)?, self.count(&address)?)));
        let (serve, mut counted) = match opened {
            Ok(opened) => opened,
            Err(failure) => {
                let failure = CloseReason { reason: shortened(failure.reason), ..failure };
                self.lost(&address, failure.clone());
                let _ =
                    timeout(config.timeout, say_goodbye(&mut reader, &mut writer, failure)).await;
                return None;
            }
        };
        let stop = Box::pin(async move {
            select! {
                biased;
                () = shutdown.cancelled() => CloseReason::temporary("the port is shutting down"),
                () = renewed => CloseReason::temporary("the port has new certificates"),
            }
        });
        let ended = Box::new(move |CloseReason { is_refusal, reason }| {
            if is_refusal {
                let (address, reason) = (counted.address.clone(), reason.clone());
                counted.telemetry.report(&PortEvent::Refused { address, reason });
            }
            counted.reason = reason;
            drop(counted);
        });
        let telemetry = self.telemetry.clone();
        Some(serve(Accepted { reader, writer, stop, address, config, telemetry }, ended))
    }

    fn open(&self, hello: &Hello) -> Result<super::service::Serve, CloseReason> {
        let found = caught(|| {
            let answers =
                self.services.iter().filter_map(|service| service.open(hello, &self.addresses));
            answers.reduce(|first, next| first.or_else(|failure| next.map_err(|_| failure)))
        });
        let found =
            found.map_err(|panic| CloseReason::temporary(format!("the port panicked: {panic}")))?;
        found.unwrap_or_else(|| {
            Err(CloseReason::temporary(match hello.group {
                Some(group) => format!("the port has no running replica of {group}"),
                None => {
                    "the port has no running replica, or serves a node and the client names no `group`".into()
                }
            }))
        })
    }

    fn count(&self, address: &str) -> Result<Counted, CloseReason> {
        let max = self.config.connections_max;
        let one_more = |open| (open < max).then_some(open + 1);
        let before =
            self.open.try_update(Ordering::Relaxed, Ordering::Relaxed, one_more).map_err(|_| {
                let reason =
                    format!("the port has {max} connections already: raise `connections_max`");
                // The operator must learn of it, but the client should keep trying.
                self.lost(address, CloseReason::refusal(&reason));
                CloseReason::temporary(reason)
            })?;
        self.telemetry.report(&PortEvent::Connected { address: address.into(), open: before + 1 });
        let (open, telemetry) = (self.open.clone(), self.telemetry.clone());
        Ok(Counted {
            open,
            telemetry,
            address: address.into(),
            reason: "the port was dropped".into(),
        })
    }

    fn lost(&self, address: &str, CloseReason { is_refusal, reason }: CloseReason) {
        let address = address.to_owned();
        self.telemetry.report(&if is_refusal {
            PortEvent::Refused { address, reason }
        } else {
            PortEvent::CallerLost { address, reason }
        });
    }
}

async fn read_hello(reader: &mut Reader) -> Result<Hello, CloseReason> {
    let version = reader.preamble("client").await?;
    if version != VERSION {
        return Err(CloseReason::refusal(format!(
            "the client speaks version {version} of the client protocol, and the port speaks version {VERSION}: \
             upgrade the older one"
        )));
    }
    match reader.next(MESSAGE_BYTES_MAX).await? {
        (ToPort::Hello(hello), _) => Ok(*hello),
        _ => Err(CloseReason::refusal("the client did not begin with a handshake")),
    }
}

async fn say_goodbye(
    reader: &mut Reader,
    writer: &mut Writer,
    failure: CloseReason,
) -> Result<(), CloseReason> {
    writer.begin(&ToClient::Goodbye(failure)).await?;
    writer.end().await?;
    reader.drain().await;
    Ok(())
}
