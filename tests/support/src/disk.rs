//! A storage in memory that misbehaves as a disk does.

use std::{future::pending, sync::Arc};
use tokio::sync::watch;
use vsr_replica::{
    Appended, LogStorage, MemoryStorage, Persisted, StorageError,
    vsr_core::{Restored, Write},
};

#[derive(Clone, Copy, PartialEq)]
pub enum Fault {
    /// Writes wait, and the storage reports a stall.
    Full,
    /// Writes wait silently.
    Slow,
    /// A write is reported as durable separately, but without a delay.
    Asynchronous,
    HangsAtOpen,
    HangsAtClose,
}

/// Its clones are the same disk.
#[derive(Clone, Default)]
pub struct Disk(Arc<watch::Sender<Content>>);

#[derive(Default)]
struct Content {
    kept: MemoryStorage,
    fault: Option<Fault>,
    waiting: Vec<Write>,
    persisted: Persisted,
    openings: usize,
}

impl Content {
    fn flush(&mut self) {
        for write in self.waiting.drain(..) {
            let id = write.id;
            self.kept.append(write).expect("memory takes every write");
            self.persisted.advance(id);
        }
    }
}

impl Disk {
    pub fn with(fault: Fault) -> Self {
        let disk = Self::default();
        disk.set(Some(fault));
        disk
    }

    /// Completes the writes that wait, and continues with `fault`.
    pub fn set(&self, fault: Option<Fault>) {
        self.0.send_modify(|content| {
            content.flush();
            content.fault = fault;
        });
    }

    pub fn fill(&self) {
        self.set(Some(Fault::Full));
    }

    pub fn make_room(&self) {
        self.set(None);
    }

    pub async fn wait_until_stuck(&self) {
        self.0
            .subscribe()
            .wait_for(|content| !content.waiting.is_empty())
            .await
            .expect("the disk exists");
    }

    /// Returns how many replicas have begun to open it.
    pub fn openings(&self) -> usize {
        self.0.borrow().openings
    }

    async fn hang_if(&self, fault: Fault) {
        if self.0.borrow().fault == Some(fault) {
            pending().await
        }
    }
}

#[async_trait::async_trait]
impl LogStorage for Disk {
    async fn open(&mut self, persisted: Persisted) -> Result<Restored, StorageError> {
        self.0.send_modify(|it| (it.persisted, it.openings) = (persisted.clone(), it.openings + 1));
        self.hang_if(Fault::HangsAtOpen).await;
        let mut kept = self.0.borrow().kept.clone();
        kept.open(persisted).await
    }

    fn append(&mut self, write: Write) -> Result<Appended, StorageError> {
        let mut appended = Ok(Appended::Pending);
        self.0.send_modify(|content| match content.fault {
            None | Some(Fault::HangsAtOpen | Fault::HangsAtClose) => {
                appended = content.kept.append(write)
            }
            Some(fault) => {
                content.waiting.push(write);
                match fault {
                    Fault::Full => {
                        content.persisted.stalled(StorageError::new("the log cannot grow"))
                    }
                    Fault::Asynchronous => content.flush(),
                    _ => {}
                }
            }
        });
        appended
    }

    async fn close(&mut self) {
        self.hang_if(Fault::HangsAtClose).await;
    }
}
