//! The identity that a peer has proved in the TLS handshake.

use crate::PeerRefusal;
use tokio_rustls::rustls::pki_types::CertificateDer;
use vsr_core::{ClusterId, ReplicaId};

/// The identity that a peer has proved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerProof {
    /// The DNS names of its certificate. `None` with a shared secret, which is valid for every replica.
    pub(super) names: Option<Vec<String>>,
}

impl PeerProof {
    pub(super) fn of(certificate: Option<&CertificateDer<'_>>) -> Self {
        let parsed = certificate.and_then(|it| webpki::EndEntityCert::try_from(it).ok());
        let names = parsed.map(|it| it.valid_dns_names().map(str::to_owned).collect());
        Self { names: Some(names.unwrap_or_default()) }
    }

    /// Returns whether the peer's certificate has this DNS name.
    pub(crate) fn names_host(&self, host: &str) -> bool {
        self.names.iter().flatten().any(|name| name.eq_ignore_ascii_case(host))
    }

    /// Checks that the peer may identify itself as this replica.
    ///
    /// # Errors
    /// The peer's certificate is for another replica or cluster.
    pub fn check(&self, cluster: ClusterId, id: ReplicaId) -> Result<(), PeerRefusal> {
        let Some(names) = &self.names else { return Ok(()) };
        let (all, one) = (cluster.to_string(), format!("r{}.{cluster}", id.0));
        if names.iter().any(|name| name.eq_ignore_ascii_case(&all) || name.eq_ignore_ascii_case(&one)) {
            return Ok(());
        }
        Err(PeerRefusal::Certificate { cluster, id, names: names.join(", ") })
    }
}
