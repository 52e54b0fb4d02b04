//! The CAs that a port trusts, and the certificates that they have revoked.

use super::{Certificate, FileError, explain::explain_webpki, pem, provider};
use std::{iter::once, path::Path, sync::Arc};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime},
    server::{
        WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use webpki::{CertRevocationList, OwnedCertRevocationList};

/// CA certificates and CRLs.
///
/// Revocation is checked here and not by rustls, which consults only the first CRL with the issuer's name.
/// That would ignore a newer CRL appended to the file, and reject every certificate of a second CA with the
/// same name.
#[derive(Clone, Debug)]
pub struct Trust {
    authorities: Vec<Certificate>,
    crls: Vec<Arc<Crl>>,
}

#[derive(Debug)]
struct Crl {
    der: CertificateRevocationListDer<'static>,
    list: CertRevocationList<'static>,
    signer: Certificate,
}

impl Trust {
    /// Reads CAs from one file, and CRLs from both. A CRL may also be signed by a certificate in `own_chain`.
    ///
    /// # Errors
    /// A file is malformed, or contains a CRL that could not be enforced.
    pub fn read(
        authorities: &Path,
        revoked: Option<&Path>,
        own_chain: &[Certificate],
    ) -> Result<Self, FileError> {
        let file = pem::File::read(authorities)?;
        let mut trust = Self { authorities: file.certificates()?, crls: Vec::new() };
        for authority in &trust.authorities {
            if let Err(error) = webpki::anchor_from_trusted_cert(authority.der()) {
                return Err(FileError::new(
                    authorities,
                    format!("a CA certificate {}", explain_webpki(&error)),
                ));
            }
        }
        trust.add_crls(authorities, file.crls()?, own_chain)?;
        if let Some(path) = revoked {
            let file = pem::File::read(path)?;
            let crls = file.crls()?;
            if crls.is_empty() {
                return Err(file.lacks("CRL", "X509 CRL"));
            }
            trust.add_crls(path, crls, own_chain)?;
        }
        Ok(trust)
    }

    fn add_crls(
        &mut self,
        path: &Path,
        crls: Vec<CertificateRevocationListDer<'static>>,
        own_chain: &[Certificate],
    ) -> Result<(), FileError> {
        for (index, der) in crls.into_iter().enumerate() {
            let refused =
                |reason: &str| FileError::new(path, format!("CRL {} in it {reason}", index + 1));
            let list = OwnedCertRevocationList::from_der(&der).map_err(|error| match error {
                // A version 1 CRL has no version field, so it fails as malformed.
                webpki::Error::BadDer | webpki::Error::UnsupportedCrlVersion => refused(
                    "is malformed or of version 1: set `crlnumber` for `openssl ca`, and create it again",
                ),
                _ => refused(&explain_webpki(&error)),
            })?;
            let list = CertRevocationList::from(list);
            let mut candidates = self.authorities.iter().chain(own_chain);
            let signer = candidates.find(|it| it.subject == list.issuer() && it.has_signed(&der));
            let signer = signer.cloned().ok_or_else(|| {
                refused(
                    "has no valid signature of a known CA: add its issuer to the CA file, or remove the CRL",
                )
            })?;
            self.crls.push(Arc::new(Crl { der, list, signer }));
        }
        Ok(())
    }

    /// Returns the CA certificates.
    #[must_use]
    pub fn authorities(&self) -> &[Certificate] {
        &self.authorities
    }

    /// Returns these CAs and CRLs together with the CRLs of `newer`, or `None` if that adds nothing.
    #[must_use]
    pub fn with_crls_of(&self, newer: &Self) -> Option<Self> {
        let added = newer.crls.iter().filter(|new| self.crls.iter().all(|old| old.der != new.der));
        let crls: Vec<_> = self.crls.iter().chain(added).cloned().collect();
        (crls.len() > self.crls.len()).then(|| Self { authorities: self.authorities.clone(), crls })
    }

    fn is_revoked(&self, certificate: &Certificate) -> bool {
        self.crls.iter().any(|crl| {
            let is_listed = || !matches!(crl.list.find_serial(&certificate.serial), Ok(None));
            // A root may share its serial number with a certificate that it has issued.
            certificate.names_as_issuer(&crl.signer)
                && *certificate != crl.signer
                && is_listed()
                && certificate.is_signed_by(&crl.signer)
        })
    }

    /// Returns a verifier for clients, and for servers under the name that was dialled.
    ///
    /// # Errors
    /// Every CA is revoked. The error names `path`.
    pub fn verifier(&self, path: &Path) -> Result<Verifier, FileError> {
        let mut roots = RootCertStore::empty();
        let trusted = self.authorities.iter().filter(|it| !self.is_revoked(it));
        roots.add_parsable_certificates(trusted.map(|it| it.der().clone()));
        let roots = Arc::new(roots);
        let no_roots =
            |_| FileError::new(path, "every CA in it is revoked: add the CA that replaces them");
        Ok(Verifier {
            clients: WebPkiClientVerifier::builder_with_provider(roots.clone(), provider())
                .build()
                .map_err(no_roots)?,
            servers: WebPkiServerVerifier::builder_with_provider(roots, provider())
                .build()
                .map_err(no_roots)?,
            trust: self.clone(),
            checks_name: true,
        })
    }
}

/// Verifies the certificate of the other side of a connection.
#[derive(Debug)]
pub struct Verifier {
    clients: Arc<dyn ClientCertVerifier>,
    servers: Arc<WebPkiServerVerifier>,
    trust: Trust,
    checks_name: bool,
}

impl Verifier {
    /// Accepts a server under any name. A replica checks the name later, when the peer has said which replica
    /// it is.
    pub(crate) fn with_any_name(self) -> Self {
        Self { checks_name: false, ..self }
    }

    fn check_revocation(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
        if self.trust.crls.is_empty() {
            return Ok(());
        }
        for der in once(leaf).chain(issuers) {
            let certificate = Certificate::parse(der.clone().into_owned())
                .ok_or(CertificateError::BadEncoding)?;
            if self.trust.is_revoked(&certificate) {
                return Err(CertificateError::Revoked.into());
            }
        }
        Ok(())
    }
}

/// The methods that both verifier traits have, passed on to a field.
macro_rules! delegate_signatures {
    ($inner:ident) => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.$inner.verify_tls12_signature(message, certificate, signature)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.$inner.verify_tls13_signature(message, certificate, signature)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.$inner.supported_verify_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        // rustls checks the name last, so this error means that everything else has passed.
        let verified = match self.servers.verify_server_cert(leaf, issuers, name, ocsp, now) {
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.checks_name => ServerCertVerified::assertion(),
            other => other?,
        };
        self.check_revocation(leaf, issuers).map(|()| verified)
    }

    delegate_signatures!(servers);
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.clients.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.clients.verify_client_cert(leaf, issuers, now)?;
        self.check_revocation(leaf, issuers).map(|()| verified)
    }

    delegate_signatures!(clients);
}
