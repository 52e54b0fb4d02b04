//! Remote clients over TCP.
