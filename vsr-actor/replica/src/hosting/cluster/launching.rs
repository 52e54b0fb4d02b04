//! The only parts of a cluster that depend on its state machine: starting a replica, and holding its handle.

use super::storage::ReplicaStorage;
use crate::{
    Config, Handle, Members, ReplicaBuilder, ReplicaError, StateMachine, Status, Transport,
    WatchStatus,
    callbacks::Hooks,
    error::called,
    observe::Listeners,
    replica::{builder::Place, control::Pause},
    util::tasks::Boxed,
};
use std::{any::Any, sync::Arc};
use vsr_core::{ReplicaId, ReplicatedLimits};

/// Everything for the start of one replica, apart from its state machine.
pub(super) struct Launch<'a> {
    pub(super) id: ReplicaId,
    /// The founders, or the members to contact if the replica `joins`.
    pub(super) members: Vec<ReplicaId>,
    pub(super) joins: bool,
    pub(super) config: Config,
    pub(super) transport: Box<dyn Transport>,
    pub(super) listeners: Listeners,
    pub(super) storage: &'a ReplicaStorage,
    pub(super) place: Place,
}

type Launching<'a> = Boxed<'a, Result<Arc<dyn AnyHandle>, ReplicaError>>;

pub(super) trait Launcher: Send + Sync {
    fn launch<'a>(&'a self, launch: Launch<'a>) -> Launching<'a>;
}

/// Creates the state machine for each start of a replica.
pub(super) struct Factory<M: StateMachine> {
    pub(super) create: Box<dyn Fn() -> M + Send + Sync>,
    pub(super) hooks: Option<&'static Hooks<M>>,
}

impl<M: StateMachine> Factory<M> {
    fn builder(&self, launch: Launch<'_>) -> Result<ReplicaBuilder<M>, ReplicaError> {
        let Launch { id, members, joins, config, transport, listeners, storage, place } = launch;
        let machine = called("factory", &self.create)?;
        let builder = if joins {
            ReplicaBuilder::join(id, members, machine)
        } else {
            ReplicaBuilder::new(id, members, machine)
        };

        let mut builder =
            storage.give(builder.config(config).transport(transport).listeners(listeners));
        builder.hooks = self.hooks;
        builder.place = Some(place);
        Ok(builder)
    }
}

impl<M: StateMachine> Launcher for Factory<M> {
    fn launch<'a>(&'a self, launch: Launch<'a>) -> Launching<'a> {
        let builder = self.builder(launch);
        Box::pin(async move {
            let handle: Arc<dyn AnyHandle> = Arc::new(builder?.start().await?);
            Ok(handle)
        })
    }
}

/// The methods of a [`Handle`] that a cluster needs.
pub(super) trait AnyHandle: Any + Send + Sync {
    fn status(&self) -> Status;
    fn watch_status(&self) -> WatchStatus;
    fn members(&self) -> Members;
    fn limits(&self) -> ReplicatedLimits;
    fn operation_bytes_max(&self) -> usize;
    fn pause(&self) -> &Pause;
    fn crash(&self) -> Boxed<'_, ()>;
    /// Shuts the replica down without a handover.
    fn end(&self) -> Boxed<'_, Result<(), ReplicaError>>;
}

impl<M: StateMachine> AnyHandle for Handle<M> {
    fn status(&self) -> Status {
        Self::status(self)
    }

    fn watch_status(&self) -> WatchStatus {
        Self::watch_status(self)
    }

    fn members(&self) -> Members {
        Self::members(self)
    }

    fn limits(&self) -> ReplicatedLimits {
        Self::limits(self)
    }

    fn operation_bytes_max(&self) -> usize {
        self.local_client().config.limits.operation_bytes_max
    }

    fn pause(&self) -> &Pause {
        Self::pause(self)
    }

    fn crash(&self) -> Boxed<'_, ()> {
        Box::pin(Self::crash(self))
    }

    fn end(&self) -> Boxed<'_, Result<(), ReplicaError>> {
        Box::pin(Self::end(self, false))
    }
}
