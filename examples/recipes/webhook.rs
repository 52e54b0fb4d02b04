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

#[saga(name = "payment", signal = Instalment)]
impl Payment {
    /// Waits for two instalments, and returns their sum.
    async fn run(self, mut cx: Saga<Self>) -> Result<u64, Aborted> {
        let first = next_instalment(&mut cx).await?;
        let second = next_instalment(&mut cx).await?;
        cx.require(first.checked_add(second), "too much money")
    }
}

async fn next_instalment(cx: &mut Saga<Payment>) -> Result<u64, Aborted> {
    let signal = cx.signal(INSTALMENT_TIMEOUT).await?;
    let Instalment { charge, cents } = cx.require(signal, "not fully paid")?;

    // No await comes between the signal and this, so even a cancellation leaves the mark.
    let mark = invoke(charge, Mark { payment: cx.key().into(), cents });
    cx.after_abort(|_| mark);
    Ok(cents)
}

/// Money that has arrived for a payment that then failed. The key is the id of its charge.
#[derive(Default, Serialize, Deserialize)]
struct Unsettled {
    payment: String,
    cents: u64,
}

#[actor(name = "unsettled")]
impl Unsettled {
    #[message]
    fn mark(&mut self, payment: String, cents: u64) {
        *self = Self { payment, cents };
    }
}

#[derive(Serialize, Deserialize)]
struct Instalment {
    /// The provider's id for this money.
    charge: String,
    cents: u64,
}

/// Reports a charge that has succeeded.
#[derive(Deserialize)]
struct Event {
    payment: String,
    instalment: Instalment,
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
    let event = serde_json::from_slice(&body).map_err(|_| StatusCode::BAD_REQUEST)?;
    let Event { payment, instalment } = event;

    // Two events with different ids can report the same charge.
    let payment = system.workflow::<Payment>(payment).with_idempotency_key(&instalment.charge);
    match payment.signal_with_start(Payment, instalment).await {
        Ok(_) => Ok(()),
        // Nothing has recorded this money, so the sender must not see a success.
        Err(ActorError::Failed(Failure::WorkflowEnded)) => Err(StatusCode::CONFLICT),
        Err(_) => Err(StatusCode::SERVICE_UNAVAILABLE),
    }
}

/// Checks the header `Signature: TIME,SIGNATURE` against the bytes as they were sent, in constant time.
fn verify(key: &hmac::Key, headers: &HeaderMap, body: &[u8]) -> Option<()> {
    let (sent_at, signature) = headers.get("Signature")?.to_str().ok()?.split_once(',')?;
    let signed = [sent_at.as_bytes(), b".", body].concat();
    hmac::verify(key, &signed, &BASE64_STANDARD.decode(signature).ok()?).ok()?;

    // A retry has a new time in its header, but the old one in its body.
    let age = unix_seconds().abs_diff(sent_at.parse().ok()?);
    (age <= AGE_MAX.as_secs()).then_some(())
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

    type App = Actors<(Run<Payment>, Unsettled)>;

    const SECRET: &[u8] = b"shared with the sender";

    fn of(cents: u64) -> Instalment {
        Instalment { charge: format!("charge-{cents}"), cents }
    }

    /// Sends an event that was created long ago. Its id depends on `sent_at`, and its charge on `cents`.
    async fn send(system: &ActorSystem, secret: &[u8], sent_at: u64, cents: u64) -> StatusCode {
        let id = format!("event-{sent_at}-{cents}");
        let body =
            json!({ "id": id, "created": 0, "payment": "17", "instalment": of(cents) }).to_string();
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
        let signature = hmac::sign(&key, format!("{sent_at}.{body}").as_bytes());

        let header = format!("{sent_at},{}", BASE64_STANDARD.encode(signature));
        let request = Request::post("/webhook").header("Signature", header);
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

        for (sent_at, cents) in [(now, 100), (now, 100), (now - 1, 100), (now, 20)] {
            assert_eq!(send(&system, SECRET, sent_at, cents).await, 200);
        }
        assert!(!payment.start(Payment).await.unwrap());
        assert_eq!(payment.result().await.unwrap(), Ok(120));

        assert_eq!(send(&system, SECRET, now, 20).await, 200);
        assert_eq!(send(&system, SECRET, now, 3).await, 409);
    }

    #[tokio::test(start_paused = true)]
    async fn a_payment_that_fails_marks_each_instalment() {
        let cluster = Cluster::in_process(1, App::default).await.unwrap();
        let system = ActorSystem::new(cluster.client());
        let instalments = [("late", 1), ("cancelled", 2), ("huge", 3), ("huge", u64::MAX)];
        for (key, cents) in instalments {
            system.workflow(key).signal_with_start(Payment, of(cents)).await.unwrap();
        }

        tokio::spawn(App::workflows(()).run_in(&cluster));
        tokio::time::sleep(INSTALMENT_TIMEOUT / 2).await;
        system.workflow::<Payment>("cancelled").cancel().await.unwrap();

        for (key, cents) in instalments {
            assert!(system.workflow::<Payment>(key).result().await.unwrap().is_err());
            let (mark, _) = system.actor::<Unsettled>(of(cents).charge).state().await.unwrap();
            assert_eq!((mark.payment.as_str(), mark.cents), (key, cents));
        }
    }
}
