//! Limits the number of connections of a port, and their memory. At a limit, it closes the oldest
//! unauthenticated connection, or the one that holds the most memory.

use parking_lot::{Mutex, MutexGuard};
use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};
use tokio::task::AbortHandle;
use tracing::{debug, warn};

/// Memory is reported in multiples of this, rounded down, so that ordinary commands take no lock.
const STEP_BYTES: usize = 32 << 10;

#[derive(Debug)]
pub(super) struct Slots {
    connections_max: usize,
    pub(super) bytes_max: usize,
    table: Mutex<SlotTable>,
}

#[derive(Debug, Default)]
struct SlotTable {
    last_id: u64,
    /// Oldest first.
    rows: BTreeMap<u64, SlotEntry>,
    bytes: usize,
}

#[derive(Debug)]
struct SlotEntry {
    peer: SocketAddr,
    bytes: usize,
    is_authenticated: bool,
    task: Option<AbortHandle>,
}

/// A connection's row in the table. Dropping it frees the slot.
#[derive(Debug)]
pub(super) struct Slot {
    slots: Arc<Slots>,
    id: u64,
    bytes: usize,
}

impl SlotTable {
    fn remove(&mut self, id: u64) -> Option<SlotEntry> {
        self.rows.remove(&id).inspect(|row| self.bytes -= row.bytes)
    }
}

impl SlotEntry {
    fn close(self) {
        if let Some(task) = self.task {
            task.abort();
        }
    }
}

impl Slots {
    pub(super) fn new(connections_max: usize, bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { connections_max, bytes_max, table: Mutex::default() })
    }

    fn table(&self) -> MutexGuard<'_, SlotTable> {
        // No panic can leave the table half updated.
        self.table.lock()
    }

    pub(super) fn taken(&self) -> usize {
        self.table().rows.len()
    }

    /// Returns a slot for a new connection. If the port is full, the oldest unauthenticated connection is
    /// closed, so that clients without the password cannot lock out the others. Returns `None` if there is no
    /// such connection.
    pub(super) fn take(self: &Arc<Self>, peer: SocketAddr, is_authenticated: bool) -> Option<Slot> {
        let mut table = self.table();
        let mut evicted = None;
        if table.rows.len() >= self.connections_max {
            let (&oldest, _) = table.rows.iter().find(|(_, row)| !row.is_authenticated)?;
            evicted = table.remove(oldest);
        }
        table.last_id += 1;
        let id = table.last_id;
        table.rows.insert(id, SlotEntry { peer, bytes: 0, is_authenticated, task: None });
        drop(table);
        if let Some(row) = evicted {
            debug!(peer = %row.peer, "closed an unauthenticated connection to make room for a new one");
            row.close();
        }
        Some(Slot { slots: self.clone(), id, bytes: 0 })
    }

    /// Registers the task that serves a slot, so that the connection can be closed.
    pub(super) fn set_task(&self, id: u64, task: AbortHandle) {
        let mut table = self.table();
        if let Some(row) = table.rows.get_mut(&id) {
            row.task = Some(task);
        } else {
            // On another thread it has already ended, or was evicted.
            drop(table);
            task.abort();
        }
    }
}

impl Slot {
    pub(super) fn id(&self) -> u64 {
        self.id
    }

    pub(super) fn set_authenticated(&self, is_authenticated: bool) {
        if let Some(row) = self.slots.table().rows.get_mut(&self.id) {
            row.is_authenticated = is_authenticated;
        }
    }

    /// Reports the memory that this connection holds. Above the port's limit the connections that hold most
    /// are closed, possibly this one.
    pub(super) fn hold(&mut self, bytes: usize) {
        let bytes = bytes - bytes % STEP_BYTES;
        if bytes != self.bytes {
            self.bytes = bytes;
            self.report();
        }
    }

    fn report(&self) {
        let mut table = self.slots.table();
        let Some(row) = table.rows.get_mut(&self.id) else { return };
        let before = std::mem::replace(&mut row.bytes, self.bytes);
        table.bytes = table.bytes - before + self.bytes;
        let mut evicted = Vec::new();
        while table.bytes > self.slots.bytes_max
            && let Some((&largest, _)) = table.rows.iter().max_by_key(|(_, row)| row.bytes)
        {
            evicted.extend(table.remove(largest));
        }
        drop(table);
        for row in evicted {
            warn!(
                peer = %row.peer,
                held_bytes = row.bytes,
                limit_bytes = self.slots.bytes_max,
                "closed the connection that held the most memory, because all client connections together exceeded their limit"
            );
            row.close();
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.table().remove(self.id);
    }
}
