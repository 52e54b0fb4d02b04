//! Tests of replicas with a data directory.

mod erasure;
mod group;
mod orders;
mod running;
mod scans;
mod start;
mod transfer;
