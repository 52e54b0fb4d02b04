//! Reads and checks certificate files. The peer transport and the ports of `vsr-server` share this module;
//! it is not public API.

mod crypto;
mod error;
mod explain;
mod pem;
mod reloading;
mod trust;
mod x509;

pub use crypto::provider;
pub use error::FileError;
pub use explain::{explain_alert, explain_rejection};
pub use reloading::{Reloaded, keep_reloading};
pub use trust::{Trust, Verifier};
pub use x509::Certificate;

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::SystemTime,
};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};

/// A certificate chain and its private key.
#[derive(Clone, Debug)]
pub struct Identity {
    /// Never empty.
    chain: Vec<Certificate>,
    key: Arc<CertifiedKey>,
}

impl Identity {
    /// Reads a chain and its key, which may be in the same file.
    ///
    /// # Errors
    /// A file is malformed or unsupported, or the key belongs to another certificate.
    pub fn read(certificate: &Path, key: &Path) -> Result<Self, FileError> {
        let chain_file = pem::File::read(certificate)?;
        let key_file = pem::File::read(key)?;
        // The key comes first: the headers of an encrypted one would make the other sections of its file look
        // damaged.
        let private_key = key_file.private_key()?;
        let chain = chain_file.certificates()?;
        chain_file.refuse_crls()?;
        key_file.refuse_crls()?;
        let signer = provider().key_provider.load_private_key(private_key).map_err(|_| {
            let reason = "the private key is damaged or of an unsupported type: use ECDSA P-256 or P-384, Ed25519, or RSA with 2048 \
                          to 4096 bits";
            FileError::new(key, reason)
        })?;
        let public = signer.public_key();
        match chain
            .iter()
            .position(|it| public.as_ref().is_some_and(|public| it.has_public_key(public)))
        {
            Some(0) => {}
            Some(_) => {
                let reason = "the certificates are in the wrong order: put the one that belongs to the key first, then its issuers";
                return Err(FileError::new(certificate, reason));
            }
            None => {
                let reason =
                    format!("it is not the key of the certificate in {}", certificate.display());
                return Err(FileError::new(key, reason));
            }
        }
        if let Err(error) = webpki::EndEntityCert::try_from(chain[0].der()) {
            return Err(FileError::new(
                certificate,
                format!("the certificate {}", explain::explain_webpki(&error)),
            ));
        }
        let key =
            Arc::new(CertifiedKey::new(chain.iter().map(|it| it.der().clone()).collect(), signer));
        Ok(Self { chain, key })
    }

    /// Returns the certificate that belongs to the key.
    #[must_use]
    pub fn leaf(&self) -> &Certificate {
        &self.chain[0]
    }

    /// Returns the leaf, and the issuers that are sent with it.
    #[must_use]
    pub fn chain(&self) -> &[Certificate] {
        &self.chain
    }

    /// Returns the identity as rustls takes it.
    #[must_use]
    pub fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(self.key.clone().into())
    }

    /// Returns the seconds until the leaf expires, and until the first CA in its chain or in `trust` does,
    /// with their metric labels.
    pub fn seconds_left(
        &self,
        trust: Option<&Trust>,
    ) -> impl Iterator<Item = (&'static str, f64)> + use<> {
        let issuers = self.chain[1..].iter().chain(trust.map_or(&[][..], Trust::authorities));
        let ends = [
            ("leaf", Some(self.leaf().not_after())),
            ("ca", issuers.map(Certificate::not_after).min()),
        ];
        let now = SystemTime::now();
        let left = move |end: SystemTime| match end.duration_since(now) {
            Ok(left) => left.as_secs() as f64,
            Err(past) => -(past.duration().as_secs() as f64),
        };
        ends.into_iter().filter_map(move |(label, end)| Some((label, left(end?))))
    }
}

/// Changes whenever one of some files is written or replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Version(Vec<Option<Stamp>>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Stamp {
    modified: Option<SystemTime>,
    bytes: u64,
    /// The inode and its change time. Deployment tools may preserve the modification time, and certificates
    /// often have the same length.
    #[cfg(unix)]
    inode: (u64, i64, i64),
}

impl Version {
    /// Returns the current version. Call it before reading the files, so that a concurrent change is noticed
    /// the next time.
    pub fn of<'a>(paths: impl IntoIterator<Item = &'a PathBuf>) -> Self {
        #[cfg(unix)]
        use std::os::unix::fs::MetadataExt as _;
        let stamp = |file: fs::Metadata| Stamp {
            modified: file.modified().ok(),
            bytes: file.len(),
            #[cfg(unix)]
            inode: (file.ino(), file.ctime(), file.ctime_nsec()),
        };
        Self(paths.into_iter().map(|path| fs::metadata(path).ok().map(stamp)).collect())
    }
}
