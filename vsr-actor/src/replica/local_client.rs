//! Clients that use a single replica, for that replica's handles and callbacks.

use super::control::Control;
use crate::{
    Client, Config, ReplyTo, RequestError, StateMachine,
    client::{CustomErrors, Preference, endpoints::EndpointsView},
    util::timers::Timers,
};
use std::sync::{Arc, OnceLock};
use tokio::{runtime::Handle as Runtime, sync::mpsc};
use vsr_core::ReplicatedLimits;

pub(crate) struct LocalClient<M: StateMachine> {
    pub(crate) config: Config,
    /// The limits that the group was formed with, once they are known. They override the configuration.
    pub(crate) formed_with: Arc<OnceLock<ReplicatedLimits>>,
    pub(crate) endpoints: EndpointsView,
    pub(crate) index: usize,
    pub(crate) runtime: Runtime,
    pub(crate) control: mpsc::Sender<Control>,
    /// The replica's own client, created on first use.
    own: OnceLock<Client<M>>,
}

impl<M: StateMachine> LocalClient<M> {
    pub(crate) fn new(
        config: Config,
        endpoints: EndpointsView,
        index: usize,
        control: mpsc::Sender<Control>,
    ) -> Self {
        let formed_with = Arc::default();
        Self {
            config,
            formed_with,
            endpoints,
            index,
            runtime: Runtime::current(),
            control,
            own: OnceLock::new(),
        }
    }

    pub(crate) fn timers(&self) -> Timers {
        Timers(self.runtime.clone())
    }

    pub(crate) fn limits(&self) -> ReplicatedLimits {
        self.formed_with.get().copied().unwrap_or(self.config.replicated)
    }

    /// Creates a client that uses only this replica.
    pub(crate) fn client(&self) -> Client<M> {
        self.start(None)
    }

    /// Submits an operation on the replica's own session. On an error, returns `to` unanswered.
    pub(crate) fn submit(
        &self,
        operation: M::Operation,
        to: ReplyTo<M::Reply>,
    ) -> Result<(), (ReplyTo<M::Reply>, RequestError)> {
        let own = self.own.get_or_init(|| self.start(Some(custom_errors(self.control.clone()))));
        own.try_submit_to(operation, to)
    }

    fn start(&self, custom: Option<CustomErrors>) -> Client<M> {
        let config = Config { replicated: self.limits(), ..self.config.clone() };
        Client::start(
            &config,
            self.endpoints.clone(),
            Preference::Only(self.index),
            &self.runtime,
            custom,
        )
    }
}

fn custom_errors(control: mpsc::Sender<Control>) -> CustomErrors {
    Box::new(move |failed| {
        let control = control.clone();
        // A replica that has stopped has no clients left to answer.
        Box::pin(async move { drop(control.send(Control::Fail(failed)).await) })
    })
}
