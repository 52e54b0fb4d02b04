//! The paths of a replica's certificate files.

use crate::transport::pki::Version;
use std::path::PathBuf;

/// The PEM files with a replica's certificate, and with the CAs that must have signed those of its peers.
///
/// Requires the feature `tls`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The replica's certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// The private key of the replica's certificate.
    pub key: PathBuf,
    /// The cluster's CAs. A CA may also sign for other clusters, because a member's certificate names its
    /// cluster.
    pub authorities: PathBuf,
    /// Certificate revocation lists (CRLs). Every CRL in this file and in `authorities` is enforced.
    pub revoked: Option<PathBuf>,
}

impl CertificateFiles {
    pub(super) fn version(&self) -> Version {
        Version::of(
            [&self.certificate, &self.key, &self.authorities].into_iter().chain(&self.revoked),
        )
    }
}
