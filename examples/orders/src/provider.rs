//! The client of the payment provider and the carrier.

use crate::domain::Rejection;
use axum::http::{Request, StatusCode, Uri};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use serde_json::{Value, json};
use tokio_rustls::rustls::{
    ClientConfig, RootCertStore,
    crypto::{CryptoProvider, ring},
};
use vsr_actor::actors::{Attempt, EffectError, Retry};

/// Its methods take `self`, because the future of a step must own all that it uses. Clones share their connections.
#[derive(Clone, Debug)]
pub struct Provider {
    client: Client<HttpsConnector<HttpConnector>, String>,
    url: String,
}

impl Provider {
    /// Creates a client that trusts no certificate, and so is only for `http://`.
    pub fn new(url: &str) -> Self {
        let tls = ClientConfig::builder_with_provider(cryptography().into())
            .with_safe_default_protocol_versions()
            .expect("ring supports them")
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth();
        Self::over(
            HttpsConnectorBuilder::new()
                .with_tls_config(tls)
                .https_or_http()
                .enable_http1()
                .build(),
            url,
        )
    }

    /// Checks the URL. For `https://`, it trusts the system's CAs, or those in the file that `SSL_CERT_FILE` names.
    pub fn at(url: &str) -> Result<Self, String> {
        match url.parse::<Uri>().unwrap_or_default().scheme_str() {
            Some("http") => Ok(Self::new(url)),
            Some("https") => {
                let tls =
                    HttpsConnectorBuilder::new().with_provider_and_native_roots(cryptography());
                let tls = tls.map_err(|error| {
                    format!(
                        "--provider-url needs CAs, so install them or set SSL_CERT_FILE: {error}"
                    )
                })?;
                Ok(Self::over(tls.https_only().enable_http1().build(), url))
            }
            _ => Err("--provider-url must be a URL that starts with https:// or http://".into()),
        }
    }

    fn over(connector: HttpsConnector<HttpConnector>, url: &str) -> Self {
        let client = Client::builder(TokioExecutor::new()).build(connector);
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
        let mut request = Request::post(format!("{}/{path}", self.url))
            .header("Content-Type", "application/json")
            .header("Idempotency-Key", &attempt.key);
        if let Some(trace) = attempt.trace {
            request = request.header("traceparent", trace.to_string());
        }

        let request = request.body(body.to_string())?;
        Ok(self.client.request(request).await?.status())
    }
}

#[allow(deprecated, reason = "ring has no post-quantum algorithms, but the server uses it anyway")]
fn cryptography() -> CryptoProvider {
    ring::default_provider()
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
