//! TLS between a client port and its clients.

use super::wire::CloseReason;
use crate::util::tasks::Work;
#[cfg(feature = "tls")]
use crate::{
    CertificateFiles, PeerProof, PeerSecurity, SecurityError,
    transport::security::{Holder, TlsFailure, explain},
};
use std::{future::pending, io, pin::Pin};
use tokio::io::{AsyncRead, AsyncWrite};
use vsr_core::{ClusterId, ReplicaId};

pub(super) trait Duplex: AsyncRead + AsyncWrite + Send {}
impl<S: AsyncRead + AsyncWrite + Send> Duplex for S {}
pub(super) type Stream = Pin<Box<dyn Duplex>>;

/// How a [`ClientPort`](crate::ClientPort) and its clients authenticate each other. Both sides must use the
/// same kind. A secret and certificates need the feature `tls`, and encrypt the traffic with TLS 1.3.
/// `vsr-server` enables that feature.
///
/// An authenticated client may send any operation and query, but cannot act as a replica.
#[derive(Clone, Debug)]
pub struct ClientSecurity {
    #[cfg(feature = "tls")]
    tls: Option<PeerSecurity>,
}

/// A stream after the TLS handshake, if there is one.
pub(super) struct Protected {
    pub(super) stream: Stream,
    pub(super) proof: Proof,
    /// Completes when this side's certificates are replaced. The other side must then be verified again.
    pub(super) renewed: Work,
}

/// The names that the other side has proved. Without certificates, it allows any.
#[derive(Default)]
pub(super) struct Proof(#[cfg(feature = "tls")] Option<PeerProof>);

impl Protected {
    pub(super) fn plain(stream: Stream) -> Self {
        Self { stream, proof: Proof::default(), renewed: Box::pin(pending()) }
    }
}

impl Proof {
    /// Checks that a port's certificate is for the host of one of `addresses`, or for the replica that it claims
    /// to be. Otherwise any client with a certificate could pose as a port. The first address was dialled.
    pub(super) fn check(
        &self,
        addresses: &[String],
        cluster: ClusterId,
        id: ReplicaId,
    ) -> Result<(), CloseReason> {
        #[cfg(feature = "tls")]
        if let Some(proof) = &self.0 {
            let hosts: Vec<_> =
                addresses.iter().map(|it| it.rsplit_once(':').map_or(&**it, |it| it.0)).collect();
            let host = hosts[0];
            if !hosts.iter().any(|host| proof.names_host(host)) && proof.check(cluster, id).is_err()
            {
                return Err(CloseReason::refusal(format!(
                    "the port's certificate needs one of the names {host}, {cluster} or r{}.{cluster}",
                    id.0
                )));
            }
        }
        let _ = (addresses, cluster, id);
        Ok(())
    }
}

impl ClientSecurity {
    /// Uses neither authentication nor encryption. Anyone who reaches the port can read and change the data.
    #[must_use]
    pub fn none() -> Self {
        Self {
            #[cfg(feature = "tls")]
            tls: None,
        }
    }

    /// Uses one secret for the ports and all clients. White space at its ends is ignored. It must not be the
    /// replicas' [peer secret](PeerSecurity::shared_secret), which lets a process act as a replica.
    ///
    /// Requires the feature `tls`.
    ///
    /// # Errors
    /// Fails if the secret is shorter than 32 bytes.
    #[cfg(feature = "tls")]
    pub fn shared_secret(secret: impl AsRef<[u8]>) -> Result<Self, SecurityError> {
        Ok(Self { tls: Some(PeerSecurity::client_secret(secret.as_ref())?) })
    }

    /// Uses a certificate on each side, signed by one of the other side's `authorities`.
    ///
    /// A port's certificate must be valid for the host name or IP address that the client dials, or
    /// for one of the addresses that the client was given. Wildcards work. It may instead have the
    /// cluster's name, as a [peer certificate](PeerSecurity::certificates) does.
    ///
    /// A client's certificate may have any other names. Never give it the cluster's name, which
    /// would let the client act as a replica.
    ///
    /// Changed certificate files and revocation lists take effect within about a second.
    ///
    /// Requires the feature `tls`.
    ///
    /// # Errors
    /// Fails if a file cannot be read or is invalid, or if the key does not belong to the certificate.
    #[cfg(feature = "tls")]
    pub fn certificates(files: CertificateFiles) -> Result<Self, SecurityError> {
        Ok(Self { tls: Some(PeerSecurity::certificates(files)?) })
    }

    /// Runs the TLS handshake of the port, or of the client.
    pub(super) async fn protect(
        &self,
        stream: Stream,
        is_port: bool,
    ) -> Result<Protected, CloseReason> {
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            let secured =
                if is_port { tls.accept(stream).await } else { tls.connect(stream).await };
            let secured = secured.map_err(|error| describe(&error))?;
            let (proof, renewed) = (Proof(Some(secured.proof())), Box::pin(secured.renewed()));
            return Ok(Protected { stream: Box::pin(secured), proof, renewed });
        }
        let _ = is_port;
        Ok(Protected::plain(stream))
    }

    /// Reloads changed certificate files until it is dropped, and reports each new reason why they are
    /// unusable.
    pub(super) async fn keep_renewed(&self, is_port: bool, report: impl Fn(String)) -> ! {
        #[cfg(feature = "tls")]
        if let Some(tls) = self.tls.as_ref().filter(|tls| tls.certificate().is_some()) {
            let holder = if is_port { Holder::ClientPort } else { Holder::Client };
            let interval = std::time::Duration::from_secs(1);
            tls.keep_reloading(holder, interval, move |reload| {
                reload.new_reason.into_iter().for_each(&report)
            })
            .await;
        }
        #[cfg(not(feature = "tls"))]
        let _ = (is_port, report);
        pending().await
    }
}

/// Explains an I/O error, which may be a failure of TLS.
pub(super) fn describe(error: &io::Error) -> CloseReason {
    #[cfg(feature = "tls")]
    match explain(error) {
        Some(TlsFailure::Untrusted { reason, .. }) => return CloseReason::refusal(reason),
        Some(TlsFailure::Protocol(reason)) => {
            return CloseReason::refusal(format!(
                "the other side does not use TLS ({reason}): give both the same kind of client security"
            ));
        }
        None => {}
    }
    CloseReason::temporary(error.to_string())
}
