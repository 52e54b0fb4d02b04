//! The gateway's own threads. Parsing, encoding and the functions of routes would otherwise delay the replica's heartbeats.

use std::{io, thread::available_parallelism};
use tokio::{
    net::TcpListener,
    runtime::{Builder, Handle, Runtime},
};

/// With two, one slow request does not hold up all others.
const THREADS_MIN: usize = 2;
const THREADS_MAX: usize = 8;

/// As for handlers, which work on the same types.
const STACK_BYTES: usize = 8 << 20;

/// Unlike a [`Runtime`], it can be dropped within another.
pub(super) struct OwnRuntime {
    pub(super) handle: Handle,
    runtime: Option<Runtime>,
}

impl OwnRuntime {
    /// Also moves the listener to the new runtime.
    pub(super) fn start(listener: TcpListener) -> io::Result<(Self, TcpListener)> {
        let cores = available_parallelism().map_or(1, usize::from);
        let runtime = Builder::new_multi_thread()
            .worker_threads((cores / 2).clamp(THREADS_MIN, THREADS_MAX))
            .thread_name("vsr-gateway")
            .thread_stack_size(STACK_BYTES)
            .enable_all()
            .build()?;
        let own = Self { handle: runtime.handle().clone(), runtime: Some(runtime) };

        let entered = own.handle.enter();
        let listener = listener.into_std().and_then(TcpListener::from_std);
        drop(entered);
        Ok((own, listener?))
    }
}

impl Drop for OwnRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
