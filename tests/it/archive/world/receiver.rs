//! The outside world, which notes what the bucket had at the moment when each attempt reached it.

use super::{Bucket, SECOND};
use std::sync::{Arc, Mutex};
use tokio::time::sleep;
use vsr_actor::actors::{Attempt, EffectError};

#[derive(Clone, Debug)]
pub(crate) struct Arrival {
    /// Text that first occurs in the operation which has requested the effect or the step.
    pub(crate) text: String,
    pub(crate) key: String,
    pub(crate) is_only_attempt: bool,
    /// The [moment](Bucket::moment) of the bucket.
    pub(crate) moment: usize,
}

/// Its clones are the same receiver.
#[derive(Clone, Default)]
pub(crate) struct Receiver {
    bucket: Bucket,
    arrivals: Arc<Mutex<Vec<Arrival>>>,
}

impl Receiver {
    pub(super) fn watching(bucket: &Bucket) -> Self {
        Self { bucket: bucket.clone(), arrivals: Arc::default() }
    }

    pub(crate) fn arrivals(&self) -> Vec<Arrival> {
        self.arrivals.lock().unwrap().clone()
    }

    /// Takes an attempt that may be repeated, and fails some first ones.
    pub(super) async fn take(self, text: String, attempt: Attempt) -> Result<(), EffectError> {
        let fails = attempt.number == 1 && attempt.actor.key().ends_with('2');
        self.note(text, attempt, false).await;
        if fails { Err("the receiver is busy".into()) } else { Ok(()) }
    }

    pub(super) async fn take_once(self, text: String, attempt: Attempt) -> Result<(), EffectError> {
        self.note(text, attempt, true).await;
        Ok(())
    }

    async fn note(&self, text: String, attempt: Attempt, is_only_attempt: bool) {
        let moment = self.bucket.moment();
        let arrival = Arrival { text, key: attempt.key, is_only_attempt, moment };
        self.arrivals.lock().unwrap().push(arrival);

        sleep(SECOND / 5).await;
    }
}
