//! Authenticates replicas to each other and encrypts their traffic, with mutual TLS 1.3.

mod certified;
mod files;
mod keys;
mod proof;
mod reasons;
mod verifiers;

pub use files::CertificateFiles;
pub use proof::PeerProof;
pub(crate) use reasons::{TlsFailure, explain};

use crate::{
    pki::{Reloaded, keep_reloading},
    transport::pki::FileError,
};
use certified::Certified;
pub(crate) use certified::Holder;
use keys::Keys;
use std::{
    fmt, io,
    path::{Path, PathBuf},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::watch,
};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream, rustls::pki_types::ServerName};

/// The shared secret or certificates with which replicas authenticate each other. Clones share the same keys.
///
/// Requires the feature `tls`.
///
/// [`Tcp`](crate::Tcp) secures all its connections when this is set as
/// [`TcpConfig::security`](crate::TcpConfig::security):
///
/// ```
/// use vsr_replica::{PeerSecurity, ReplicaId, StaticAddresses, Tcp, TcpConfig};
///
/// async fn listen(secret: &[u8], addresses: StaticAddresses) -> Result<Tcp, Box<dyn std::error::Error>> {
///     let ids = [0, 1, 2].map(ReplicaId);
///     let mut config = TcpConfig::new(ids[0], ids);
///     config.security = Some(PeerSecurity::shared_secret(secret)?);
///     Ok(Tcp::bind("0.0.0.0:7400", config, addresses).await?)
/// }
/// ```
///
/// A custom transport wraps its streams, and checks the id that a peer claims against the stream's proof:
///
/// ```
/// use tokio::{io::AsyncReadExt, net::TcpStream};
/// use vsr_replica::{PeerProof, PeerSecurity, ReplicaId, Secured, vsr_core::ClusterId};
///
/// async fn let_in(stream: TcpStream, security: &PeerSecurity) -> Result<(ReplicaId, Secured<TcpStream>), Box<dyn std::error::Error>> {
///     let mut stream = security.accept(stream).await?;
///     let peer = ReplicaId(stream.read_u32().await?);
///     let proof: PeerProof = stream.proof();
///     proof.check(ClusterId(7), peer)?;
///     Ok((peer, stream))
/// }
/// ```
#[derive(Clone)]
pub struct PeerSecurity {
    keys: watch::Sender<Arc<Keys>>,
    files: Option<Arc<CertificateFiles>>,
    is_optional: bool,
}

/// An error from creating or renewing a [`PeerSecurity`].
///
/// Requires the feature `tls`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SecurityError {
    /// The secret is too short to be safe.
    #[error(
        "the secret has {bytes} bytes, at least {SECRET_BYTES_MIN} are needed: make one with `openssl rand -hex 32`"
    )]
    Short {
        /// The secret's length, without leading and trailing white space.
        bytes: usize,
    },
    /// A file cannot be used.
    #[error("{}: {reason}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
}

/// Half of what `openssl rand -hex 32` writes.
const SECRET_BYTES_MIN: usize = 32;

impl PeerSecurity {
    /// Uses one secret for all members. Anyone who has it can act as any member. White space at its ends is
    /// ignored. Members also accept each other if their copies differ only by a byte order mark or by CRLF
    /// line endings.
    ///
    /// # Errors
    /// Fails if the secret is shorter than 32 bytes.
    pub fn shared_secret(secret: impl AsRef<[u8]>) -> Result<Self, SecurityError> {
        Self::from_secret(secret.as_ref(), keys::FOR_PEERS)
    }

    /// Like [`shared_secret`](Self::shared_secret), for a client port and its clients.
    pub(crate) fn client_secret(secret: &[u8]) -> Result<Self, SecurityError> {
        Self::from_secret(secret, keys::FOR_CLIENTS)
    }

    fn from_secret(secret: &[u8], purpose: &[u8]) -> Result<Self, SecurityError> {
        let secret = secret.trim_ascii();
        if secret.len() < SECRET_BYTES_MIN {
            return Err(SecurityError::Short { bytes: secret.len() });
        }
        Ok(Self::new(Keys::of_secret(secret, purpose), None))
    }

    /// Uses a certificate for each member. Its DNS names must include the cluster's name, such as
    /// `cluster-81577366`. To limit a certificate to replica 2, use `r2.cluster-81577366` instead.
    ///
    /// # Errors
    /// Fails if a file cannot be read or is invalid, or if the key does not belong to the certificate.
    pub fn certificates(files: CertificateFiles) -> Result<Self, SecurityError> {
        let version = files.version();
        let certified = Certified::read(&files).map_err(unusable)?;
        Ok(Self::new(Keys::of_certificates(certified, version), Some(Arc::new(files))))
    }

    fn new(keys: Keys, files: Option<Arc<CertificateFiles>>) -> Self {
        Self { keys: watch::Sender::new(Arc::new(keys)), files, is_optional: false }
    }

    /// Also allows connections without TLS.
    ///
    /// Use this to secure a running group with two rolling restarts. In the first, start each replica with
    /// this option. In the second, when all replicas have their secret or certificate, start them without it.
    #[must_use]
    pub fn optional(self) -> Self {
        Self { is_optional: true, ..self }
    }

    /// Returns whether connections without TLS are [allowed](Self::optional).
    #[must_use]
    pub fn is_optional(&self) -> bool {
        self.is_optional
    }

    /// Reads the certificate files again if they have changed, and returns whether new connections use other
    /// certificates or CRLs from now on. [`Tcp`](crate::Tcp) calls this periodically, and closes the earlier
    /// connections. It blocks on file I/O.
    ///
    /// A new certificate is first verified as a peer would verify it: its chain, dates and revocation, its
    /// use as both client and server, and the cluster's name. New CRLs take effect even if the certificate
    /// fails; then this returns `true` once, and the error on later calls.
    ///
    /// # Errors
    /// The files cannot be used, or peers would reject the certificate. The current certificate stays in use.
    pub fn renew(&self) -> Result<bool, SecurityError> {
        match self.reload(Holder::Peer(None)) {
            Reload { changed: false, refused: Some(error) } => Err(error),
            Reload { changed, .. } => Ok(changed),
        }
    }

    /// Reloads the files periodically, until the runtime shuts down.
    pub(crate) async fn keep_reloading(
        &self,
        holder: Holder,
        interval: Duration,
        report: impl FnMut(Reloaded),
    ) {
        let security = self.clone();
        let reload = move || {
            let Reload { changed, refused } = security.reload(holder);
            refused.map_or(Ok(changed), |error| Err(error.to_string()))
        };
        keep_reloading(interval, reload, report).await;
    }

    /// Like [`renew`](Self::renew). A new certificate must be valid for its holder.
    fn reload(&self, holder: Holder) -> Reload {
        let keys = self.keys.borrow().clone();
        let (Some(files), Some(current)) = (&self.files, &keys.certified) else {
            return Reload::default();
        };
        let version = files.version();
        if version == keys.version {
            return Reload::default();
        }
        let (next, version, refused) = match current.renewed(files, holder) {
            Ok(renewed) => (Some(renewed), version, None),
            // The old version is kept so that the files are tried again: a certificate may only become valid
            // later.
            Err(error) => {
                (current.with_new_crls(files), keys.version.clone(), Some(unusable(error)))
            }
        };
        let changed = next.is_some();
        if let Some(next) = next {
            self.keys.send_replace(Arc::new(Keys::of_certificates(next, version)));
        }
        Reload { changed, refused }
    }

    /// Returns the seconds until the certificate in use expires, and until the first of its CAs does, with
    /// their metric labels.
    pub(crate) fn seconds_left(&self) -> Vec<(&'static str, f64)> {
        self.keys
            .borrow()
            .certified
            .iter()
            .flat_map(|it| it.identity.seconds_left(Some(&it.trust)))
            .collect()
    }

    /// Returns the path of the certificate, or `None` with a shared secret.
    pub(crate) fn certificate(&self) -> Option<&Path> {
        self.files.as_ref().map(|files| &*files.certificate)
    }

    /// Runs the TLS handshake on an incoming connection.
    ///
    /// # Errors
    /// Fails if the peer cannot be authenticated, or if the connection breaks.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> io::Result<Secured<S>> {
        let (mut keys, is_named) = (self.keys.subscribe(), self.files.is_some());
        let config = keys.borrow_and_update().accept.clone();
        Ok(Secured {
            stream: TlsAcceptor::from(config).accept(stream).await?.into(),
            keys,
            is_named,
        })
    }

    /// Runs the TLS handshake on an outgoing connection. If the peer rejects this side, the error may appear
    /// only at the first read.
    ///
    /// # Errors
    /// Fails as [`accept`](Self::accept) does.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> io::Result<Secured<S>> {
        let (mut keys, is_named) = (self.keys.subscribe(), self.files.is_some());
        let config = keys.borrow_and_update().connect.clone();
        // The name is a placeholder. The certificate's names are checked later, against the id that the peer
        // claims.
        let name = ServerName::try_from("vsr").expect("a name");
        Ok(Secured {
            stream: TlsConnector::from(config).connect(name, stream).await?.into(),
            keys,
            is_named,
        })
    }
}

/// The outcome of reading the certificate files again.
#[derive(Default)]
pub(crate) struct Reload {
    /// New connections use other certificates or CRLs.
    pub(crate) changed: bool,
    /// Why the current certificate stays in use.
    pub(crate) refused: Option<SecurityError>,
}

fn unusable(FileError { path, reason }: FileError) -> SecurityError {
    SecurityError::File { path, reason }
}

impl PartialEq for PeerSecurity {
    fn eq(&self, other: &Self) -> bool {
        self.keys.same_channel(&other.keys) && self.is_optional == other.is_optional
    }
}

impl Eq for PeerSecurity {}

impl fmt::Debug for PeerSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Never the secret.
        f.debug_struct("PeerSecurity")
            .field("files", &self.files)
            .field("is_optional", &self.is_optional)
            .finish_non_exhaustive()
    }
}

/// A TLS stream whose peer has a valid secret or certificate. Check the id that it claims with
/// [`proof`](Self::proof).
///
/// Requires the feature `tls`.
pub struct Secured<S> {
    stream: TlsStream<S>,
    /// Notifies of changes since the handshake started.
    keys: watch::Receiver<Arc<Keys>>,
    /// Whether the peer may only claim the names in its certificate.
    is_named: bool,
}

impl<S> fmt::Debug for Secured<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Never the keys.
        f.debug_struct("Secured").field("proof", &self.proof()).finish_non_exhaustive()
    }
}

impl<S> Secured<S> {
    /// Returns the proof of which replicas the peer may claim to be.
    #[must_use]
    pub fn proof(&self) -> PeerProof {
        if !self.is_named {
            return PeerProof { names: None, certificate: None };
        }
        PeerProof::of(self.stream.get_ref().1.peer_certificates().and_then(<[_]>::first))
    }

    /// Completes when the certificates with which this stream started are replaced.
    pub(crate) fn renewed(&self) -> impl Future<Output = ()> + Send + use<S> {
        let mut keys = self.keys.clone();
        async move {
            if keys.changed().await.is_err() {
                // The sender is gone, so the certificates can no longer change.
                std::future::pending::<()>().await;
            }
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Secured<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Secured<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::{join, time::timeout};

    #[tokio::test(start_paused = true)]
    async fn a_stream_knows_that_certificates_were_renewed_while_it_was_made() {
        let security = PeerSecurity::shared_secret([b's'; 32]).expect("long enough");
        let renew =
            || security.keys.send_replace(Arc::new(Keys::of_secret(&[b's'; 32], keys::FOR_PEERS)));
        let (one, other) = tokio::io::duplex(1 << 16);
        let (accepted, connected, _) =
            join!(security.accept(one), security.connect(other), async { renew() });
        let (accepted, connected) =
            (accepted.expect("the same secret"), connected.expect("the same secret"));
        let both = async { join!(accepted.renewed(), connected.renewed()) };
        timeout(Duration::from_secs(1), both).await.expect("both know it already");
    }
}
