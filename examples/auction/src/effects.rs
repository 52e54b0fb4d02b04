//! Calls the payment provider and the webhook receiver. The library repeats a call that fails.

use crate::{
    domain::{Charge, TopUp, Webhook},
    mock,
    web::describe,
};
use axum::{
    body::Bytes,
    http::{
        HeaderMap, Request, StatusCode, Uri,
        header::{CONTENT_TYPE, RETRY_AFTER},
    },
};
use http_body_util::Full;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;
use vsr_actor::actors::{Attempt, EffectError, Effects, Retry, workflows::WorkflowCode};
use vsr_server::{
    Program,
    settings::{Layer, refuse_empty_variable},
};

#[derive(clap::Args, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Receivers {
    /// The URL of the payment provider, to which top-ups are posted. `dev` uses its mock by default.
    #[arg(long, value_name = "URL")]
    payment_url: Option<String>,
    /// The URL to which closed auctions are posted. `dev` uses its mock by default.
    #[arg(long, value_name = "URL")]
    webhook_url: Option<String>,
}

impl Layer for Receivers {
    fn over(self, lower: Self) -> Self {
        Self {
            payment_url: self.payment_url.or(lower.payment_url),
            webhook_url: self.webhook_url.or(lower.webhook_url),
        }
    }
}

/// A receiver of effects or steps. Its URL comes from the operator's settings, never from a user.
#[derive(Clone)]
pub(crate) struct Receiver {
    client: Client<HttpConnector, Full<Bytes>>,
    url: Uri,
}

impl Receiver {
    fn new(program: &Program, flag: &str, url: Option<String>) -> Result<Self, EffectError> {
        refuse_empty_variable(program, flag, url.as_deref())?;
        let url = url
            .ok_or_else(|| format!("--{flag} is missing: `auction mock` prints one for a trial"))?;
        let url = match url.parse::<Uri>() {
            Ok(url) if url.scheme_str() == Some("http") => url,
            _ => {
                return Err(format!(
                    "--{flag} is invalid: it must be a URL that starts with http://"
                )
                .into());
            }
        };

        Ok(Self { client: Client::builder(TokioExecutor::new()).build_http(), url })
    }

    /// Only a decline is a refusal. After any other failure, the charge may have been made.
    pub(crate) async fn charge(
        self,
        attempt: Attempt,
        body: Value,
    ) -> Result<Result<(), String>, EffectError> {
        match self.post(&attempt, body).await? {
            status if status.is_success() => Ok(Ok(())),
            StatusCode::PAYMENT_REQUIRED => Ok(Err("the card was declined".into())),
            status => Err(format!("the payment provider answered {status}").into()),
        }
    }

    async fn post(self, attempt: &Attempt, body: Value) -> Result<StatusCode, EffectError> {
        let request = Request::post(self.url)
            .header(CONTENT_TYPE, "application/json")
            .header("Idempotency-Key", &attempt.key)
            .body(Full::from(body.to_string()))?;
        let response = self.client.request(request).await?;

        let status = response.status();
        let is_overloaded =
            matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE);
        if is_overloaded && let Some(delay) = retry_after(response.headers()) {
            return Err(Retry::after(delay, format!("the receiver answered {status}")).into());
        }
        Ok(status)
    }
}

/// Returns the header `Retry-After`, if it is a number of seconds.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let seconds = headers.get(RETRY_AFTER)?.to_str().ok()?;
    seconds.parse().ok().map(Duration::from_secs)
}

pub(crate) fn effects(program: &Program, mut urls: Receivers) -> Result<Effects, EffectError> {
    if program.is_dev() {
        let mock = mock::spawn()?;
        println!("Mock charges and webhooks: {mock}");
        urls = urls.over(Receivers {
            payment_url: Some(format!("{mock}charges")),
            webhook_url: Some(format!("{mock}webhooks")),
        });
    }

    let payments = Receiver::new(program, "payment-url", urls.payment_url)?;
    let webhooks = Receiver::new(program, "webhook-url", urls.webhook_url)?;
    let provider = payments.clone();
    Ok(Effects::new()
        .workflow(move |top_up: TopUp, cx| top_up.code(cx, provider.clone()))
        .on(move |effect, attempt| finish_earlier_charge(payments.clone(), effect, attempt))
        .on(move |effect, attempt| notify(webhooks.clone(), effect, attempt)))
}

async fn finish_earlier_charge(
    provider: Receiver,
    Charge(cents): Charge,
    attempt: Attempt,
) -> Result<bool, EffectError> {
    let body = json!({ "wallet": attempt.actor.key(), "cents": cents });
    Ok(provider.charge(attempt, body).await?.is_ok())
}

async fn notify(
    receiver: Receiver,
    Webhook(auction): Webhook,
    attempt: Attempt,
) -> Result<(), EffectError> {
    let body = describe(attempt.actor.key(), &auction);

    match receiver.post(&attempt, body).await? {
        status if status.is_success() => Ok(()),
        status => Err(format!("the webhook receiver answered {status}").into()),
    }
}
