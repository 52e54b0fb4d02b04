//! The runtimes for the timers, sockets and spawned tasks of attempts. A task that blocks then stalls neither a replica
//! nor effects of other types. The attempts themselves run on the threads of the [guard](crate::guard).

use crate::{actors::state::effects::Kind, guard::STACK_BYTES, util::is_paused};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, btree_map::Entry},
    io,
    thread::available_parallelism,
};
use tokio::runtime::{Builder, Handle, Runtime};

/// They last as long as the process, because a connection pool may keep tasks on them.
static RUNTIMES: Mutex<BTreeMap<Kind, Runtime>> = Mutex::new(BTreeMap::new());

/// Returns the runtime for the attempts at one kind of effect.
pub(super) fn runtime_for(kind: Kind) -> io::Result<Handle> {
    // A paused clock would advance past every timeout while another thread works.
    if is_paused() {
        return Ok(Handle::current());
    }

    let mut runtimes = RUNTIMES.lock();
    let runtime = match runtimes.entry(kind) {
        Entry::Occupied(entry) => entry.into_mut(),
        Entry::Vacant(entry) => entry.insert(build_runtime()?),
    };
    Ok(runtime.handle().clone())
}

fn build_runtime() -> io::Result<Runtime> {
    let workers = available_parallelism().map_or(2, |cores| cores.get().clamp(2, 8));
    Builder::new_multi_thread()
        .worker_threads(workers)
        // The guard of each replica bounds the threads that it takes.
        .max_blocking_threads(1 << 14)
        .thread_name("vsr-effects")
        .thread_stack_size(STACK_BYTES)
        .enable_all()
        .build()
}
