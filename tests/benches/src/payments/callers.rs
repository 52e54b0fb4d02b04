//! The callers of this project: in the primary's process, and over HTTP.

use super::{
    service::{Payment, Post},
    workload::{Load, Outcome, PAYMENT_CENTS, busy_time},
};
use crate::{
    group::said,
    service_group::connection::{Connection, Request},
};
use std::time::Duration;
use vsr_actor::actors::ActorSystem;
use vsr_benches::callers::{self, Caller, warm_up_for};

/// The gateway's token, and its SHA-256.
const TOKEN: &str = "the-token-of-the-callers-in-the-benchmark";
pub(super) const TOKEN_HASH: &str =
    "3ef2b5273e68fc2878bbb29899be37f8f0b4575693599ac0e9de58bdd2d67e5a";

/// Returns the id and the content of the payment that a random number selects.
fn payment(random: u64, load: Load) -> (String, Post) {
    let payer = random % load.accounts;
    let distance = 1 + (random >> 32) % (load.accounts - 1);
    let payee = (payer + distance) % load.accounts;

    let post = Post {
        payer: payer.to_string(),
        payee: payee.to_string(),
        cents: PAYMENT_CENTS,
        fee: load.fee,
    };
    (format!("{random:016x}"), post)
}

/// It needs no idempotency key, because a second payment with the same id is refused.
#[derive(Clone)]
pub(super) struct LocalCaller {
    pub(super) system: ActorSystem,
    pub(super) load: Load,
}

impl Caller for LocalCaller {
    async fn call(&mut self, random: u64) -> Result<(), String> {
        let (id, post) = payment(random, self.load);
        self.system.actor::<Payment>(id).invoke(post).await.map_err(said)?
    }
}

pub(super) struct HttpCaller {
    pub(super) connection: Connection,
    pub(super) load: Load,
}

impl Caller for HttpCaller {
    async fn call(&mut self, random: u64) -> Result<(), String> {
        let (id, post) = payment(random, self.load);
        // As long as a UUID, and unlike the id, so that it does not compress better.
        let [high, low] = [3, 5].map(|factor| random.wrapping_mul(factor));
        let key = format!("{high:016x}----{low:016x}");
        let request = Request::post_with(
            &format!("/payment/post?key={id}"),
            &format!("Authorization: Bearer {TOKEN}\r\nIdempotency-Key: {key}\r\n"),
            &serde_json::to_string(&post).map_err(said)?,
        );

        let mut body = Vec::new();
        match self.connection.ask(&request, &mut body).await.map_err(said)? {
            200 => Ok(()),
            status => Err(format!("a payment got status {status}: {}", body.escape_ascii())),
        }
    }
}

/// Runs the callers through the warm-up and the measurement.
pub(super) async fn run(callers: Vec<impl Caller>, time: Duration) -> Result<Outcome, String> {
    let mut busy = Duration::ZERO;
    let measurement = async {
        let before = busy_time()?;
        tokio::time::sleep(time).await;
        busy = busy_time()? - before;
        Ok(())
    };
    let (figures, acknowledged) =
        callers::run_during(callers, warm_up_for(time), measurement, None).await?;

    let payments = figures.operations as f64;
    Ok(Outcome {
        rate: payments / figures.seconds,
        p50_us: figures.p50_us,
        p99_us: figures.p99_us,
        cpu_us: busy.as_secs_f64() * 1e6 / payments,
        acknowledged,
        catch_up: Duration::ZERO,
    })
}
