//! Clients that use a single replica, for that replica's handles and callbacks.

use super::{control::Control, own_session::OwnSession};
use crate::{
    Client, Config, Outcome, ReplyTo, RequestError, RequestId, StateMachine,
    client::{
        CustomErrors, Preference, SessionRef, endpoints::EndpointsView, source::FailedRequests,
    },
    util::timers::Timers,
};
use parking_lot::{Mutex, MutexGuard};
use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, Ordering, fence},
};
use tokio::{runtime::Handle as Runtime, sync::mpsc};
use tokio_util::sync::{CancellationToken, DropGuard};
use vsr_core::{ReplicatedLimits, ViewNumber};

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
    /// The client of a server's latest role as the primary, created on first use. It is kept for `resolve` when the
    /// role ends.
    of_role: Mutex<Option<Client<M>>>,
    /// Set once it is known that no `send_reply` takes the replies to custom clients.
    pub(crate) lacks_send_reply: Arc<AtomicBool>,
    is_stopping: AtomicBool,
    /// Cancelled when the driver of `own` has ended.
    has_reported: CancellationToken,
}

// Public types contain this, and programs may rely on this trait, which a lock of `parking_lot` lacks.
impl<M: StateMachine> std::panic::RefUnwindSafe for LocalClient<M> {}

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
            of_role: Mutex::new(None),
            lacks_send_reply: Arc::default(),
            is_stopping: AtomicBool::new(false),
            has_reported: CancellationToken::new(),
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

    /// Returns the client of the replica's own session.
    pub(crate) fn own(&self) -> &Client<M> {
        self.own.get_or_init(|| {
            let reporting = self.has_reported.clone().drop_guard();
            self.start(Some(custom_errors(self.control.clone(), reporting)))
        })
    }

    /// Returns the client of the current role, whose requests only the primary of `view` accepts.
    pub(crate) fn of_role(&self, view: ViewNumber) -> Client<M> {
        let start = || {
            let client = self.client();
            client.session().keep_in_view(view);
            client
        };

        let mut role = self.role();
        // Its replies are the user's values, so it is dropped after the lock.
        let ended = role.take_if(|client| client.session().has_ended());
        let client = role.get_or_insert_with(start).clone();
        drop((role, ended));
        client
    }

    /// Ends the session of the current role, and fails its requests.
    pub(crate) fn end_role(&self) {
        let Some(client) = self.role().clone() else { return };
        let mut released = client.session().close();
        for (_, error) in &mut released.errors {
            *error = RequestError::RoleEnded { outcome: error.outcome() };
        }

        released.warn_of_detached();
        for (to, error) in released.errors {
            to.send(Err(error));
        }
    }

    fn role(&self) -> MutexGuard<'_, Option<Client<M>>> {
        self.of_role.lock()
    }

    /// Returns whether the replica's own client, or that of its role, meets a condition.
    fn has_client(&self, holds: impl Fn(&Client<M>) -> bool) -> bool {
        self.own.get().is_some_and(&holds) || self.role().as_ref().is_some_and(&holds)
    }

    /// Returns the client that can resolve a request of a callback or of `try_submit_to`.
    pub(crate) fn sender_of(&self, request: RequestId) -> Client<M> {
        let of_role = self.role().clone().filter(|client| client.session().is_sender_of(request));
        of_role.unwrap_or_else(|| self.own().clone())
    }

    /// Submits an operation on the replica's own session, unless that is full or stopping.
    pub(crate) fn try_submit(
        &self,
        operation: M::Operation,
        to: ReplyTo<M::Reply>,
    ) -> Result<(), RequestError> {
        if matches!(to, ReplyTo::Custom(_)) && self.lacks_send_reply.load(Ordering::Relaxed) {
            return Err(RequestError::NO_SEND_REPLY);
        }

        let own = self.own();
        // This fence pairs with the one in `stop_accepting`: either this call sees the stop, or the
        // stop sees the new session.
        fence(Ordering::SeqCst);
        if self.is_stopping.load(Ordering::Relaxed) {
            return Err(RequestError::Stopped { outcome: Outcome::NotExecuted });
        }
        own.try_submit_to(operation, to).map_err(|(_to, error)| error)
    }

    /// Returns whether a server must handle no messages until its requests have found places in the window.
    pub(crate) fn needs_backpressure(&self) -> bool {
        self.has_client(|client| client.session().needs_backpressure())
    }

    /// Creates a client with this replica's settings, for whichever replica is the first of `endpoints`.
    pub(crate) fn client_of(&self, endpoints: EndpointsView) -> Client<M> {
        Client::start(&self.client_config(), endpoints, Preference::Only(0), &self.runtime, None)
    }

    fn client_config(&self) -> Config {
        Config { replicated: self.limits(), ..self.config.clone() }
    }

    fn start(&self, custom: Option<CustomErrors>) -> Client<M> {
        Client::start(
            &self.client_config(),
            self.endpoints.clone(),
            Preference::Only(self.index),
            &self.runtime,
            custom,
        )
    }
}

impl<M: StateMachine> OwnSession for LocalClient<M> {
    fn is(&self, session: &SessionRef) -> bool {
        self.has_client(|client| session.has_source(&**client.session()))
    }

    fn is_idle(&self) -> bool {
        !self.has_client(|client| !client.session().is_idle())
    }

    fn stop_accepting(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
    }

    fn close(&self) -> Option<(Option<FailedRequests>, CancellationToken)> {
        let released = self.own.get()?.session().close();
        released.warn_of_detached();
        Some((FailedRequests::new(released.errors), self.has_reported.clone()))
    }
}

fn custom_errors(control: mpsc::Sender<Control>, reporting: DropGuard) -> CustomErrors {
    Box::new(move |failed| {
        let _until_the_driver_ends = &reporting;
        let control = control.clone();
        // A replica that has stopped has no clients left to answer.
        Box::pin(async move { drop(control.send(Control::Fail(failed)).await) })
    })
}
