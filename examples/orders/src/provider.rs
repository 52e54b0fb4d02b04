//! The client of the payment provider and the carrier.

use axum::{
    body::Bytes,
    http::{Request, StatusCode},
};
use http_body_util::Full;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use serde_json::json;
use vsr_actor::actors::{Attempt, EffectError, Retry};

#[derive(Clone, Debug)]
pub struct Provider {
    client: Client<HttpConnector, Full<Bytes>>,
    url: String,
}

impl Provider {
    pub fn new(url: &str) -> Self {
        Self {
            client: Client::builder(TokioExecutor::new()).build_http(),
            url: url.trim_end_matches('/').into(),
        }
    }

    /// The library repeats a request that fails, with the same key.
    pub async fn post(self, path: &str, attempt: Attempt, cents: u64) -> Result<(), EffectError> {
        let request = Request::post(format!("{}/{path}", self.url))
            .header("Content-Type", "application/json")
            .header("Idempotency-Key", attempt.key)
            .body(Full::from(json!({ "order": attempt.actor.key(), "cents": cents }).to_string()))?;
        match self.client.request(request).await?.status() {
            status if status.is_success() => Ok(()),
            StatusCode::PAYMENT_REQUIRED => Err(Retry::never("the card was declined").into()),
            status => Err(format!("the provider answered {status}").into()),
        }
    }
}
