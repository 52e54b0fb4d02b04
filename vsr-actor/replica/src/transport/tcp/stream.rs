//! A connection with or without TLS.

#[cfg(feature = "tls")]
use super::handshake;
use super::{HandshakeError, PeerRefusal, TcpConfig};
#[cfg(feature = "tls")]
use crate::{PeerProof, Secured};
use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};
use vsr_core::{ClusterId, ReplicaId};

#[derive(Debug)]
pub(super) enum Stream {
    Plain(TcpStream),
    #[cfg(feature = "tls")]
    Secured(Box<Secured<TcpStream>>),
}

impl Stream {
    /// Wraps an outgoing connection as the configuration requires. `number` counts the attempts.
    pub(super) async fn dialled(
        stream: TcpStream,
        config: &TcpConfig,
        number: u64,
    ) -> Result<Self, HandshakeError> {
        #[cfg(feature = "tls")]
        if let Some(security) = &config.security {
            // With optional security the peer may not have TLS yet, so attempts alternate between TLS and
            // plain.
            if !security.is_optional() || !number.is_multiple_of(2) {
                return Ok(Self::Secured(Box::new(security.connect(stream).await?)));
            }
        }
        let _ = (config, number);
        Ok(Self::Plain(stream))
    }

    /// Wraps an incoming connection as the configuration requires.
    pub(super) async fn accepted(
        stream: TcpStream,
        config: &TcpConfig,
    ) -> Result<Self, HandshakeError> {
        #[cfg(feature = "tls")]
        if let Some(security) = &config.security {
            let mut first = [0];
            stream.peek(&mut first).await?;
            if handshake::begins_plainly(first[0]) {
                if security.is_optional() {
                    return Ok(Self::Plain(stream));
                }
                return Err(handshake::refuse(stream, PeerRefusal::Plain).await);
            }
            return Ok(Self::Secured(Box::new(security.accept(stream).await?)));
        }
        let _ = config;
        Ok(Self::Plain(stream))
    }

    /// Returns the identity that the peer has proved.
    pub(super) fn proof(&self) -> Proof {
        match self {
            Self::Plain(_) => Proof::default(),
            #[cfg(feature = "tls")]
            Self::Secured(stream) => Proof(Some(stream.proof())),
        }
    }
}

/// Returns whether attempts alternate between TLS and plain connections.
pub(super) fn may_differ(config: &TcpConfig) -> bool {
    #[cfg(feature = "tls")]
    return config.security.as_ref().is_some_and(crate::PeerSecurity::is_optional);
    #[cfg(not(feature = "tls"))]
    {
        let _ = config;
        false
    }
}

/// The identity that the peer of a [`Stream`] has proved. Without TLS, it allows any identity.
#[derive(Default)]
pub(super) struct Proof(#[cfg(feature = "tls")] Option<PeerProof>);

impl Proof {
    /// Checks that the peer may claim to be this replica.
    pub(super) fn check(&self, cluster: ClusterId, id: ReplicaId) -> Result<(), PeerRefusal> {
        #[cfg(feature = "tls")]
        if let Some(proof) = &self.0 {
            return proof.check(cluster, id);
        }
        let _ = (cluster, id);
        Ok(())
    }
}

macro_rules! pass_on {
    ($stream:expr, $method:ident($($argument:expr),*)) => {
        match $stream.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).$method($($argument),*),
            #[cfg(feature = "tls")]
            Stream::Secured(stream) => Pin::new(&mut **stream).$method($($argument),*),
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        pass_on!(self, poll_read(context, buffer))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        pass_on!(self, poll_write(context, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        pass_on!(self, poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        pass_on!(self, poll_shutdown(context))
    }
}
