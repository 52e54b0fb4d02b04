//! Chapter 3: the function that runs the effect.
use crate::account::Receipt;
use vsr_server::prelude::*;

/// Stands in for an HTTP call, which would send `attempt.key` in the header `Idempotency-Key`.
pub async fn send(receipt: Receipt, attempt: Attempt) -> Result<bool, EffectError> {
    println!("attempt {} to mail {} about {} cents", attempt.number, receipt.email, receipt.cents);
    if attempt.number == 1 {
        return Err("connection reset".into());
    }
    Ok(receipt.email.contains('@'))
}
