//! Chapter 3: the function that runs the effect.
use crate::account::Payout;
use vsr_server::prelude::*;

/// Stands in for an HTTP call, which would send `attempt.key` in the header `Idempotency-Key`.
pub async fn pay_out(payout: Payout, attempt: Attempt) -> Result<bool, EffectError> {
    println!("attempt {} to pay {} to {}", attempt.number, payout.cents, payout.iban);
    if attempt.number == 1 {
        return Err("connection reset".into());
    }
    Ok(payout.iban != "closed")
}
