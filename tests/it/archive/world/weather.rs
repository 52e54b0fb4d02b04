//! The way from a replica to the bucket, which takes time, and has all the faults that `Store` allows.

use super::Bucket;
use async_trait::async_trait;
use bytes::Bytes;
use std::{
    fmt,
    future::pending,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{sync::watch, time::sleep};
use vsr_actor::{
    ReplicaId,
    archive::{ArchiveError, Cause, Listed, Store},
};
use vsr_test_support::Random;

/// The longest way to the bucket, and back, in milliseconds.
const LATENCY_MAX: u64 = 30;

/// The longest time until a request that has failed takes effect.
const LATENESS_MAX: u64 = 15_000;

/// The present faults. The default has none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Weather {
    pub(crate) outage: Option<Outage>,
    /// The share of requests that fail, in percent.
    pub(crate) failures: u64,
    /// A listing is up to this old.
    pub(crate) staleness: Duration,
    /// Credentials often lack this right, as a guard against intruders.
    pub(crate) forbids_deletions: bool,
    pub(crate) forbids_writes: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Outage {
    Refusing,
    Silent,
    /// Only this replica is refused.
    Of(ReplicaId),
    OfAllBut(ReplicaId),
}

#[derive(Clone, Copy, PartialEq)]
enum Mishap {
    Refusal,
    Silence,
    LostAnswer,
    LateArrival,
}

pub(super) struct Access {
    pub(super) bucket: Bucket,
    pub(super) replica: ReplicaId,
    pub(super) weather: watch::Receiver<Weather>,
    pub(super) random: Arc<Mutex<Random>>,
}

impl Access {
    fn millis(&self, bound: u64) -> Duration {
        self.random.lock().unwrap().millis(bound)
    }

    fn mishap(&self) -> Option<Mishap> {
        use Mishap::*;

        let weather = *self.weather.borrow();
        let mut random = self.random.lock().unwrap();
        match weather.outage {
            Some(Outage::Refusing) => Some(Refusal),
            Some(Outage::Silent) => Some(Silence),
            Some(Outage::Of(replica)) if replica == self.replica => Some(Refusal),
            Some(Outage::OfAllBut(replica)) if replica != self.replica => Some(Refusal),
            _ if random.below(100) >= weather.failures => None,
            _ if random.below(12) == 0 => Some(Silence),
            _ => Some(random.pick(&[Refusal, LostAnswer, LateArrival])),
        }
    }

    async fn send<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T, ArchiveError>> + Send + 'static,
    ) -> Result<T, ArchiveError> {
        let mishap = self.mishap();
        let way = match mishap {
            Some(Mishap::Silence) => return pending().await,
            Some(Mishap::Refusal) => return self.fail().await,
            Some(Mishap::LateArrival) => self.millis(LATENESS_MAX),
            Some(Mishap::LostAnswer) | None => self.millis(LATENCY_MAX),
        };

        // A request that is on its way outlives a crash of its sender.
        let answer = tokio::spawn(async move {
            sleep(way).await;
            request.await
        });
        if mishap.is_some() {
            return self.fail().await;
        }

        sleep(way + self.millis(LATENCY_MAX)).await;
        answer.await.unwrap()
    }

    async fn fail<T>(&self) -> Result<T, ArchiveError> {
        sleep(self.millis(2 * LATENCY_MAX)).await;
        Err(ArchiveError::new(Cause::Unavailable, "the store has failed"))
    }
}

#[async_trait]
impl Store for Access {
    async fn put(&self, name: &str, object: Bytes) -> Result<(), ArchiveError> {
        if self.weather.borrow().forbids_writes {
            return Err(ArchiveError::new(Cause::Refused, "writes are forbidden"));
        }

        let bucket = self.bucket.clone();
        let name = name.to_owned();
        self.send(async move { bucket.put(&name, object).await }).await
    }

    async fn get(&self, name: &str, bytes_max: usize) -> Result<Option<Bytes>, ArchiveError> {
        let bucket = self.bucket.clone();
        let name = name.to_owned();
        self.send(async move { bucket.get(&name, bytes_max).await }).await
    }

    async fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, ArchiveError> {
        let staleness = self.weather.borrow().staleness;
        let age = self.millis(staleness.as_millis() as u64 + 1);

        let bucket = self.bucket.clone();
        let folder = folder.to_owned();
        let after = after.to_owned();
        self.send(async move { Ok(bucket.outdated_page(&folder, &after, age)) }).await
    }

    async fn delete(&self, name: &str) -> Result<(), ArchiveError> {
        if self.weather.borrow().forbids_deletions {
            return Err(ArchiveError::new(Cause::Refused, "deletions are forbidden"));
        }

        let bucket = self.bucket.clone();
        let name = name.to_owned();
        self.send(async move { bucket.delete(&name).await }).await
    }
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Access").field(&self.replica).finish()
    }
}
