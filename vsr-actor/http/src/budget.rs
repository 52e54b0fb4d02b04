//! Bounds the bytes of the bodies or the answers that are in flight.

use crate::Problem;
use axum::body::Bytes;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

/// Up to this size, nothing is counted. So large requests cannot take the room of ordinary calls.
pub(crate) const SMALL_BYTES: usize = 16 << 10;

const WAIT_MAX: Duration = Duration::from_secs(10);

pub(crate) type Share = OwnedSemaphorePermit;

pub(crate) struct Budget {
    free: Arc<Semaphore>,
    total: usize,
}

impl Budget {
    pub(crate) fn new(total: usize) -> Self {
        let total = total.clamp(1, Semaphore::MAX_PERMITS.min(u32::MAX as usize));
        Self { free: Arc::new(Semaphore::new(total)), total }
    }

    pub(crate) fn try_take(&self, amount: usize) -> Option<Share> {
        self.free.clone().try_acquire_many_owned(amount.min(self.total) as u32).ok()
    }

    /// Waits for room. What is larger than the whole budget waits until it is alone.
    pub(crate) async fn take(&self, amount: usize) -> Result<Share, Problem> {
        let acquire = self.free.clone().acquire_many_owned(amount.min(self.total) as u32);
        match timeout(WAIT_MAX, acquire).await {
            Ok(Ok(share)) => Ok(share),
            _ => Err(Problem::unavailable(
                "the gateway has too many large or slow requests: retry later",
            )),
        }
    }
}

/// Returns bytes that keep their share until the last of them is dropped.
pub(crate) fn counted(bytes: Bytes, share: Share) -> Bytes {
    struct Counted {
        bytes: Bytes,
        _share: Share,
    }

    impl AsRef<[u8]> for Counted {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }

    Bytes::from_owner(Counted { bytes, _share: share })
}
