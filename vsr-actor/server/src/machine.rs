//! Everything that needs the type of the state machine, behind one trait.

use crate::{
    Program, ServeError,
    actors::effects::EffectsTask,
    auth,
    demo::Demo,
    live::journal::Journal,
    members::Roster,
    progress,
    replica::{AnyCluster, AnyReplica, BoxFuture, handle},
    settings::{GatewaySettings, OptionsError, Peer, paths},
};
use async_trait::async_trait;
use std::{any::Any, fmt, io, net::SocketAddr, path::Path, sync::Arc};
use tokio::{net::TcpListener, sync::watch};
use vsr_actor::{
    Backup, ClientListener, ClientPort, ClientSecurity, Cluster, ClusterBuilder, ClusterError,
    Config, FileLog, PortConfig, Queries, ReplicaBuilder, ReplicaError, ReplicaId, StateMachine,
    StorageError, Tcp, VsrServer,
    actors::{ActorSystem, Effects},
    archive::{Restore, Writer},
    vsr_core::{ClusterId, Record},
};

pub(crate) type Task = Arc<dyn Fn(&AnyReplica) -> BoxFuture<'static, ()> + Send + Sync>;
type AnswerRoute = Arc<
    dyn Fn(&App, &Roster, Arc<auth::Record>, String) -> BoxFuture<'static, Result<String, String>>
        + Send
        + Sync,
>;

/// The usual maximum size of the body of a POST request to the admin port.
pub(crate) const BODY_BYTES_MAX: usize = 64 << 10;

/// A path of the admin port that answers POST requests.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) path: &'static str,
    pub(crate) body_bytes_max: usize,
    /// Returns `None` for a body that only reads. Without this function, each request counts as a change.
    pub(crate) change_in: Option<fn(&str) -> Option<auth::Change>>,
    pub(crate) answer: AnswerRoute,
}

impl Route {
    pub(crate) fn new(path: &'static str, answer: AnswerRoute) -> Self {
        Self { path, body_bytes_max: BODY_BYTES_MAX, change_in: None, answer }
    }
}

/// A [`Server`](crate::Server) without the type of its state machine.
#[derive(Clone)]
pub(crate) struct App {
    pub(crate) program: Program,
    pub(crate) config: Config,
    pub(crate) port_config: PortConfig,
    pub(crate) machine: Arc<dyn Machine>,
    pub(crate) tasks: Vec<Task>,
    /// `None` unless the state machine hosts actors.
    pub(crate) effects: Option<EffectsTask>,
    pub(crate) demo: Option<Demo>,
    pub(crate) gateway: Option<HostedGateway>,
    pub(crate) routes: Vec<Route>,
}

impl App {
    pub(crate) fn effect_functions(&self) -> Option<Effects> {
        self.effects.as_ref().map(|task| task.effects.clone())
    }
}

impl fmt::Debug for App {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("App").field(&self.program.name).finish()
    }
}

type OpenGateway = dyn Fn(&Program, GatewaySettings) -> BoxFuture<'static, Result<GatewayPort, ServeError>>
    + Send
    + Sync;

/// Takes the only replica of the process with its heartbeat timeout, the number of connections, and the signal to stop.
type ServeGateway = dyn FnOnce(
        ActorSystem,
        Option<(AnyReplica, std::time::Duration)>,
        usize,
        watch::Receiver<bool>,
    ) -> BoxFuture<'static, ()>
    + Send;

/// The application's HTTP gateway, without the types that only the feature `gateway` has.
#[derive(Clone)]
pub(crate) struct HostedGateway {
    pub(crate) open: Arc<OpenGateway>,
    pub(crate) of_replica: fn(&AnyReplica) -> ActorSystem,
    pub(crate) of_cluster: fn(Arc<dyn Any + Send + Sync>) -> ActorSystem,
}

/// A gateway whose port is bound.
pub(crate) struct GatewayPort {
    pub(crate) address: SocketAddr,
    pub(crate) scheme: &'static str,
    pub(crate) connections: usize,
    /// Those that it accepts beyond the limit.
    pub(crate) spare_connections: usize,
    /// Says that it has no tokens.
    pub(crate) warning: Option<&'static str>,
    pub(crate) runtime: tokio::runtime::Handle,
    /// Answers all requests with status 503 while it is polled.
    pub(crate) refuse: BoxFuture<'static, ()>,
    pub(crate) serve: Box<ServeGateway>,
}

/// What a replica starts with.
pub(crate) struct Launch {
    pub(crate) id: ReplicaId,
    pub(crate) group: Start,
    pub(crate) config: Config,
    pub(crate) log: FileLog,
    pub(crate) journal: Journal,
    pub(crate) effects: Option<Effects>,
    pub(crate) archive: Option<Writer>,
}

/// A replica that has started.
pub(crate) struct Launched {
    pub(crate) replica: AnyReplica,
    /// Writes its archive, if it has one.
    pub(crate) writing: Option<BoxFuture<'static, ()>>,
}

/// How a replica with an empty directory gets into a group.
pub(crate) enum Start {
    /// It forms a new group with these members.
    Found(Vec<ReplicaId>),
    /// It asks these members for admission.
    Join(Vec<ReplicaId>),
}

/// What a client port starts with.
pub(crate) struct PortLaunch {
    pub(crate) id: ReplicaId,
    /// Returns the replica while it runs.
    pub(crate) replica: Box<dyn Fn() -> Option<AnyReplica> + Send + Sync>,
    pub(crate) addresses: Vec<Peer>,
    pub(crate) listener: TcpListener,
    pub(crate) security: ClientSecurity,
    pub(crate) config: PortConfig,
}

#[async_trait]
pub(crate) trait Machine: Send + Sync {
    /// Returns [`StateMachine::VERSION`].
    fn version(&self) -> u32;

    fn serve_clients(&self, launch: PortLaunch) -> io::Result<ClientListener>;

    async fn start(&self, launch: Launch, tcp: &Tcp) -> Result<Launched, ReplicaError>;

    async fn start_cluster(
        &self,
        replicas: usize,
        config: Config,
        data: Option<&Path>,
        journal: Journal,
        effects: Option<Effects>,
    ) -> Result<AnyCluster, ClusterError>;

    async fn force(&self, log: &FileLog) -> Result<Record, ReplicaError>;

    /// `cluster` chooses the new cluster id, given the original one.
    async fn restore(
        &self,
        log: &FileLog,
        from: &Path,
        id: ReplicaId,
        cluster: &(dyn Fn(ClusterId) -> ClusterId + Sync),
    ) -> Result<Record, ReplicaError>;

    /// Like `restore`, but `cluster` may be the original one.
    async fn restore_as(
        &self,
        log: &FileLog,
        from: &Path,
        id: ReplicaId,
        cluster: ClusterId,
    ) -> Result<Record, ReplicaError>;

    async fn restore_archive(&self, restore: Restore<'_>) -> Result<Record, ReplicaError>;

    /// Loads a backup, and describes the state in it.
    fn load(&self, file: &Path) -> Result<(Backup, Option<String>), ReplicaError>;
}

type Verify = fn(&Path) -> Result<(Backup, u128), ReplicaError>;
type Factory<M> = Arc<dyn Fn() -> M + Send + Sync>;

/// The implementation of [`Machine`].
pub(crate) struct Typed<M: StateMachine> {
    factory: Factory<M>,
    replica: fn(ReplicaId, Start, M) -> ReplicaBuilder<M>,
    cluster: fn(usize, Factory<M>) -> ClusterBuilder<M>,
    pub(crate) summary: Option<fn(M) -> String>,
    /// Checks a backup without loading it, and also returns the digest of its state.
    pub(crate) verify: Option<Verify>,
    /// Lets the trial of a version cover the pending effects.
    pub(crate) declare_effects: fn(&Effects, &M),
    pub(crate) queries: Queries<M>,
    /// The name that clients ask for, if it is not that of the type.
    pub(crate) name: Option<&'static str>,
}

impl<M: StateMachine> Typed<M> {
    pub(crate) fn new(factory: Factory<M>) -> Self {
        Self {
            factory,
            replica: |id, start, machine| match start {
                Start::Found(members) => ReplicaBuilder::new(id, members, machine),
                Start::Join(seeds) => ReplicaBuilder::join(id, seeds, machine),
            },
            cluster: |replicas, factory| Cluster::builder(replicas, move || factory()),
            summary: None,
            verify: None,
            declare_effects: |_, _| (),
            queries: Queries::new(),
            name: None,
        }
    }

    pub(crate) fn with_callbacks(factory: Factory<M>) -> Self
    where
        M: VsrServer,
    {
        Self {
            replica: |id, start, server| match start {
                Start::Found(members) => ReplicaBuilder::server(id, members, server),
                Start::Join(seeds) => ReplicaBuilder::join_server(id, seeds, server),
            },
            cluster: |replicas, factory| Cluster::server_builder(replicas, move || factory()),
            ..Self::new(factory)
        }
    }

    fn factory_with(&self, effects: Option<Effects>) -> Factory<M> {
        let factory = self.factory.clone();
        let Some(effects) = effects else { return factory };
        let declare = self.declare_effects;

        Arc::new(move || {
            let machine = factory();
            declare(&effects, &machine);
            machine
        })
    }
}

impl<M: StateMachine> Clone for Typed<M> {
    fn clone(&self) -> Self {
        Self { factory: self.factory.clone(), queries: self.queries.clone(), ..*self }
    }
}

#[async_trait]
impl<M: StateMachine> Machine for Typed<M> {
    fn version(&self) -> u32 {
        M::VERSION
    }

    fn serve_clients(&self, launch: PortLaunch) -> io::Result<ClientListener> {
        let PortLaunch { id, replica, addresses, listener, security, config } = launch;
        let mut port = ClientPort::with_replica(id, move || Some(handle::<M>(&replica()?).clone()));
        if let Some(name) = self.name {
            port = port.name(name);
        }
        let address_of =
            move |id| addresses.iter().find(|it| it.id == id).map(|it| it.address.clone());
        port.queries(self.queries.clone())
            .config(config)
            .addresses(address_of)
            .listen_on(listener, security)
    }

    async fn start(&self, launch: Launch, tcp: &Tcp) -> Result<Launched, ReplicaError> {
        let Launch { id, group, config, log, journal, effects, archive } = launch;
        let mut builder = (self.replica)(id, group, self.factory_with(effects)());
        if let Some(writer) = &archive {
            builder = writer.attach(builder);
        }

        let replica = tcp.start(builder.config(config).storage(log).observer(journal)).await?;
        let writing = archive.map(|writer| writer.run(&replica));
        Ok(Launched { replica: Arc::new(replica), writing })
    }

    async fn start_cluster(
        &self,
        replicas: usize,
        config: Config,
        data: Option<&Path>,
        journal: Journal,
        effects: Option<Effects>,
    ) -> Result<AnyCluster, ClusterError> {
        let mut builder =
            (self.cluster)(replicas, self.factory_with(effects)).config(config).observer(journal);
        if let Some(data) = data {
            builder = builder.data_dir(data);
        }
        Ok(Arc::new(builder.start().await?))
    }

    async fn force(&self, log: &FileLog) -> Result<Record, ReplicaError> {
        log.force((self.factory)()).await
    }

    async fn restore(
        &self,
        log: &FileLog,
        from: &Path,
        id: ReplicaId,
        cluster: &(dyn Fn(ClusterId) -> ClusterId + Sync),
    ) -> Result<Record, ReplicaError> {
        check_target(log)?;
        log.force_from_with(from, id, cluster, (self.factory)()).await
    }

    async fn restore_as(
        &self,
        log: &FileLog,
        from: &Path,
        id: ReplicaId,
        cluster: ClusterId,
    ) -> Result<Record, ReplicaError> {
        log.restore_as(from, id, cluster, (self.factory)()).await
    }

    async fn restore_archive(&self, restore: Restore<'_>) -> Result<Record, ReplicaError> {
        check_target(restore.log)?;
        restore.run((self.factory)()).await
    }

    fn load(&self, file: &Path) -> Result<(Backup, Option<String>), ReplicaError> {
        let describe = |digest| format!("the state has the digest {digest:032x}");
        if let Some(verify) = self.verify.filter(|_| self.summary.is_none()) {
            return verify(file).map(|(found, digest)| (found, Some(describe(digest))));
        }

        let _spinner = progress::spinner("reading the backup");
        let (found, state) = Backup::load(file, (self.factory)())?;
        let summary = match self.summary {
            Some(summary) => Some(summary(state)),
            None => state.digest().map(describe),
        };
        Ok((found, summary))
    }
}

/// Refuses to restore into a path that looks mistyped.
fn check_target(log: &FileLog) -> Result<(), StorageError> {
    let refused = |error: OptionsError| StorageError::new(error.to_string()).for_a_person();
    paths::check_data(log.directory(), log).map_err(refused)
}
