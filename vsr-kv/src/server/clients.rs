//! The connections of a port, for `CLIENT LIST`.

use crate::resp::Protocol;
use parking_lot::{Mutex, MutexGuard};
use std::{collections::BTreeMap, fmt::Write, net::SocketAddr, sync::Arc, time::Instant};

/// The information about a connection that `CLIENT LIST` shows.
#[derive(Clone, Debug)]
pub(super) struct ClientInfo {
    /// Unique within this port.
    pub(super) id: u64,
    pub(super) peer: SocketAddr,
    pub(super) since: Instant,
    pub(super) protocol: Protocol,
    pub(super) name: String,
    pub(super) library: String,
    pub(super) library_version: String,
}

#[derive(Debug, Default)]
struct ClientTable {
    last_id: u64,
    clients: BTreeMap<u64, ClientInfo>,
}

/// The connections by id.
#[derive(Clone, Debug, Default)]
pub(super) struct Clients(Arc<Mutex<ClientTable>>);

/// A connection's entry in the list. Dropping it removes the entry.
#[derive(Debug)]
pub(super) struct Registered {
    clients: Clients,
    id: u64,
}

impl Clients {
    fn known(&self) -> MutexGuard<'_, ClientTable> {
        // No panic can leave the table half updated.
        self.0.lock()
    }

    pub(super) fn register(&self, peer: SocketAddr) -> (Registered, ClientInfo) {
        let mut known = self.known();
        known.last_id += 1;
        let id = known.last_id;
        let client = ClientInfo {
            id,
            peer,
            since: Instant::now(),
            protocol: Protocol::default(),
            name: String::new(),
            library: String::new(),
            library_version: String::new(),
        };
        known.clients.insert(id, client.clone());
        (Registered { clients: self.clone(), id }, client)
    }

    /// Updates a connection's entry.
    pub(super) fn publish(&self, client: &ClientInfo) {
        if let Some(place) = self.known().clients.get_mut(&client.id) {
            place.clone_from(client);
        }
    }

    /// Returns one line for each selected connection, oldest first.
    pub(super) fn list(&self, address: SocketAddr, wanted: impl Fn(u64) -> bool) -> String {
        let mut text = String::new();
        for client in self.known().clients.values().filter(|client| wanted(client.id)) {
            client.write(address, &mut text);
        }
        text
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.clients.known().clients.remove(&self.id);
    }
}

impl ClientInfo {
    pub(super) fn write(&self, address: SocketAddr, text: &mut String) {
        // Writing to a String cannot fail.
        let _ = writeln!(
            text,
            "id={} addr={} laddr={address} name={} age={} flags=N db=0 user=default lib-name={} lib-ver={} resp={}",
            self.id,
            self.peer,
            self.name,
            self.since.elapsed().as_secs(),
            self.library,
            self.library_version,
            if self.protocol == Protocol::Resp3 { 3 } else { 2 },
        );
    }
}
