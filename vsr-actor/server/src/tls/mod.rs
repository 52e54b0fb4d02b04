//! TLS for the admin port, and for ports with the application's own protocol.

mod client;
mod renewal;
#[cfg(test)]
mod tests;

#[cfg(test)]
use client::Connector;
pub(crate) use client::{ClientTls, explain};

use metrics::{counter, describe_counter, describe_gauge, gauge};
use parking_lot::RwLock;
use std::{
    fmt, io,
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{ServerConfig, version::TLS13},
    server,
};
use tracing::{info, warn};
use vsr_actor::{
    ReplicaId,
    pki::{self, FileError, Identity, Reloaded, Trust, Version, keep_reloading},
};

/// How long a client may take to complete the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the files are checked for changes.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);
/// The first byte of every TLS connection.
const HANDSHAKE: u8 = 0x16;
/// How much is read from a refused client, and for how long, so that it receives the reason.
const LINGER_BYTES_MAX: u64 = 64 << 10;
const LINGER: Duration = Duration::from_secs(1);

/// The names of the metrics, after the program's name and an underscore.
const EXPIRY: &str = "certificate_seconds_until_expiry";
const FAILING: &str = "certificate_renewal_failing";
const RENEWED: &str = "certificates_renewed_total";

/// The PEM files of a TLS server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The server certificate, followed by any intermediate CAs.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
    /// The CAs that sign client certificates, and their CRLs. With `None`, clients need no certificate.
    pub authorities: Option<PathBuf>,
}

/// The error for a TLS file that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {reason}", path.display())]
pub struct TlsError {
    /// The file.
    pub path: PathBuf,
    /// What is wrong with it.
    pub reason: String,
}

impl From<FileError> for TlsError {
    fn from(FileError { path, reason }: FileError) -> Self {
        Self { path, reason }
    }
}

/// The server side of TLS. Clones share the loaded certificate.
#[derive(Clone)]
pub struct Tls {
    files: Arc<TlsFiles>,
    loaded: Arc<RwLock<Arc<Loaded>>>,
}

// Programs may rely on these traits, which a lock of `parking_lot` lacks.
impl std::panic::UnwindSafe for Tls {}
impl std::panic::RefUnwindSafe for Tls {}

/// What new connections use.
struct Loaded {
    config: Arc<ServerConfig>,
    identity: Identity,
    trust: Option<Trust>,
    /// The version of the files that was last accepted in full.
    version: Version,
}

impl Tls {
    /// Loads the certificate, the key and the CAs.
    ///
    /// # Errors
    /// Fails if a file cannot be read or parsed, or if the key does not match the certificate.
    pub fn new(files: TlsFiles) -> Result<Self, TlsError> {
        let loaded = Arc::new(RwLock::new(Arc::new(Loaded::read(&files)?)));
        Ok(Self { files: Arc::new(files), loaded })
    }

    /// Returns whether clients must present a certificate.
    #[must_use]
    pub fn asks_for_certificates(&self) -> bool {
        self.files.authorities.is_some()
    }

    fn loaded(&self) -> Arc<Loaded> {
        self.loaded.read().clone()
    }

    fn install(&self, loaded: Loaded) {
        *self.loaded.write() = Arc::new(loaded);
    }

    /// Uses the files if they have changed and clients would accept the certificate. Returns whether they
    /// have changed.
    fn renew(&self) -> Result<bool, TlsError> {
        let current = self.loaded();
        if current.version == version(&self.files) {
            return Ok(false);
        }
        match current.renewed(&self.files) {
            Ok(renewed) => self.install(renewed),
            Err(error) => {
                if let Some(loaded) = current.with_new_crls(&self.files) {
                    self.install(loaded);
                }
                return Err(error.into());
            }
        }
        Ok(true)
    }

    /// Checks the files periodically and updates the metrics, until it is dropped.
    pub(crate) async fn keep_renewed(self, prefix: String, replica: ReplicaId) {
        let [expiry, failing, renewed] =
            [EXPIRY, FAILING, RENEWED].map(|name| format!("{prefix}_{name}"));
        describe_gauge!(
            expiry.clone(),
            "Seconds until the certificate for clients expires, or the first of its CAs."
        );
        describe_gauge!(
            failing.clone(),
            "1 while the certificate files for clients have changed and are refused."
        );
        describe_counter!(
            renewed.clone(),
            "Times that the certificate files for clients were reloaded."
        );
        let replica = ("replica", replica.0.to_string());
        let labels = [replica.clone()];
        let (failing, renewed) = (gauge!(failing, &labels), counter!(renewed, &labels));
        let this = self.clone();
        let reload = move || this.renew().map_err(|error| error.to_string());
        let report = |reloaded: Reloaded| {
            if reloaded.is_renewed {
                renewed.increment(1);
                info!(certificate = %self.files.certificate.display(), "new connections get the new certificate");
            }
            if let Some(error) = reloaded.new_reason {
                warn!(
                    "the new TLS files for clients are unusable, so the current certificate stays in use: {error}"
                );
            }
            let loaded = self.loaded();
            for (certificate, seconds) in loaded.identity.seconds_left(loaded.trust.as_ref()) {
                gauge!(expiry.clone(), &[replica.clone(), ("certificate", certificate.into())])
                    .set(seconds);
            }
            failing.set(u8::from(reloaded.is_failing));
        };
        keep_reloading(RENEWAL_INTERVAL, reload, report).await;
    }

    /// Performs the handshake. A client that does not use TLS is sent `answer` instead.
    ///
    /// # Errors
    /// Fails if the handshake fails or times out.
    pub async fn accept(
        &self,
        stream: TcpStream,
        answer: &[u8],
    ) -> io::Result<server::TlsStream<TcpStream>> {
        let config = self.loaded().config.clone();
        let accepted = timeout(HANDSHAKE_TIMEOUT, async {
            let mut first = [0];
            if stream.peek(&mut first).await? == 1 && first[0] != HANDSHAKE {
                refuse(stream, answer).await?;
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "the client does not use TLS",
                ));
            }
            match TlsAcceptor::from(config).accept(stream).into_fallible().await {
                Ok(stream) => Ok(stream),
                Err((error, stream)) => {
                    // The handshake's error is the one to report.
                    let _ = refuse(stream, b"").await;
                    Err(error)
                }
            }
        });
        accepted.await.map_err(io::Error::from).flatten()
    }
}

pub(crate) async fn refuse(mut stream: TcpStream, answer: &[u8]) -> io::Result<()> {
    stream.write_all(answer).await?;
    stream.shutdown().await?;
    // Closing a socket with unread data resets the connection, and the client would lose the answer.
    let mut unread = stream.take(LINGER_BYTES_MAX);
    let _ = timeout(LINGER, tokio::io::copy(&mut unread, &mut tokio::io::sink())).await;
    Ok(())
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tls").field(&self.files).finish()
    }
}

impl Loaded {
    fn read(files: &TlsFiles) -> Result<Self, FileError> {
        let version = version(files);
        let identity = Identity::read(&files.certificate, &files.key)?;
        let trust = files
            .authorities
            .as_ref()
            .map(|path| Trust::read(path, None, identity.chain()))
            .transpose()?;
        Self::new(files, identity, trust, version)
    }

    fn new(
        files: &TlsFiles,
        identity: Identity,
        trust: Option<Trust>,
        version: Version,
    ) -> Result<Self, FileError> {
        let builder = ServerConfig::builder_with_provider(pki::provider())
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has TLS 1.3");
        let builder = match trust.as_ref().zip(files.authorities.as_ref()) {
            None => builder.with_no_client_auth(),
            Some((trust, path)) => {
                builder.with_client_cert_verifier(Arc::new(trust.verifier(path)?))
            }
        };
        let mut config = builder.with_cert_resolver(identity.resolver());
        // A resumed session skips verification, so it would outlive the certificates of both sides.
        config.send_tls13_tickets = 0;
        Ok(Self { config: Arc::new(config), identity, trust, version })
    }

    /// Reads the files again, unless clients would reject the certificate in them.
    fn renewed(&self, files: &TlsFiles) -> Result<Self, FileError> {
        let new = Self::read(files)?;
        let authorities = new.trust.as_ref().map_or(&[][..], Trust::authorities);
        match renewal::objection(
            self.identity.chain(),
            new.identity.chain(),
            authorities,
            SystemTime::now(),
        ) {
            None => Ok(new),
            Some(why) => Err(FileError::new(&files.certificate, format!("the certificate {why}"))),
        }
    }

    /// Returns the same with the new CRLs of the CA file, if there are any. A bad certificate must not delay
    /// a revocation.
    fn with_new_crls(&self, files: &TlsFiles) -> Option<Self> {
        let newer = Trust::read(files.authorities.as_ref()?, None, self.identity.chain()).ok()?;
        let trust = self.trust.as_ref()?.with_crls_of(&newer)?;
        Self::new(files, self.identity.clone(), Some(trust), self.version.clone()).ok()
    }
}

fn version(TlsFiles { certificate, key, authorities }: &TlsFiles) -> Version {
    Version::of([certificate, key].into_iter().chain(authorities))
}
