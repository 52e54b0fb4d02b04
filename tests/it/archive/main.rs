//! The archive, with real replicas in virtual time. These are single cases and a few seeds, and `slow.rs` has more.

mod costs;
mod inquiries;
mod keys;
mod lines;
mod losses;
mod proofs;
mod released;
mod restores;
mod sample;
mod seeds;
mod simulation;
mod world;
