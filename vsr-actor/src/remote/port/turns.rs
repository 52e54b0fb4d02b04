//! Limits how many handshakes a port works on at once.
//!
//! If thousands of handshakes shared the processors, all would time out together, and so would their retries. So the
//! port accepts a connection only when it has a turn for it. The others wait in the socket's backlog.

use std::{pin::pin, sync::Arc, time::Duration};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

const TURNS: usize = 256;

/// A client sends its first bytes as soon as it has connected, so they take no round trip, however far away it is.
const FIRST_BYTES_TIME: Duration = Duration::from_millis(50);

/// A handshake that takes longer continues without its turn.
const TURN_TIME: Duration = Duration::from_secs(2);

pub(super) struct Turns(Arc<Semaphore>);

/// Dropping it lets the port accept another connection.
pub(super) struct Turn(Option<OwnedSemaphorePermit>);

impl Turns {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(TURNS)))
    }

    /// Waits for a free turn. Cancel-safe.
    pub(super) async fn next(&self) -> Turn {
        Turn(self.0.clone().acquire_owned().await.ok())
    }
}

impl Turn {
    /// Passes the turn on if the caller stays silent, as a load balancer's check does, because that makes no work.
    pub(super) async fn end_unless(&mut self, first_bytes: impl Future) {
        if timeout(FIRST_BYTES_TIME, first_bytes).await.is_err() {
            self.0 = None;
        }
    }

    /// Runs a handshake to its end, and passes the turn on as soon as it has ended or is slow.
    pub(super) async fn run<T>(self, handshake: impl Future<Output = T>) -> T {
        let mut handshake = pin!(handshake);
        if let Ok(outcome) = timeout(TURN_TIME, &mut handshake).await {
            return outcome;
        }

        drop(self);
        handshake.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        task::JoinSet,
        time::{Instant, sleep},
    };

    /// Gives every turn to a caller that is silent for a while, and whose handshake then takes some time. Returns when the
    /// next turn was free, and when the handshakes had ended. All times are in milliseconds.
    async fn crowd(silence: u64, length: u64) -> [u128; 2] {
        let turns = Turns::new();
        let began = Instant::now();
        let speaks_at = began + Duration::from_millis(silence);
        let ends_at = speaks_at + Duration::from_millis(length);

        let mut handshakes = JoinSet::new();
        for _ in 0..TURNS {
            let mut turn = turns.next().await;
            handshakes.spawn(async move {
                turn.end_unless(sleep(speaks_at - Instant::now())).await;
                turn.run(sleep(ends_at - Instant::now())).await;
            });
        }

        turns.next().await;
        let next_turn = began.elapsed().as_millis();
        handshakes.join_all().await;
        [next_turn, began.elapsed().as_millis()]
    }

    #[tokio::test(start_paused = true)]
    async fn the_next_connection_waits_until_a_handshake_has_ended() {
        assert_eq!(crowd(10, 700).await, [710, 710]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_handshake_passes_its_turn_on_and_continues() {
        assert_eq!(crowd(0, 4000).await, [2000, 4000]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_caller_passes_its_turn_on_and_may_still_speak() {
        assert_eq!(crowd(3000, 700).await, [50, 3700]);
    }
}
