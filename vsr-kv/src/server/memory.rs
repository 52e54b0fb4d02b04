//! `maxmemory`: refuses writes before they reach the log.
//!
//! Only the replica that the client is connected to decides. Every replica executes whatever is in the log,
//! so replicas with different limits, or with none, cannot diverge.

use super::{Backend, Freshness, ServerContext};
use crate::command::ErrorText;
use crate::store::{Meter, Store};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// Redis's text, which client libraries recognise.
pub(super) const OOM: &str = "OOM command not allowed when used memory > 'maxmemory'.";
/// How long a write waits for the writes in flight, and how often it checks.
const WAIT_MAX: Duration = Duration::from_secs(5);
const WAIT_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) struct Memory {
    pub(super) bytes_max: u64,
    meter: Meter,
    /// The most that the writes in flight can add to the store.
    reserved: Arc<AtomicU64>,
}

/// Room for a write in flight. It must be kept until the reply has arrived.
#[derive(Debug, Default)]
pub(super) struct Reservation(Option<(Arc<AtomicU64>, u64)>);

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some((reserved, bytes)) = &self.0 {
            reserved.fetch_sub(*bytes, Ordering::AcqRel);
        }
    }
}

impl Memory {
    pub(super) fn new((bytes_max, meter): (u64, Meter)) -> Self {
        Self { bytes_max, meter, reserved: Arc::default() }
    }

    /// As in Redis, the write that crosses the limit is still accepted.
    fn try_reserve(&self, growth: u64) -> Option<Reservation> {
        // Reserved first and measured second: a write that completes in between is counted twice, never
        // missed.
        let in_flight = self.reserved.fetch_add(growth, Ordering::AcqRel);
        let reservation = Reservation(Some((self.reserved.clone(), growth)));
        (self.meter.used_bytes() + in_flight <= self.bytes_max).then_some(reservation)
    }
}

impl<B: Backend> ServerContext<B> {
    /// Reserves room for a write that adds at most `growth` bytes, if that needs no waiting.
    pub(super) fn try_reserve(&self, growth: u64) -> Option<Reservation> {
        match &self.memory {
            Some(memory) if growth > 0 => memory.try_reserve(growth),
            _ => Some(Reservation::default()),
        }
    }

    /// Reserves room for a write. If the writes in flight might fill the store, waits for their outcome: they
    /// may only replace values.
    pub(super) async fn reserve(&self, growth: u64) -> Result<Reservation, ErrorText> {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            if let Some(reservation) = self.try_reserve(growth) {
                return Ok(reservation);
            }
            self.check_room().await?;
            if Instant::now() >= deadline {
                let text = "TRYAGAIN the store is close to 'maxmemory', and earlier writes are still in flight; nothing was executed";
                return Err(text.into());
            }
            sleep(WAIT_INTERVAL).await;
        }
    }

    /// Fails with [`OOM`] if the store is over the limit.
    pub(super) async fn check_room(&self) -> Result<(), ErrorText> {
        let Some(memory) = self.memory.as_ref().filter(|it| it.meter.used_bytes() > it.bytes_max)
        else {
            return Ok(());
        };
        // A backup may not yet have applied a delete that was acknowledged at another replica.
        match self.backend.read(Freshness::Linearizable, Store::used_bytes).await {
            Ok(used) if used <= memory.bytes_max => Ok(()),
            Ok(_) => {
                self.counters.failed("OOM");
                Err(OOM.into())
            }
            Err(error) => Err(self.error_reply(&error).into()),
        }
    }

    /// Returns the limit as Redis reports it: 0 means none.
    pub(super) fn maxmemory(&self) -> u64 {
        self.memory.as_ref().map_or(0, |memory| memory.bytes_max)
    }
}
