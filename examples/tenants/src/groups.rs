//! The remote clients with which a saga reaches other groups.

use crate::{
    Bank,
    followed::Followed,
    table::{Group, Table},
};
use std::{collections::HashMap, fmt, pin::Pin, sync::Arc};
use tokio::sync::Mutex;
use vsr_actor::{ConnectError, actors::ActorMethod};
use vsr_server::prelude::*;

type Connecting = Pin<Box<dyn Future<Output = Result<RemoteClient<Bank>, ConnectError>> + Send>>;

/// The table, and one client for each group. Clones share the clients.
#[derive(Clone)]
pub struct Groups {
    table: Followed<Table>,
    connect: Arc<dyn Fn(&Group) -> Connecting + Send + Sync>,
    /// By the addresses of the group, so a group whose addresses change gets a new client.
    clients: Arc<Mutex<HashMap<Vec<String>, Arc<ActorSystem>>>>,
}

impl Groups {
    /// `connect` must make a lazy client, or a group that is down would delay the others.
    pub fn new<F>(table: Table, connect: impl Fn(&Group) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<RemoteClient<Bank>, ConnectError>> + Send + 'static,
    {
        Self::following(Followed::fixed(table), connect)
    }

    pub(crate) fn following<F>(
        table: Followed<Table>,
        connect: impl Fn(&Group) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<RemoteClient<Bank>, ConnectError>> + Send + 'static,
    {
        Self {
            table,
            connect: Arc::new(move |group| Box::pin(connect(group))),
            clients: Arc::default(),
        }
    }

    pub(crate) fn table(&self) -> Arc<Table> {
        self.table.current()
    }

    pub(crate) fn lists(&self, tenant: &str) -> bool {
        self.table().group_of(tenant).is_some()
    }

    /// Runs a method in the group of a tenant.
    pub(crate) async fn invoke<M: ActorMethod>(
        &self,
        tenant: &str,
        key: &str,
        method: M,
    ) -> Result<M::Reply, EffectError> {
        let table = self.table();
        let missing = || format!("the tenant {tenant} is no longer in the table: add it again");
        let group = table.group_of(tenant).ok_or_else(missing)?;

        let client = self.client_of(group).await?;
        let reply = client.actor::<M::Actor>(key).invoke(method).await;

        // A client never accepts a restored group, which looks like an outage until most of its replicas run.
        if let Err(ActorError::Request(_)) = reply {
            self.clients.lock().await.retain(|_addresses, kept| !Arc::ptr_eq(kept, &client));
        }
        reply.map_err(|error| format!("the group {} gave no answer: {error}", group.name).into())
    }

    pub(crate) async fn client_of(&self, group: &Group) -> Result<Arc<ActorSystem>, ConnectError> {
        let mut clients = self.clients.lock().await;
        if let Some(client) = clients.get(&group.clients) {
            return Ok(client.clone());
        }

        // The clients of earlier tables would otherwise keep their connections forever.
        let table = self.table();
        clients.retain(|addresses, _client| {
            table.groups().iter().any(|listed| listed.clients == *addresses)
        });

        let client = Arc::new(ActorSystem::remote((self.connect)(group).await?));
        clients.insert(group.clients.clone(), client.clone());
        Ok(client)
    }
}

impl fmt::Debug for Groups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Groups").field("table", &self.table()).finish_non_exhaustive()
    }
}
