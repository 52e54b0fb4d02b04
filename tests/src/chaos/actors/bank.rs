//! A mock bank: a file to which all replicas append their requests.
//!
//! Only the first request with an idempotency key counts. The reader applies that rule, so the writers need
//! no lock, which a paused replica could hold.

use super::application::Payment;
use crate::chaos::Broken;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    fmt,
    fs::{self, File},
    io::{self, Write},
    path::Path,
    sync::Arc,
    time::Duration,
};
use tokio::time::sleep;
use vsr_actor::actors::EffectError;
use vsr_test::Prng;

/// The longest delay of a request and of its reply. Faults must find steps in flight.
const DELAY_MILLIS_MAX: u64 = 40;
const LOST_REPLIES_PER_MILLE: u64 = 150;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Kind {
    Charge,
    Refund,
    /// Makes a charge final.
    Settle,
}

impl Kind {
    pub(super) const ALL: [Self; 3] = [Self::Charge, Self::Refund, Self::Settle];

    /// Returns the name of the step.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Charge => "charge",
            Self::Refund => "refund",
            Self::Settle => "settle",
        }
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Booking {
    pub(super) kind: Kind,
    pub(super) payment: Payment,
}

/// A replica's connection to the bank.
pub(super) struct Bank {
    file: File,
    broken: Option<Broken>,
}

impl Bank {
    pub(super) fn open(path: &Path, broken: Option<Broken>) -> io::Result<Self> {
        Ok(Self { file: File::options().append(true).open(path)?, broken })
    }

    /// Sends a request, which may have been booked even if this returns an error.
    pub(super) async fn book(
        self: Arc<Self>,
        booking: Booking,
        key: String,
    ) -> Result<(), EffectError> {
        let mut random = Prng::new(crate::entropy());
        let key =
            if self.broken == Some(Broken::FreshKeys) { random.bits().to_string() } else { key };

        // A single write cannot interleave with another process's. The line break comes first, so that a
        // write which a kill cuts short does not spoil the next one.
        let line = format!("\n{}", serde_json::to_string(&(key, booking))?);
        sleep(Duration::from_millis(random.below(DELAY_MILLIS_MAX))).await;
        (&self.file).write_all(line.as_bytes())?;

        sleep(Duration::from_millis(random.below(DELAY_MILLIS_MAX))).await;
        if random.chance(LOST_REPLIES_PER_MILLE) {
            Err("the bank's reply was lost".into())
        } else {
            Ok(())
        }
    }
}

/// The bookings that count, in their order.
#[derive(Debug, Default)]
pub(super) struct Statement {
    pub(super) bookings: Vec<Booking>,
    repeats: u64,
}

impl Statement {
    pub(super) fn read(path: &Path) -> io::Result<Self> {
        let mut statement = Self::default();
        let mut keys = BTreeSet::<String>::new();

        for line in fs::read_to_string(path)?.lines() {
            let (key, booking) = match serde_json::from_str(line) {
                // An incomplete request was never answered.
                Err(error) if error.is_eof() => continue,
                request => request?,
            };

            if keys.insert(key) {
                statement.bookings.push(booking);
            } else {
                statement.repeats += 1;
            }
        }
        Ok(statement)
    }
}

impl fmt::Display for Statement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "bank: {} bookings, {} repeats recognised by their keys",
            self.bookings.len(),
            self.repeats
        )
    }
}
