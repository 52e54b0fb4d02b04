//! TLS for the commands that connect to an admin port.

use std::{
    error::Error as StdError,
    io,
    iter::successors,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::net::TcpStream;
use tokio_rustls::{
    TlsConnector, client,
    rustls::{AlertDescription, ClientConfig, Error, pki_types::ServerName, version::TLS13},
};
use vsr_actor::pki::{self, FileError, Identity, Trust};

/// The TLS flags of commands that connect to an admin port.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct ClientTls {
    /// Connects with TLS, and trusts the CAs in this file.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) cacert: Option<PathBuf>,
    /// The client certificate, for a replica that runs with --tls-ca-cert-file.
    #[arg(long, global = true, value_name = "FILE", requires_all = ["tls-key", "cacert"])]
    pub(crate) cert: Option<PathBuf>,
    /// The private key of the client certificate.
    // With the id `key`, clap panics in a command that has its own argument of that name.
    #[arg(id = "tls-key", long = "key", global = true, value_name = "FILE", requires = "cert")]
    pub(crate) key: Option<PathBuf>,
}

impl ClientTls {
    /// Uses TLS without a client certificate if there is a CA file, and no TLS otherwise.
    pub(crate) fn trusting(authorities: Option<&Path>) -> Self {
        Self { cacert: authorities.map(Into::into), ..Self::default() }
    }

    /// Reads the files. Returns `None` if the connection is not to use TLS.
    pub(crate) fn connector(&self) -> Result<Option<Connector>, FileError> {
        let Some(authorities) = &self.cacert else { return Ok(None) };
        let verifier = Trust::read(authorities, None, &[])?.verifier(authorities)?;
        let builder = ClientConfig::builder_with_provider(pki::provider())
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match (&self.cert, &self.key) {
            (Some(certificate), Some(key)) => {
                builder.with_client_cert_resolver(Identity::read(certificate, key)?.resolver())
            }
            _ => builder.with_no_client_auth(),
        };
        Ok(Some(Connector(Arc::new(config).into())))
    }
}

/// Starts TLS on connections to a server.
pub(crate) struct Connector(TlsConnector);

impl Connector {
    /// Verifies that the server's certificate is for the host in `address`.
    pub(crate) async fn connect(
        &self,
        stream: TcpStream,
        address: &str,
    ) -> io::Result<client::TlsStream<TcpStream>> {
        let host =
            address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        self.0
            .connect(ServerName::try_from(host.to_owned()).map_err(io::Error::other)?, stream)
            .await
    }
}

/// Returns the cause in plain words if TLS has caused this error.
pub(crate) fn explain(error: &(dyn StdError + 'static)) -> Option<String> {
    let mut causes = successors(Some(error), |error| (*error).source());
    let error: &Error =
        causes.find_map(|it| it.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref())?;
    Some(match error {
        Error::InvalidCertificate(error) => {
            format!("its certificate {}", pki::explain_rejection(error))
        }
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "it requires a client certificate: give --cert and --key".into()
        }
        Error::AlertReceived(alert) => match pki::explain_alert(*alert) {
            Some(why) => format!("the certificate of --cert {why}"),
            None => format!("it ended the TLS handshake with the alert {alert:?}"),
        },
        Error::InvalidMessage(_) => "it does not use TLS: omit --cacert".into(),
        _ => format!("TLS failed: {error}"),
    })
}
