//! A watch channel that wakes its receivers in a fixed order. Tokio's own shuffles them, so a run with a
//! paused clock and a seed could not be repeated.

use std::{pin::pin, sync::Arc};
use tokio::sync::{
    Notify,
    watch::{self, Ref, error::RecvError},
};

#[derive(Debug)]
pub(crate) struct Sender<T> {
    /// Dropped first, so that the woken receivers find the channel closed.
    inner: watch::Sender<T>,
    changed: NotifyOnDrop,
}

#[derive(Debug)]
struct NotifyOnDrop(Arc<Notify>);

impl Drop for NotifyOnDrop {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

#[derive(Debug)]
pub(crate) struct Receiver<T> {
    inner: watch::Receiver<T>,
    changed: Arc<Notify>,
}

impl<T> Sender<T> {
    pub(crate) fn new(value: T) -> Self {
        Self { inner: watch::Sender::new(value), changed: NotifyOnDrop(Arc::default()) }
    }

    pub(crate) fn subscribe(&self) -> Receiver<T> {
        Receiver { inner: self.inner.subscribe(), changed: self.changed.0.clone() }
    }

    pub(crate) fn borrow(&self) -> Ref<'_, T> {
        self.inner.borrow()
    }

    pub(crate) fn send_modify(&self, modify: impl FnOnce(&mut T)) {
        self.inner.send_modify(modify);
        self.changed.0.notify_waiters();
    }

    pub(crate) fn send_if_modified(&self, modify: impl FnOnce(&mut T) -> bool) {
        if self.inner.send_if_modified(modify) {
            self.changed.0.notify_waiters();
        }
    }

    /// Waits until all receivers are dropped.
    pub(crate) async fn closed(&self) {
        self.inner.closed().await;
    }
}

impl<T> Receiver<T> {
    pub(crate) fn borrow(&self) -> Ref<'_, T> {
        self.inner.borrow()
    }

    pub(crate) fn borrow_and_update(&mut self) -> Ref<'_, T> {
        self.inner.borrow_and_update()
    }

    /// Waits for a value that this receiver has not seen. Fails when all senders are dropped. Cancel-safe.
    pub(crate) async fn changed(&mut self) -> Result<(), RecvError> {
        loop {
            let mut notified = pin!(self.changed.notified());
            notified.as_mut().enable();
            if self.inner.has_changed().unwrap_or(true) {
                return self.inner.changed().await;
            }
            notified.await;
        }
    }

    /// Waits until the value meets a condition.
    pub(crate) async fn wait_for(
        &mut self,
        mut holds: impl FnMut(&T) -> bool,
    ) -> Result<(), RecvError> {
        while !holds(&self.borrow_and_update()) {
            self.changed().await?;
        }
        Ok(())
    }

    pub(crate) fn into_inner(self) -> watch::Receiver<T> {
        self.inner
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone(), changed: NotifyOnDrop(self.changed.0.clone()) }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone(), changed: self.changed.clone() }
    }
}
