//! The client of the payment provider and the carrier.

use crate::domain::Rejection;
use axum::http::{Request, StatusCode};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use serde_json::{Value, json};
use vsr_actor::actors::{Attempt, EffectError, Retry};

/// Its methods take `self`, because the future of a step must own all that it uses. Clones share their connections.
#[derive(Clone, Debug)]
pub struct Provider {
    client: Client<HttpConnector, String>,
    url: String,
}

impl Provider {
    pub fn new(url: &str) -> Self {
        let client = Client::builder(TokioExecutor::new()).build_http();
        Self { client, url: url.trim_end_matches('/').into() }
    }

    /// Charges the card. Only a decline is an answer. After any other status, the charge may have been made.
    pub async fn try_charge(
        self,
        attempt: Attempt,
        cents: u64,
    ) -> Result<Result<(), Rejection>, EffectError> {
        match self.send("charges", &attempt, body(&attempt, cents)).await? {
            StatusCode::PAYMENT_REQUIRED => Ok(Err(Rejection::Declined)),
            status => check(status).map(Ok),
        }
    }

    /// Like [`try_charge`](Self::try_charge), for a workflow that is no saga.
    pub async fn charge(self, attempt: Attempt, cents: u64) -> Result<(), EffectError> {
        self.try_charge(attempt, cents).await?.map_err(|declined| Retry::reject(declined).into())
    }

    /// Hands the parcel to the carrier.
    pub async fn ship(
        self,
        attempt: Attempt,
        cents: u64,
        address: Option<String>,
    ) -> Result<(), EffectError> {
        let mut shipment = body(&attempt, cents);
        if let Some(address) = address {
            shipment["address"] = address.into();
        }

        check(self.send("shipments", &attempt, shipment).await?)
    }

    /// Sends a request that has only an amount, such as a refund.
    pub async fn post(self, path: &str, attempt: Attempt, cents: u64) -> Result<(), EffectError> {
        check(self.send(path, &attempt, body(&attempt, cents)).await?)
    }

    async fn send(
        &self,
        path: &str,
        attempt: &Attempt,
        body: Value,
    ) -> Result<StatusCode, EffectError> {
        // All attempts at a step have the same key, by which the provider recognises a repeat.
        let request = Request::post(format!("{}/{path}", self.url))
            .header("Content-Type", "application/json")
            .header("Idempotency-Key", &attempt.key)
            .body(body.to_string())?;

        Ok(self.client.request(request).await?.status())
    }
}

fn body(attempt: &Attempt, cents: u64) -> Value {
    let mut body = json!({ "order": attempt.actor.key(), "cents": cents });
    if let Some(key) = &attempt.undoes {
        body["undoes"] = key.as_str().into();
    }
    body
}

/// The library retries a step after any error that does not say otherwise.
fn check(status: StatusCode) -> Result<(), EffectError> {
    match status {
        _ if status.is_success() => Ok(()),
        StatusCode::PAYMENT_REQUIRED => Err(Retry::never("the card was declined").into()),
        _ => Err(format!("the provider answered {status}").into()),
    }
}
