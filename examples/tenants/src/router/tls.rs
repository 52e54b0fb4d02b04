//! TLS towards the callers, and towards the gateways.

use crate::followed::{Followed, Source};
use axum::serve::Listener;
use std::{
    error::Error,
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::timeout,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ClientConfig, RootCertStore, ServerConfig,
        crypto::{CryptoProvider, ring},
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    },
    server::TlsStream,
};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

type Connection = (TlsStream<TcpStream>, SocketAddr);

/// The files that `--tls-cert` and `--tls-key` name.
pub(super) struct CertificateFiles {
    pub(super) cert: PathBuf,
    pub(super) key: PathBuf,
}

impl Source for CertificateFiles {
    type Contents = (Vec<u8>, Vec<u8>);
    type Value = TlsAcceptor;

    const NAME: &str = "certificate";

    fn read(&self) -> Result<Self::Contents, String> {
        Ok((read("--tls-cert", &self.cert)?, read("--tls-key", &self.key)?))
    }

    fn parse(&self, (cert, key): &Self::Contents) -> Result<TlsAcceptor, String> {
        let chain = parse_certificates(&self.cert, cert)?;
        let key = PrivateKeyDer::from_pem_slice(key)
            .map_err(|error| format!("{} must be a key in PEM: {error}", self.key.display()))?;

        let mismatch = |error| {
            let key = self.key.display();
            format!(
                "--tls-key {key} must be the key of --tls-cert {}: {error}",
                self.cert.display()
            )
        };
        let config = ServerConfig::builder_with_provider(cryptography())
            .with_safe_default_protocol_versions()
            .expect("ring has the default versions")
            .with_no_client_auth()
            .with_single_cert(chain, key)
            .map_err(mismatch)?;
        Ok(Arc::new(config).into())
    }

    fn describe(&self, _acceptor: &TlsAcceptor) -> String {
        format!("new connections get {}", self.cert.display())
    }
}

/// Runs each handshake in its own task, so that a silent caller delays no other.
pub(super) struct TlsListener {
    tcp: TcpListener,
    acceptor: Followed<TlsAcceptor>,
    handshakes: JoinSet<Option<Connection>>,
}

impl TlsListener {
    pub(super) fn new(tcp: TcpListener, acceptor: Followed<TlsAcceptor>) -> Self {
        Self { tcp, acceptor, handshakes: JoinSet::new() }
    }
}

impl Listener for TlsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> Connection {
        loop {
            tokio::select! {
                (stream, address) = Listener::accept(&mut self.tcp) => {
                    let handshake = timeout(HANDSHAKE_TIMEOUT, self.acceptor.current().accept(stream));
                    self.handshakes.spawn(async move { Some((handshake.await.ok()?.ok()?, address)) });
                }
                Some(ended) = self.handshakes.join_next() => {
                    if let Ok(Some(connection)) = ended {
                        return connection;
                    }
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.tcp.local_addr()
    }
}

/// Returns a configuration that trusts only the CAs in this file.
pub(super) fn client(authorities: Option<&Path>) -> Result<ClientConfig, Box<dyn Error>> {
    let mut roots = RootCertStore::empty();
    for certificate in authorities.map(read_authorities).transpose()?.unwrap_or_default() {
        roots.add(certificate).map_err(|error| format!("--cacert has an invalid CA: {error}"))?;
    }

    let builder = ClientConfig::builder_with_provider(cryptography());
    let builder = builder.with_safe_default_protocol_versions()?;
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}

fn read_authorities(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    parse_certificates(path, &read("--cacert", path)?)
}

fn read(flag: &str, path: &Path) -> Result<Vec<u8>, String> {
    fs::read(path).map_err(|error| format!("cannot read the {flag} {}: {error}", path.display()))
}

fn parse_certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let invalid = |reason| format!("{} must have certificates in PEM: {reason}", path.display());
    match CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>() {
        Ok(certificates) if certificates.is_empty() => Err(invalid("it has none".into())),
        read => read.map_err(|error| invalid(error.to_string())),
    }
}

#[allow(deprecated, reason = "ring has no post-quantum algorithms, but the server uses it anyway")]
fn cryptography() -> Arc<CryptoProvider> {
    ring::default_provider().into()
}
