//! Finds the replica that a client asks for, and checks that both have the same state machine.

use super::{
    connection::{Accepted, Target, serve},
    queries::QueryTable,
    replica::{Addresses, Replica},
};
use crate::{
    Handle, Payload, StateMachine,
    remote::{
        schema::{Agreement, Schema},
        wire::{CloseReason, Hello},
    },
    util::tasks::Work,
};
use std::sync::Arc;
use vsr_core::GroupId;

/// Starts to serve a connection. The second argument receives the reason for its end.
pub(super) type Serve =
    Box<dyn FnOnce(Accepted, Box<dyn FnOnce(CloseReason) + Send>) -> Work + Send>;

/// The groups of one state machine type.
pub(super) trait Service: Send + Sync {
    /// Returns `None` if the client's group is not one of these.
    fn open(&self, hello: &Hello, addresses: &Addresses) -> Option<Result<Serve, CloseReason>>;
}

pub(super) type Find<M> = Arc<dyn Fn(Option<GroupId>) -> Option<Handle<M>> + Send + Sync>;

pub(super) struct Machine<M: StateMachine> {
    pub(super) name: String,
    pub(super) find: Find<M>,
    pub(super) queries: Arc<QueryTable>,
}

impl<M: StateMachine> Service for Machine<M> {
    fn open(&self, hello: &Hello, addresses: &Addresses) -> Option<Result<Serve, CloseReason>> {
        let handle = (self.find)(hello.group)?;
        let is_asked_for =
            hello.group.is_none_or(|group| group == handle.local_client().config.group);
        is_asked_for.then(|| self.open_replica(&handle, hello, addresses))
    }
}

impl<M: StateMachine> Machine<M> {
    fn open_replica(
        &self,
        handle: &Handle<M>,
        hello: &Hello,
        addresses: &Addresses,
    ) -> Result<Serve, CloseReason> {
        if hello.machine != self.name {
            return Err(CloseReason::refusal(format!(
                "the port serves the state machine {:?}, but the client asks for {:?}: check the address, or \
                 give both the same `name`",
                self.name, hello.machine
            )));
        }
        let replica = Replica::of(handle, addresses.clone())?;
        let version = replica.welcome.status.version;
        let agreement =
            Schema::of::<M>().agree(&hello.schema, version).map_err(CloseReason::refusal)?;
        let target = Target {
            encode: if agreement.replies_are_named {
                M::Reply::encode_named
            } else {
                M::Reply::encode_checked
            },
            check: Agreement::check::<M>,
            queries: self.queries.clone(),
            agreement,
            replica,
        };
        Ok(Box::new(|accepted, ended| serve(accepted, target, ended)))
    }
}

impl<M: StateMachine> Clone for Machine<M> {
    fn clone(&self) -> Self {
        Self { name: self.name.clone(), find: self.find.clone(), queries: self.queries.clone() }
    }
}
