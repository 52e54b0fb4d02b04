//! The saga that scripts start. It ends in its first turn, and expires soon, so that most of its keys outlive it.

use std::time::Duration;
use vsr_actor::actors::{
    prelude::*,
    workflows::{saga::*, *},
};

const DECLINED: &str = "declined";

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Payout {
    /// Its text is the workflow key.
    pub(crate) number: u32,
    /// A payout of nothing is declined.
    pub(crate) cents: u64,
}

pub(crate) type PayoutResult = Result<u64, WorkflowError>;

impl Payout {
    pub(crate) fn key(self) -> String {
        self.number.to_string()
    }

    pub(crate) fn number_in(key: &str) -> u32 {
        key.parse().expect("the key of a payout is a number")
    }

    pub(crate) fn expected_result(self) -> PayoutResult {
        if self.cents == 0 { Err(DECLINED.into()) } else { Ok(self.cents) }
    }
}

impl Workflow for Payout {
    const NAME: &str = "payout";
    const RETENTION: Duration = Duration::from_millis(150);
    const KEY_RETENTION: Duration = Duration::MAX;
    const UNIQUE_KEYS: bool = true;
    type Signal = ();
    type Output = u64;
}

pub(crate) async fn run_payout(payout: Payout, cx: Saga<Payout>) -> Result<u64, Aborted> {
    if payout.cents == 0 { cx.abort(DECLINED) } else { Ok(payout.cents) }
}
