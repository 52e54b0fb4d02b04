//! Reserved nonces, which give a `GetState` message another meaning without changing the message format.

use crate::id::Nonce;

/// The primary reminds a replica of what it has acknowledged: see [`rollback`](super::repair::rollback).
pub(super) const REMINDER: Nonce = Nonce(0);

/// Asks whether a replica supports epochs, and confirms it: see [`changes`](super::reconfiguration::changes).
pub(super) const QUESTION: Nonce = Nonce(1);
pub(super) const ANSWER: Nonce = Nonce(2);

/// Marks a `NewState` as a host's report of crashes. No transfer has this nonce.
pub(super) const CRASH_REPORT: Nonce = Nonce(0);

/// Marks a `NewState` with entries that a primary sends unasked. The nonce 1 marks a [frame](crate::flow::frame).
pub(super) const UNASKED: Nonce = Nonce(2);

/// Random nonces are at least this large.
pub(super) const RESERVED_NONCES: u64 = 3;

/// The sender is writing the log of this view and cannot acknowledge yet (rule C17). It needs no answer,
/// though older releases send one.
pub(super) const WRITING: Nonce = Nonce(u64::MAX);

/// The sender asks the primary to hand over to it (rule R12). Older releases answer as to a state request.
pub(super) const WANTS_TO_LEAD: Nonce = Nonce(u64::MAX - 1);

/// The sender is fetching the log of this view from another replica. Otherwise like [`WRITING`].
pub(super) const FETCHING: Nonce = Nonce(u64::MAX - 2);

/// Marks the messages of [`description`](super::description). It is the lowest of the high reserved nonces.
pub(super) const DESCRIPTION: Nonce = Nonce(u64::MAX - 3);
