//! Selects the cryptography provider of rustls.

use std::sync::Arc;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};

/// Returns the cryptography that all TLS connections use.
#[expect(
    deprecated,
    reason = "the other provider adds post-quantum key exchange, but takes a minute to compile"
)]
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}
