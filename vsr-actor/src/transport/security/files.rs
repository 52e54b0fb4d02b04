//! The paths of a replica's certificate files.

use crate::transport::pki::Version;
use std::path::PathBuf;

/// The PEM files with a replica's certificate, and with the CAs that must have signed those of its peers.
///
/// ```
/// use vsr_actor::{CertificateFiles, PeerSecurity, SecurityError};
///
/// let files = CertificateFiles {
///     certificate: "no-such-directory/r0.pem".into(),
///     key: "no-such-directory/r0.key".into(),
///     authorities: "no-such-directory/ca.pem".into(),
///     revoked: None,
/// };
/// let error: SecurityError = PeerSecurity::certificates(files).expect_err("there is no such file");
/// assert!(error.to_string().starts_with("no-such-directory/r0.pem: it cannot be read"));
/// ```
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
        Version::of([&self.certificate, &self.key, &self.authorities].into_iter().chain(&self.revoked))
    }
}
