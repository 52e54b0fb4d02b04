//! A replicated counter with a complete custom transport: JSON over HTTP.
//!
//! - [`transport`] sends messages with [`Peers`](transport::Peers), and receives them at `POST /vsr`.
//! - [`node`] is one replica with its server. `POST /request` adds to the counter, and `GET /status` returns
//!   the replica's status.

pub mod node;
pub mod transport;
