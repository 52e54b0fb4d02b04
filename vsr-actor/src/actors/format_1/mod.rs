//! The rules of format 1, in which the log carries requests and every replica runs the handlers.
//!
//! They apply to a group of release `34a88bf` until it switches, and to a state machine that wraps `Actors`.
//! Such a group may still have replicas of that release, so no decision in this folder or in
//! `handler/format_1` may ever change.

mod engine;

pub(super) use engine::{Buffers, Engine};
