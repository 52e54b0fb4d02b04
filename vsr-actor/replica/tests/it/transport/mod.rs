//! TCP and TLS between replicas.

#[cfg(feature = "tls")]
mod security;
mod tcp;
