//! Configures a remote client, and makes its first connection.

use super::{
    ConnectError, RemoteClient,
    connection::FIRST_IN_FLIGHT,
    directory::{Address, Directory},
    links::{Dialing, Links},
};
use crate::{
    Client, ClientConfig, ClientSecurity, Config, Payload, StateMachine,
    client::Preference,
    observe::ClientTelemetry,
    remote::{
        frames::Stream,
        schema::{Schema, default_name},
        wire::{Hello, Welcome},
    },
    util::{tasks::Work, timers::after},
};
use std::{fmt, io, marker::PhantomData, sync::Arc};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    runtime::Handle as Runtime,
    time::{Instant, timeout_at},
};
use vsr_core::{ClusterId, GroupId, ReplicaId};

/// The settings of a [`RemoteClient`] that is not connected yet.
///
/// ```
/// use std::time::Duration;
/// use vsr_actor::{ClientConfig, ClientSecurity, ConnectError, RemoteClient, RemoteClientBuilder};
/// use vsr_actor::vsr_core::{ClusterId, GroupId};
///
/// # use vsr_actor::doc_example::Counter;
/// async fn connect(security: ClientSecurity) -> Result<RemoteClient<Counter>, ConnectError> {
///     let mut config = ClientConfig::default();
///     config.deadline = Duration::from_secs(2);
///     let builder: RemoteClientBuilder<Counter> = RemoteClient::builder().config(config).name("counter");
///     builder.cluster(ClusterId(7)).group(GroupId(1)).connect(["a:7500", "b:7500"], security).await
/// }
/// ```
#[must_use]
pub struct RemoteClientBuilder<M> {
    config: ClientConfig,
    cluster: Option<ClusterId>,
    group: Option<GroupId>,
    name: String,
    machine: PhantomData<fn(&M)>,
}

impl<M: StateMachine> RemoteClientBuilder<M> {
    pub(super) fn new() -> Self {
        let (config, name) = (ClientConfig::default(), default_name::<M>());
        Self { config, cluster: None, group: None, name, machine: PhantomData }
    }

    /// Sets the deadline and the retry delays. The deadline also limits the wait for the first connection.
    /// `retry_min` should exceed the round-trip time to the replicas.
    pub fn config(mut self, config: ClientConfig) -> Self {
        self.config = config;
        self
    }

    /// Accepts only replicas of this cluster. By default, the first replica that answers decides.
    pub fn cluster(mut self, cluster: ClusterId) -> Self {
        self.cluster = Some(cluster);
        self
    }

    /// Chooses a group at ports that [serve a node](crate::ClientPort::for_node).
    pub fn group(mut self, group: GroupId) -> Self {
        self.group = Some(group);
        self
    }

    /// Sets the [name](crate::ClientPort::name) of the state machine to ask for.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }

    /// Like [`RemoteClient::connect`], with these settings.
    ///
    /// # Errors
    /// See [`ConnectError`].
    pub fn connect<A: ToString>(
        self,
        addresses: impl IntoIterator<Item = A>,
        security: ClientSecurity,
    ) -> impl Future<Output = Result<RemoteClient<M>, ConnectError>> + Send {
        let parse = |address: A| {
            let address = address.to_string();
            match address.trim().rsplit_once(':') {
                Some((host, port))
                    if !host.is_empty() && !host.contains(['/', ',']) && port.parse::<u16>().is_ok() =>
                {
                    Ok(Address::Tcp(address.trim().into()))
                }
                _ => Err(ConnectError::Address { address }),
            }
        };
        let seeds: Result<_, _> = addresses.into_iter().map(parse).collect();
        async move {
            self.start(seeds?, security, Box::new(|address| Box::pin(dial_tcp(address.to_string())))).await
        }
    }

    /// Like [`RemoteClient::over`], with these settings.
    ///
    /// # Errors
    /// See [`ConnectError`].
    pub fn over<S, F>(
        self,
        ids: impl IntoIterator<Item = ReplicaId>,
        dial: impl Fn(ReplicaId) -> F + Send + Sync + 'static,
    ) -> impl Future<Output = Result<RemoteClient<M>, ConnectError>> + Send
    where
        S: AsyncRead + AsyncWrite + Send + 'static,
        F: Future<Output = io::Result<S>> + Send + 'static,
    {
        let dial = move |address: &Address| -> Dialing {
            let Address::Custom(id) = address else { unreachable!("all addresses are of the seeds' kind") };
            let dialing = dial(*id);
            Box::pin(async { Ok(Box::pin(dialing.await?) as Stream) })
        };
        self.start(ids.into_iter().map(Address::Custom).collect(), ClientSecurity::none(), Box::new(dial))
    }

    async fn start(
        self,
        seeds: Vec<Address>,
        security: ClientSecurity,
        dial: Box<dyn Fn(&Address) -> Dialing + Send + Sync>,
    ) -> Result<RemoteClient<M>, ConnectError> {
        let mut config = Config { client: self.config, ..Config::default() };
        config.validate().map_err(ConnectError::Config)?;
        if seeds.is_empty() {
            return Err(ConnectError::NoAddress);
        }
        let telemetry = Arc::new(ClientTelemetry::new(&self.name));
        let links = Arc::new(Links {
            directory: Directory::new(seeds, self.cluster, telemetry.clone()),
            hello: Hello { group: self.group, machine: self.name, schema: Schema::of::<M>() },
            config: self.config,
            decode: |bytes| match M::NAMED_SINCE {
                Some(_) => M::Reply::decode_named(&bytes, 0..bytes.len()),
                None => M::Reply::decode(bytes),
            },
            dial,
            security,
        });
        // The links stop when no receiver is left, so also if this future is dropped.
        let endpoints = links.directory.endpoints.subscribe();
        let running: Work = Box::pin(links.clone().run());
        tokio::spawn(running);
        let welcome = first_welcome(&links.directory, self.config).await?;
        (config.replicated.window, config.limits.operation_bytes_max) =
            (welcome.window, welcome.operation_bytes_max);
        let client = Client::<M>::start(&config, endpoints, Preference::Primary, &Runtime::current(), None);
        client.session().limit_in_flight(FIRST_IN_FLIGHT);
        links.directory.session.get_or_init(|| client.session().clone());
        Ok(RemoteClient { client, telemetry })
    }
}

async fn dial_tcp(address: String) -> io::Result<Stream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(Box::pin(stream))
}

async fn first_welcome<R>(directory: &Directory<R>, config: ClientConfig) -> Result<Welcome, ConnectError> {
    let (deadline, mut is_late) = (after(Instant::now(), config.deadline), false);
    loop {
        let failures = match directory.progress() {
            Ok(welcome) => return Ok(welcome),
            Err(failures) => failures,
        };
        let refused = failures
            .iter()
            .find_map(|(address, it)| Some((address, it.as_ref().filter(|it| it.is_refusal)?)));
        if let Some((address, failure)) = refused
            && (is_late || failures.iter().all(|(_, failure)| failure.is_some()))
        {
            return Err(ConnectError::Refused {
                address: address.to_string(),
                reason: failure.reason.clone(),
            });
        }
        if is_late {
            let attempts = failures.iter().map(|(address, failure)| {
                format!("{address}: {}", failure.as_ref().map_or("no answer", |it| &it.reason))
            });
            let attempts = attempts.collect::<Vec<_>>().join("; ");
            return Err(ConnectError::Unreachable { waited: config.deadline, attempts });
        }
        is_late = timeout_at(deadline, directory.attempted.notified()).await.is_err();
    }
}

impl<M> fmt::Debug for RemoteClientBuilder<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteClientBuilder").field("name", &self.name).finish_non_exhaustive()
    }
}
