//! The identity that a peer has proved in the TLS handshake.

use crate::PeerRefusal;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use vsr_core::{ClusterId, ReplicaId};

/// The identity that a peer has proved.
///
/// Requires the feature `tls`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerProof {
    /// The DNS names of its certificate. `None` with a shared secret, which is valid for every replica.
    pub(super) names: Option<Vec<String>>,
    pub(super) certificate: Option<CertificateDer<'static>>,
}

impl PeerProof {
    pub(super) fn of(certificate: Option<&CertificateDer<'_>>) -> Self {
        let parsed = certificate.and_then(|it| webpki::EndEntityCert::try_from(it).ok());
        let names = parsed.map(|it| it.valid_dns_names().map(str::to_owned).collect());
        Self {
            names: Some(names.unwrap_or_default()),
            certificate: certificate.map(|it| it.clone().into_owned()),
        }
    }

    /// Returns whether the peer's certificate is valid for this host name or IP address.
    pub(crate) fn names_host(&self, host: &str) -> bool {
        let parsed =
            self.certificate.as_ref().and_then(|it| webpki::EndEntityCert::try_from(it).ok());
        let name = ServerName::try_from(host.trim_matches(['[', ']'])).ok();
        parsed
            .zip(name)
            .is_some_and(|(it, name)| it.verify_is_valid_for_subject_name(&name).is_ok())
    }

    /// Checks that the peer may identify itself as this replica.
    ///
    /// # Errors
    /// The peer's certificate is for another replica or cluster.
    pub fn check(&self, cluster: ClusterId, id: ReplicaId) -> Result<(), PeerRefusal> {
        let Some(names) = &self.names else { return Ok(()) };
        let (all, one) = (cluster.to_string(), format!("r{}.{cluster}", id.0));
        if names
            .iter()
            .any(|name| name.eq_ignore_ascii_case(&all) || name.eq_ignore_ascii_case(&one))
        {
            return Ok(());
        }
        Err(PeerRefusal::Certificate { cluster, id, names: names.join(", ") })
    }
}

#[cfg(test)]
mod tests {
    use super::PeerProof;

    #[test]
    fn a_host_matches_wildcards_and_ip_addresses() {
        let names = ["*.bank.example".to_owned(), "::1".to_owned()];
        let certificate =
            rcgen::generate_simple_self_signed(names).expect("the names are valid").cert;
        let proof = PeerProof::of(Some(certificate.der()));
        let hosts = ["a.bank.example", "[::1]", "bank.example", "a.b.bank.example", "[::2]"];
        assert_eq!(hosts.map(|host| proof.names_host(host)), [true, true, false, false, false]);
    }
}
