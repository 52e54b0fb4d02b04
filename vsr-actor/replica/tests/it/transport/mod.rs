//! TCP and TLS between replicas, and transports with small messages.

#[cfg(feature = "tls")]
mod security;
mod small_messages;
mod tcp;
