//! Checks the signature of a webhook, and passes its event to a workflow that may not have started yet.

use axum::{
    Router,
    body::Bytes,
    extract::State,
    http::{HeaderMap, StatusCode},
    routing::post,
};
use base64::prelude::*;
use ring::hmac;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use vsr_server::prelude::*;

/// The age at which a request is refused. Until then, its idempotency key makes a repeat harmless.
const AGE_MAX: Duration = Duration::from_secs(300);

/// How long a payment waits for each instalment.
const INSTALMENT_TIMEOUT: Duration = Duration::from_secs(300);

/// The checkout and the webhook must start it with the same input, so only its key names the payment.
#[derive(Serialize, Deserialize)]
struct Payment;

#[workflow(name = "payment", signal = u64)] // the cents that have arrived
impl Payment {
    // Otherwise a late webhook would start an expired payment again.
    const KEY_RETENTION: Duration = Duration::MAX;

    /// Waits for two instalments, and returns their sum.
    async fn run(self, cx: Saga<Self>) -> Result<u64, Aborted> {
        let first = cx.require(cx.signal(INSTALMENT_TIMEOUT).await?, "unpaid")?;
        let second = cx.require(cx.signal(INSTALMENT_TIMEOUT).await?, "partly paid")?;
        Ok(first + second)
    }
}

#[derive(Deserialize)]
struct Event {
    id: String,
    /// In seconds since the Unix epoch.
    sent_at: u64,
    payment: String,
    cents: u64,
}

fn router(system: ActorSystem, secret: &[u8]) -> Router {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
    Router::new().route("/webhook", post(receive)).with_state((system, key))
}

async fn receive(
    State((system, key)): State<(ActorSystem, hmac::Key)>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<(), StatusCode> {
    verify(&key, &headers, &body).ok_or(StatusCode::UNAUTHORIZED)?;
    let event: Event = serde_json::from_slice(&body).map_err(|_| StatusCode::BAD_REQUEST)?;
    if unix_seconds().abs_diff(event.sent_at) > AGE_MAX.as_secs() {
        return Err(StatusCode::UNAUTHORIZED);
    }

    let payment = system.workflow::<Payment>(&event.payment).with_idempotency_key(&event.id);
    match payment.signal_with_start(Payment, event.cents).await {
        Ok(_) => Ok(()),
        // Nothing has recorded this money, so the sender must not see a success.
        Err(ActorError::Failed(Failure::WorkflowEnded)) => Err(StatusCode::CONFLICT),
        Err(_) => Err(StatusCode::SERVICE_UNAVAILABLE),
    }
}

/// Checks the bytes as they were sent, and in constant time.
fn verify(key: &hmac::Key, headers: &HeaderMap, body: &[u8]) -> Option<()> {
    let signature = BASE64_STANDARD.decode(headers.get("Signature")?).ok()?;
    hmac::verify(key, body, &signature).ok()
}

fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::Request;
    use serde_json::json;
    use tower::ServiceExt;

    type App = Actors<Run<Payment>>;

    const SECRET: &[u8] = b"shared with the sender";

    async fn send(system: &ActorSystem, secret: &[u8], sent_at: u64, cents: u64) -> StatusCode {
        let id = format!("event-{cents}");
        let body =
            json!({ "id": id, "sent_at": sent_at, "payment": "17", "cents": cents }).to_string();
        let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), body.as_bytes());

        let request =
            Request::post("/webhook").header("Signature", BASE64_STANDARD.encode(signature));
        router(system.clone(), SECRET).oneshot(request.body(body).unwrap()).await.unwrap().status()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_fresh_signed_event_counts_and_only_once_even_before_the_start() {
        let cluster = Cluster::in_process(1, App::default).await.unwrap();
        tokio::spawn(App::workflows(()).run_in(&cluster));
        let system = ActorSystem::new(cluster.client());
        let payment = system.workflow::<Payment>("17");
        let now = unix_seconds();

        assert_eq!(send(&system, b"another secret", now, 1).await, 401);
        assert_eq!(send(&system, SECRET, now - 3600, 2).await, 401);
        assert!(payment.status().await.unwrap().is_none());

        for cents in [100, 100, 20] {
            assert_eq!(send(&system, SECRET, now, cents).await, 200);
        }
        assert!(!payment.start(Payment).await.unwrap());
        assert_eq!(payment.result().await.unwrap(), Ok(120));

        assert_eq!(send(&system, SECRET, now, 20).await, 200);
        assert_eq!(send(&system, SECRET, now, 3).await, 409);
    }
}
