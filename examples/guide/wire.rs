use crate::{account::Refused, provider::Remit};
use std::{env, sync::LazyLock};
use vsr_server::prelude::*;

static CLIENT: LazyLock<reqwest::Client> = LazyLock::new(reqwest::Client::new);

#[derive(Clone, Serialize, Deserialize)]
pub struct Wire {
    pub payee: String,
    pub cents: u64,
}

pub async fn wire(input: Wire, attempt: Attempt) -> Result<Result<String, Refused>, EffectError> {
    let url = env::var("PROVIDER_URL").map_err(|_| "PROVIDER_URL is not set")?;
    let Wire { payee, cents } = input;
    let body = Remit { payee, cents, reference: attempt.actor.key().into() };

    let request = CLIENT.post(url).header("Idempotency-Key", attempt.key).json(&body);
    let response = request.send().await?;
    match response.status().as_u16() {
        200 => Ok(Ok(response.json().await?)),
        409 => Ok(Err(Refused::Declined)), // only this provider's final verdict
        status => Err(format!("status {status}").into()),
    }
}
