//! Type-erased tasks, so that tokio's task code is compiled once instead of once per state machine.

use std::{any::Any, future::Future, marker::PhantomData, pin::Pin};
use tokio::task::{JoinError, JoinSet};

/// A future whose type is erased.
pub type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The future that a task runs.
pub(crate) type Work = Boxed<'static, ()>;

type Value = Box<dyn Any + Send>;

/// A [`JoinSet`], which aborts its tasks when it is dropped.
pub(crate) struct Tasks<T> {
    /// Each task returns a `T`.
    set: JoinSet<Value>,
    brings: PhantomData<fn() -> T>,
}

impl<T: Send + 'static> Tasks<T> {
    pub(crate) fn new() -> Self {
        Self { set: JoinSet::new(), brings: PhantomData }
    }

    pub(crate) fn spawn(&mut self, work: impl Future<Output = T> + Send + 'static) {
        let work: Boxed<'static, Value> = Box::pin(async { Box::new(work.await) as Value });
        self.set.spawn(work);
    }

    /// Waits for the next task to finish. Returns `None` if the set is empty. Cancel-safe.
    pub(crate) async fn join_next(&mut self) -> Option<Result<T, JoinError>> {
        self.set.join_next().await.map(typed)
    }

    pub(crate) fn try_join_next(&mut self) -> Option<Result<T, JoinError>> {
        self.set.try_join_next().map(typed)
    }

    pub(crate) fn abort_all(&mut self) {
        self.set.abort_all();
    }

    /// Aborts all tasks, and waits until they have exited.
    pub(crate) async fn shutdown(&mut self) {
        self.set.shutdown().await;
    }

    pub(crate) fn len(&self) -> usize {
        self.set.len()
    }
}

fn typed<T: 'static>(ended: Result<Value, JoinError>) -> Result<T, JoinError> {
    ended.map(|value| *value.downcast().expect("all tasks of a set bring the same type"))
}
