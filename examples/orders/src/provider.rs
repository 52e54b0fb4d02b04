//! The client of the payment provider and the carrier.

use hyper_util::client::legacy::{Client, connect::HttpConnector};
use vsr_actor::actors::{Attempt, EffectError, Retry};

#[derive(Clone, Debug)]
pub struct Provider(Client<HttpConnector, String>, String);

impl Provider {
    pub fn new(url: &str) -> Self {
        Self(Client::builder(hyper_util::rt::TokioExecutor::new()).build_http(), url.into())
    }

    /// The library repeats a request that fails, with the same key.
    pub async fn post(self, path: &str, attempt: Attempt, cents: u64) -> Result<(), EffectError> {
        let request = axum::http::Request::post(format!("{}/{path}", self.1.trim_end_matches('/')))
            .header("Content-Type", "application/json")
            .header("Idempotency-Key", attempt.key)
            .body(serde_json::json!({ "order": attempt.actor.key(), "cents": cents }).to_string())?;
        match self.0.request(request).await?.status() {
            status if status.is_success() => Ok(()),
            status if status == 402 => Err(Retry::never("the card was declined").into()),
            status => Err(format!("the provider answered {status}").into()),
        }
    }
}
