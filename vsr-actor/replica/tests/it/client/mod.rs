//! Clients: sessions, deadlines, reads and outcomes.

mod busy_client;
mod callers;
mod deadlines;
mod evictions;
mod fairness;
mod large_replies;
mod linearizability;
mod outcomes;
mod primaries;
mod reads;
mod resolve;
mod sessions;
mod window;
