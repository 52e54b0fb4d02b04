//! Applies the port's limits on time and memory to one connection.

use super::{Backend, Connection, Local, Writing, pace};
use crate::command::{ErrorText, Handler};
use crate::resp::{Limits, ProtocolError};
use crate::server::{
    memory::{OOM, Reservation},
    transaction::Transaction,
};
use crate::store::Operation;
use std::{future::pending, io, mem, pin::pin};
use tokio::time::{Instant, sleep_until};

/// Unread replies that are kept for a client that has not authenticated.
const UNAUTHENTICATED_OUTPUT_BYTES_MAX: usize = 4 << 10;

impl<B: Backend> Connection<B> {
    fn request_limits(&self) -> Limits {
        let limits = self.shared.settings.requests;
        if self.session.admitted { limits } else { limits.of_strangers() }
    }

    /// Applies the limits for the current state of authentication.
    pub(super) fn apply_limits(&mut self) {
        let admitted = self.session.admitted;
        self.parser.set_limits(self.request_limits());
        self.out.set_cap((!admitted).then_some(UNAUTHENTICATED_OUTPUT_BYTES_MAX));
        self.slot.set_authenticated(admitted);
        // A failed AUTH or a RESET must not restart the timeout.
        self.unauthenticated_since =
            (!admitted).then(|| self.unauthenticated_since.unwrap_or_else(Instant::now));
    }

    pub(super) fn auth_deadline(&self) -> Option<Instant> {
        Some(self.unauthenticated_since? + self.shared.auth_timeout?)
    }

    /// Reports the memory and the work of this connection, and lets the replica run if it is due.
    /// Cancel-safe.
    pub(super) async fn account(&mut self) {
        let session = &self.session;
        let requests = self.input.capacity() + self.parser.held_bytes() + self.request_bytes;
        let transaction =
            session.transaction.as_ref().map_or(0, Transaction::held_bytes) + session.watched_bytes;
        self.slot.hold(requests + transaction + self.pending.held_bytes() + self.out.len());
        if self.work >= pace::REPORTED_BYTES_MIN {
            self.shared.pace.spend(mem::take(&mut self.work)).await;
        }
    }

    /// Reserves room under `maxmemory` for an operation.
    pub(super) async fn reserve(
        &mut self,
        operation: &Operation,
        write: &mut Writing<'_>,
    ) -> io::Result<Result<Reservation, ErrorText>> {
        let growth = operation.growth_max();
        if let Some(reservation) = self.shared.try_reserve(growth) {
            return Ok(Ok(reservation));
        }
        // Earlier commands of this connection may free memory.
        self.settle(write, |pending| !pending.has_writes()).await?;
        let shared = self.shared.clone();
        let reserved = self.meanwhile(pin!(shared.reserve(growth)), write).await?;
        Ok(reserved.map_err(|text| match operation {
            Operation::Transaction { .. } if text == OOM => {
                format!("EXECABORT Transaction discarded because of: {OOM}").into()
            }
            _ => text,
        }))
    }

    /// Returns the text of a protocol error, followed by the limit that may have caused it.
    pub(super) fn naming_the_limit(&self, error: &ProtocolError) -> String {
        let limits = self.request_limits();
        match error {
            ProtocolError::InlineTooBig => {
                format!("{error} (the limit is {} bytes)", limits.inline_bytes_max)
            }
            ProtocolError::ArgumentCount if !self.session.admitted => {
                format!("{error} (the limit before AUTH is {} arguments)", limits.arguments_max)
            }
            ProtocolError::BulkLength if !self.session.admitted => {
                format!("{error} (the limit before AUTH is {} bytes)", limits.bulk_bytes_max)
            }
            _ => error.to_string(),
        }
    }
}

/// Returns the work of a command in addition to its request and reply.
pub(super) fn fixed_work(run: Handler) -> usize {
    match run {
        Handler::Local(
            Local::Client | Local::Command | Local::Config | Local::Info | Local::Status,
        ) => pace::SERVER_COMMAND_BYTES,
        _ => 0,
    }
}

pub(super) async fn auth_timeout(deadline: Option<Instant>) -> io::Error {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => pending().await,
    }
    io::Error::new(io::ErrorKind::TimedOut, "the client did not authenticate in time")
}
