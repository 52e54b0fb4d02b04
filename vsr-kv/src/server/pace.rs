//! Shares the thread between the connections and the replica.
//!
//! By default they all run on one thread, and a connection with a full input buffer never has to wait. So
//! connections count their work, in bytes, and after each slice they let the replica run. The count belongs
//! to the port: a thousand busy connections get one slice together.

use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::{sync::Mutex, task::yield_now};

const SLICE_BYTES: usize = 256 << 10;
/// A connection reports its work once it has done this much.
pub(super) const REPORTED_BYTES_MIN: usize = 16 << 10;
/// The work for an argument, and the memory, in addition to its length.
pub(super) const ARGUMENT_BYTES: usize = 64;
/// The work for a command such as `CONFIG GET` or `CLIENT LIST`, in addition to its request and reply.
pub(super) const SERVER_COMMAND_BYTES: usize = 8 << 10;

#[derive(Debug, Default)]
pub(super) struct Pace {
    spent: AtomicUsize,
    /// Its queue is fair, so connections continue in the order in which they stopped.
    gate: Mutex<()>,
}

impl Pace {
    /// Counts work. If the slice is used up, waits until the runtime has run its other tasks, timers and
    /// sockets.
    pub(super) async fn spend(&self, bytes: usize) {
        if self.spent.load(Ordering::Relaxed) + bytes >= SLICE_BYTES {
            let _turn = self.gate.lock().await;
            if self.spent.load(Ordering::Relaxed) + bytes >= SLICE_BYTES {
                yield_now().await;
                self.spent.store(0, Ordering::Relaxed);
                return;
            }
        }
        self.spent.fetch_add(bytes, Ordering::Relaxed);
    }
}
