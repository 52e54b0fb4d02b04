//! Builds the TLS configuration from a shared secret, or from certificates.

use super::{certified::Certified, verifiers::SameKey};
use crate::transport::pki::{Version, provider};
use ring::hkdf;
use std::sync::Arc;
use tokio_rustls::rustls::{
    ClientConfig, ConfigBuilder, NamedGroup, ServerConfig, WantsVerifier,
    client::{AlwaysResolvesClientRawPublicKeys, Resumption},
    pki_types::{CertificateDer, PrivatePkcs8KeyDer},
    server::AlwaysResolvesServerRawPublicKeys,
    sign::CertifiedKey,
    version::TLS13,
};

/// What a handshake needs.
pub(super) struct Keys {
    pub(super) accept: Arc<ServerConfig>,
    pub(super) connect: Arc<ClientConfig>,
    /// `None` with a shared secret.
    pub(super) certified: Option<Certified>,
    /// The version of the files that was last accepted in full.
    pub(super) version: Version,
}

/// The PKCS #8 encoding of an Ed25519 key, up to its seed.
const ED25519_PKCS8: [u8; 16] =
    [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

/// The purposes of a secret. Each gives another key, so a client's key never opens a peer port.
pub(super) const FOR_PEERS: &[u8] = b"vsr: the key that all members of a group have";
pub(super) const FOR_CLIENTS: &[u8] = b"vsr: the key of a client port and its clients";

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

impl Keys {
    /// All members derive the same key from the secret, and prove that they have it without a certificate.
    pub(super) fn of_secret(secret: &[u8], purpose: &[u8]) -> Self {
        // The key that is shown comes from the exact bytes, because replicas of earlier releases accept no
        // other.
        let own = Arc::new(derive(secret, purpose));
        let others = spellings(secret).into_iter().flat_map(|it| derive(&it, purpose).cert);
        let accepted = own.cert.iter().cloned().chain(others).collect();
        let same = Arc::new(SameKey { accepted, provider: provider() });
        let accept = server()
            .with_client_cert_verifier(same.clone())
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(own.clone())));
        let connect = client()
            .dangerous()
            .with_custom_certificate_verifier(same)
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(own)));
        Self::new(accept, connect, None, Version::default())
    }

    pub(super) fn of_certificates(certified: Certified, version: Version) -> Self {
        let (verifier, own) = (certified.verifier.clone(), certified.identity.resolver());
        let accept =
            server().with_client_cert_verifier(verifier.clone()).with_cert_resolver(own.clone());
        let connect = client()
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_cert_resolver(own);
        Self::new(accept, connect, Some(certified), version)
    }

    fn new(
        mut accept: ServerConfig,
        mut connect: ClientConfig,
        certified: Option<Certified>,
        version: Version,
    ) -> Self {
        // A resumed session skips verification, so it would outlive its certificate.
        accept.send_tls13_tickets = 0;
        connect.resumption = Resumption::disabled();
        Self { accept: Arc::new(accept), connect: Arc::new(connect), certified, version }
    }
}

fn server() -> ConfigBuilder<ServerConfig, WantsVerifier> {
    ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .expect("the provider has TLS 1.3")
}

fn client() -> ConfigBuilder<ClientConfig, WantsVerifier> {
    // A server prefers P-384 if it is offered, which makes a handshake several times as expensive as X25519 does.
    let mut provider = Arc::unwrap_or_clone(provider());
    provider.kx_groups.retain(|group| group.name() != NamedGroup::secp384r1);
    ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&[&TLS13])
        .expect("the provider has TLS 1.3")
}

/// Returns the key pair of a secret, with the raw public key in place of a certificate.
fn derive(secret: &[u8], purpose: &[u8]) -> CertifiedKey {
    let mut seed = [0; 32];
    let salt = hkdf::Salt::new(hkdf::HKDF_SHA256, purpose);
    let filled = salt
        .extract(secret)
        .expand(&[b"ed25519"], hkdf::HKDF_SHA256)
        .and_then(|bytes| bytes.fill(&mut seed));
    filled.expect("as many bytes as SHA-256 gives");
    let key = PrivatePkcs8KeyDer::from([&ED25519_PKCS8[..], &seed].concat());
    let key = provider()
        .key_provider
        .load_private_key(key.into())
        .expect("any 32 bytes are the seed of a key");
    let public = key.public_key().expect("an Ed25519 key has a public key").to_vec();
    CertifiedKey::new(vec![CertificateDer::from(public)], key)
}

/// Returns a secret that is text as editors may have saved it: with and without a byte order mark, with LF
/// and with CRLF.
fn spellings(secret: &[u8]) -> Vec<Vec<u8>> {
    let bare = secret.strip_prefix(BYTE_ORDER_MARK).unwrap_or(secret).trim_ascii();
    let Ok(text) = str::from_utf8(bare) else { return Vec::new() };
    let lines: Vec<_> = text.lines().collect();
    let texts = ["\n", "\r\n"].map(|newline| lines.join(newline).into_bytes());
    texts.into_iter().flat_map(|text| [[BYTE_ORDER_MARK, &text].concat(), text]).collect()
}
