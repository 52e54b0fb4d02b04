//! Calls the payment provider and the webhook receiver. The library repeats a call until it succeeds.

use crate::{
    domain::{Charge, Webhook},
    web::describe,
};
use axum::{
    body::Bytes,
    http::{Request, StatusCode, Uri, header::CONTENT_TYPE},
};
use http_body_util::Full;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use serde_json::{Value, json};
use vsr_actor::actors::{Attempt, EffectError, Effects};

/// A receiver of effects. Its URL comes from the operator's settings, never from a user.
#[derive(Clone)]
pub(crate) struct Receiver {
    client: Client<HttpConnector, Full<Bytes>>,
    url: Uri,
}

impl Receiver {
    pub(crate) fn new(url: &str) -> Result<Self, &'static str> {
        let url = url.parse().ok().filter(|url: &Uri| url.scheme_str() == Some("http"));
        let url = url.ok_or("it must be a URL that starts with http://")?;
        Ok(Self { client: Client::builder(TokioExecutor::new()).build_http(), url })
    }

    async fn post(self, attempt: &Attempt, body: Value) -> Result<StatusCode, EffectError> {
        let request = Request::post(self.url)
            .header(CONTENT_TYPE, "application/json")
            .header("Idempotency-Key", &attempt.key)
            .body(Full::from(body.to_string()))?;
        Ok(self.client.request(request).await?.status())
    }
}

pub(crate) fn effects(payments: Receiver, webhooks: Receiver) -> Effects {
    Effects::new()
        .on(move |effect, attempt| charge(payments.clone(), effect, attempt))
        .on(move |effect, attempt| notify(webhooks.clone(), effect, attempt))
}

async fn charge(to: Receiver, Charge(cents): Charge, attempt: Attempt) -> Result<bool, EffectError> {
    match to.post(&attempt, json!({ "wallet": attempt.actor.key(), "cents": cents })).await? {
        status if status.is_success() => Ok(true),
        StatusCode::PAYMENT_REQUIRED => Ok(false),
        status => Err(format!("the payment provider answered {status}").into()),
    }
}

async fn notify(to: Receiver, Webhook(auction): Webhook, attempt: Attempt) -> Result<(), EffectError> {
    match to.post(&attempt, describe(attempt.actor.key(), &auction)).await? {
        status if status.is_success() => Ok(()),
        status => Err(format!("the webhook receiver answered {status}").into()),
    }
}
