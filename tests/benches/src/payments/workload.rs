//! What both systems are asked to do, and what is measured and checked.

use serde::{Deserialize, Serialize};
use std::{fmt, fs, time::Duration};
use vsr_benches::deployment::Fallible;

/// So much that no payment is refused.
pub(super) const OPENING_CENTS: i64 = 1_000_000_000;
pub(super) const PAYMENT_CENTS: i64 = 100;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Load {
    /// Their numbers start at 0. The next number is the account for fees.
    pub(super) accounts: u64,
    /// In cents.
    pub(super) fee: i64,
    pub(super) callers: u16,
    pub(super) time: Duration,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Outcome {
    /// Payments a second.
    pub(super) rate: f64,
    pub(super) p50_us: f64,
    pub(super) p99_us: f64,
    /// The CPU time of the whole machine for one payment.
    pub(super) cpu_us: f64,
    /// The number of all acknowledged payments, including those of the warm-up.
    pub(super) acknowledged: u64,
    /// How long the other servers and the archive have then taken to catch up. That work is not part of the rate.
    pub(super) catch_up: Duration,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rate, p50_us, p99_us, cpu_us, catch_up, .. } = self;
        let [p50, p99] = [p50_us, p99_us].map(|time| time / 1e3);
        write!(f, "{rate:.0} a second, p50 {p50:.2} ms, p99 {p99:.2} ms, {cpu_us:.1} µs of CPU")?;
        write!(f, "; all copies complete after {catch_up:.1?}")
    }
}

/// What one server has stored.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Books {
    pub(super) payments: i64,
    /// The sums of their amounts and of their fees.
    pub(super) cents: i64,
    pub(super) fees: i64,
    /// The accounts whose balance is their opening balance plus and minus their stored payments and fees.
    pub(super) correct_accounts: u64,
}

impl Books {
    pub(super) fn check(&self, load: Load, outcome: &Outcome) -> Fallible<()> {
        let payments = outcome.acknowledged.try_into()?;
        let expected = Self {
            payments,
            cents: payments * PAYMENT_CENTS,
            fees: payments * load.fee,
            correct_accounts: load.accounts + 1,
        };

        if *self == expected {
            Ok(())
        } else {
            Err(format!("a server has {self:?}, but the callers expect {expected:?}").into())
        }
    }
}

/// Returns the time for which the machine's cores have worked since its start. Unlike the time of processes, it covers
/// short-lived ones, and the kernel's work for the disk and the network.
pub(super) fn busy_time() -> Result<Duration, String> {
    const TICK_MILLISECONDS: u64 = 10;

    let unreadable = || "cannot read the CPU time from /proc/stat".to_owned();
    let stat = fs::read_to_string("/proc/stat").map_err(|_| unreadable())?;
    let ticks =
        Vec::from_iter(stat.split_whitespace().skip(1).map_while(|word| word.parse::<u64>().ok()));
    match ticks[..] {
        [user, nice, system, _idle, _iowait, irq, softirq, ..] => {
            Ok(Duration::from_millis(TICK_MILLISECONDS * (user + nice + system + irq + softirq)))
        }
        _ => Err(unreadable()),
    }
}
