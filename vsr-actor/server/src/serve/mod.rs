//! Runs one replica of a group. The other replicas are separate processes, usually on other machines.

mod auto_replace;
pub(crate) mod beside;
mod directory;
mod entry;
mod error;
mod founding;
pub(crate) mod hosted;
mod joining;
mod marker;
mod preferred;
mod restoring;
mod running;
mod waiting;

pub(crate) use error::WRONG_SETTINGS;
pub use error::{DirectoryError, NEEDS_A_PERSON, ServeError};
pub(crate) use running::Process;
pub use running::Running;

use crate::{
    admin::{Admin, Phase, ProcessState, refusals},
    archive::WriterThread,
    group::Group,
    live::{Live, journal::Journal},
    machine::{App, Launch, Launched, PortLaunch, Start},
    members::Roster,
    replica::{AnyReplica, BoxFuture},
    settings::{GatewaySettings, Options, secrets},
    sockets,
};
use entry::{Entry, Ports};
use std::{collections::HashMap, future::pending, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    net::TcpListener,
    sync::watch,
    task::JoinSet,
    time::{interval, sleep},
};
use tracing::{info, warn};
use vsr_actor::{
    ClientListener, ClientSecurity, DnsAddresses, FileLog, ReplicaError, ReplicaId, StorageError,
    Tcp, observe::prometheus::Metrics,
};

/// How often the transport is checked for refused connections.
const REFUSALS_INTERVAL: Duration = Duration::from_secs(1);

/// Binds all ports, opens the data directory and starts the replica.
///
/// The future is boxed so that it is compiled here, and not in each application.
pub(crate) fn start(
    app: Arc<App>,
    options: Options,
    metrics: Option<Metrics>,
) -> BoxFuture<'static, Result<Process, ServeError>> {
    Box::pin(start_process(app, options, metrics))
}

async fn start_process(
    app: Arc<App>,
    mut options: Options,
    metrics: Option<Metrics>,
) -> Result<Process, ServeError> {
    secrets::check(&options.data, options.peer_security.as_ref())?;
    let record = directory::check(&app.program, &mut options)?;
    let (admin, admin_at) = listen(&options.admin, "admin requests", "admin").await?;
    if !options.join.is_empty() {
        joining::find_group(&app, &mut options, record.as_ref(), &admin, metrics.clone()).await?;
    }
    directory::check_cluster(&options, record.as_ref())?;
    let (peers, peers_at) = listen(&options.listen, "the other replicas", "listen").await?;
    let ports = Ports { admin: &admin, peers: &peers };
    let entry = entry::find(&app, &options, record.as_ref(), ports, metrics.clone()).await?;
    let clients = match &options.clients {
        Some(address) => Some(listen(address, "remote clients", "clients").await?),
        None => None,
    };
    let clients_at = clients.as_ref().map(|(_, address)| *address);
    for (address, warning) in
        exposure([peers_at, admin_at], &options).chain(client_exposure(clients_at, &options))
    {
        warn!(%address, "{}", app.program.message(warning));
    }
    if options.config.hold_deliveries {
        let warning = "deliveries are held: while this replica is the primary, no timer fires and no queued message is \
             delivered. Restart it without --hold-deliveries once the cause is fixed";
        warn!("{}", app.program.message(warning));
    }
    let book = DnsAddresses::new(options.peers.iter().map(|peer| (peer.id, peer.address.clone())));
    let tcp =
        Arc::new(Tcp::listen(peers, options.tcp(options.peers.iter().map(|peer| peer.id)), book)?);
    let state = Arc::new(ProcessState::new(&app.program, &options, Some(tcp.clone())));
    let journal = Journal::default();

    let mut shown = app.program.clone();
    let asks_for_certificates = options.tls.as_ref().is_some_and(|tls| tls.asks_for_certificates());
    shown.open_ports.extend(
        (options.admin_token.is_none() && !asks_for_certificates).then_some(NO_ADMIN_TOKEN),
    );
    shown.open_ports.iter().for_each(|warning| warn!("{}", app.program.message(warning)));
    let live = Live::new(shown, journal.clone(), metrics.clone(), Some(tcp.clone()));
    let mut background = JoinSet::new();
    background.spawn(live.clone().keep_up());
    background.spawn(
        Admin::new(app.clone(), &options, state.clone(), live.clone(), metrics).serve(admin),
    );
    if let Some(tls) = options.tls.clone() {
        background.spawn(tls.keep_renewed(app.program.prefix(), options.id));
    }
    background.spawn(log_refusals(tcp.clone()));
    let launcher =
        Launcher { app: &app, options: &options, tcp: &tcp, state: &state, live, journal };
    let is_restoring = restoring::is_unfinished(&options.data);
    state
        .show_unfinished_restore(is_restoring.then(|| "the other servers have yet to join".into()));
    let (roster, archive) = launcher.start(entry).await?;
    let clients = clients
        .map(|(listener, _)| serve_clients(&app, &options, &roster.replica, listener))
        .transpose()?;
    if options.lead {
        background.spawn(preferred::lead_when_ready(roster.replica.clone()));
    }
    background.spawn(admit_members(
        app.clone(),
        options.clone(),
        roster.clone(),
        tcp.clone(),
        state.clone(),
    ));
    let ((report, task_failure), replica) = (watch::channel(None), roster.replica.clone());
    let (stop_effects, stop) = watch::channel(false);
    background.spawn(async move {
        _ = report.send_replace(beside::run_tasks(&app, &replica, stop).await.err())
    });
    Ok(Process {
        roster,
        cluster: options.config.cluster,
        state,
        tcp,
        addresses: clients_at
            .map(|at| ("clients", at))
            .into_iter()
            .chain([("peers", peers_at)])
            .collect(),
        clients,
        admin: admin_at,
        scheme: if options.tls.is_some() { "https" } else { "http" },
        ports: JoinSet::new(),
        stop_ports: watch::channel(false).0,
        stop_effects,
        archive,
        task_failure,
        background,
    })
}

/// Admits the other servers of a restore, and from then on the replacements of members.
async fn admit_members(
    app: Arc<App>,
    options: Options,
    roster: Roster,
    tcp: Arc<Tcp>,
    state: Arc<ProcessState>,
) {
    if restoring::is_unfinished(&options.data) {
        restoring::admission::admit_peers(&app, &options, &roster, &state).await;
    }
    if options.auto_replace {
        auto_replace::admit_replacements(app.program.clone(), roster, tcp, options.config).await;
    }
}

const NO_ADMIN_TOKEN: &str = "the admin port has no token, so a proxy in front of it opens all data and commands to \
    all its callers: set --admin-token-file";

fn serve_clients(
    app: &App,
    options: &Options,
    replica: &AnyReplica,
    listener: TcpListener,
) -> Result<ClientListener, ServeError> {
    let (replica, mut config) = (Arc::downgrade(replica), app.port_config);
    let wanted = options.client_connections.map_or(config.connections_max, usize::from);
    [config.connections_max] = sockets::shared_places([wanted]);
    let launch = PortLaunch {
        id: options.id,
        replica: Box::new(move || replica.upgrade()),
        addresses: options.client_addresses.clone(),
        listener,
        security: options.client_security.clone().unwrap_or_else(ClientSecurity::none),
        config,
    };
    let address = options.clients.clone().unwrap_or_default();
    let failed =
        |error| ServeError::Listen { address, whom: "remote clients", flag: "clients", error };
    app.machine.serve_clients(launch).map_err(failed)
}

/// Like [`start`], and also serves the application's gateway, if it has one.
pub(crate) async fn start_with_gateway(
    mut app: Arc<App>,
    mut options: Options,
    metrics: Option<Metrics>,
    settings: GatewaySettings,
) -> Result<Process, ServeError> {
    let Some(gateway) = app.gateway.clone() else {
        return start(app, options, metrics).await;
    };
    let port = (gateway.open)(&app.program, settings).await?;
    let heartbeat_timeout = options.config.heartbeat_timeout;
    let clients = options.client_connections.map_or(app.port_config.connections_max, usize::from);
    let [clients, places] =
        sockets::shared_places([clients, port.connections + port.spare_connections]);
    let places = places.saturating_sub(port.spare_connections).max(1);
    Arc::make_mut(&mut app).program.open_ports.extend(port.warning);
    options.client_connections = clients.try_into().ok();

    // A start can wait for other servers without a limit. During a quick one, callers wait in the port's backlog.
    let refusing = async {
        sleep(heartbeat_timeout).await;
        port.refuse.await;
        pending().await
    };
    let mut process = tokio::select! {
        biased;
        process = start(app, options, metrics) => process?,
        never = refusing => never,
    };

    let system = (gateway.of_replica)(&process.roster.replica);
    _ = process.state.gateway.set(port.runtime);
    process.addresses.push((port.scheme, port.address));
    let replica = Some((process.roster.replica.clone(), heartbeat_timeout));
    process.ports.spawn((port.serve)(system, replica, places, process.stop_ports.subscribe()));
    Ok(process)
}

/// Starts the replica of a process whose ports are open.
struct Launcher<'a> {
    app: &'a App,
    options: &'a Options,
    tcp: &'a Arc<Tcp>,
    state: &'a ProcessState,
    live: Live,
    journal: Journal,
}

impl Launcher<'_> {
    async fn start(&self, entry: Entry) -> Result<(Roster, Option<WriterThread>), ServeError> {
        let options = self.options;
        let members: Vec<_> = options.peers.iter().map(|peer| peer.id).collect();
        let others: Vec<_> = members.iter().copied().filter(|id| *id != options.id).collect();
        // A replica that has been a member reads its group from its directory, even if it is the only member.
        if !options.join.is_empty() && !others.is_empty() {
            return self.launch(Start::Join(others)).await;
        }
        match &entry {
            Entry::Joiner => return self.join_restored_group(others).await,
            Entry::Orphan(ways_forward) => self.state.explain_admission(&format!(
                "{ways_forward}. If the group still runs, {}",
                options.admission()
            )),
            Entry::Member | Entry::Unknown => {}
        }

        let has_group = entry == Entry::Member;
        let knows_group = !has_group && marker::exists(&options.data)?;
        if !knows_group && (has_group || !options.auto_replace) {
            return self.launch(Start::Found(members)).await;
        }
        if knows_group {
            let marker = marker::path(&options.data);
            if others.is_empty() {
                return Err(DirectoryError::GroupExists { marker }.into());
            }
            warn!(
                "an earlier start found that the group exists, so this replica does not found a new one. To \
                 give up the data of that group, stop the replica and delete {}",
                marker.display()
            );
        } else if !options.no_new_group && entry == Entry::Unknown {
            let (roster, archive) = self.launch(Start::Found(members)).await?;
            if !auto_replace::finds_group(&roster.replica).await {
                return Ok((roster, archive));
            }
            marker::write(&options.data)?;
            self.state.enter(Phase::Starting);
            warn!(
                "the error above is expected with --auto-replace: the group exists, and this directory is \
                 new. If the replica's volume is only not mounted, stop the replica and mount it"
            );
        }
        let admission = if options.auto_replace {
            options.admission()
        } else {
            format!("run `members replace {0} {0}` at the primary", options.id.0)
        };
        let admission = self.app.program.message(&admission);
        warn!(
            "the directory holds no group, so this replica asks the others to admit it: {admission}"
        );
        self.launch(Start::Join(others)).await
    }

    async fn join_restored_group(
        &self,
        others: Vec<ReplicaId>,
    ) -> Result<(Roster, Option<WriterThread>), ServeError> {
        let id = self.options.id.0;
        let advice = format!(
            "another server has data, so this one restores nothing, and asks to join it. If that server has just \
             restored the group, it admits this one. Otherwise this one needs --auto-replace or `members replace {id} {id}`. \
             To restore instead, stop all servers, and empty all their data directories"
        );
        info!("{}", self.app.program.message(&advice));
        self.state.explain_admission(&advice);
        self.launch(Start::Join(others)).await
    }

    async fn launch(&self, group: Start) -> Result<(Roster, Option<WriterThread>), ServeError> {
        let Options { id, config, data, durability, peers, peer_security, .. } = self.options;
        let log = FileLog::new(data).durability(durability.0);
        let writer = self.options.archive.as_ref().map(|archive| archive.writer(config));
        if let Some(writer) = &writer {
            self.state.show_archive(writer.watch());
            self.live.show_archive(*id, writer.watch());
        }

        let launch = Launch {
            id: *id,
            group,
            config: config.clone(),
            log,
            journal: self.journal.clone(),
            effects: self.app.effect_functions(),
            archive: writer,
        };
        let Launched { replica, writing } = self.app.machine.start(launch, self.tcp).await?;
        let archive = writing.map(WriterThread::spawn).transpose().map_err(ServeError::Threads)?;

        if peer_security.as_ref().is_some_and(|it| !it.is_optional()) {
            let failed =
                |error| StorageError::new(format!("cannot write into {}: {error}", data.display()));
            secrets::mark(data).map_err(failed).map_err(ReplicaError::from)?;
        }
        self.state.enter(Phase::Running(replica.clone()));
        let roster =
            Roster::of(replica).at(peers.iter().map(|peer| (peer.id, peer.address.clone())));
        let roster = roster
            .asking_as(self.options.tcp(peers.iter().map(|peer| peer.id)))
            .over(self.tcp.clone());
        self.live.show(Group::Member(Box::new(roster.clone())));
        Ok((roster, archive))
    }
}

/// Logs each refused handshake once, because it takes an operator to fix the settings. Runs until dropped.
async fn log_refusals(tcp: Arc<Tcp>) {
    let mut logged: HashMap<ReplicaId, String> = HashMap::new();
    let mut times = interval(REFUSALS_INTERVAL);
    loop {
        times.tick().await;
        for (peer, refusal) in refusals(&tcp) {
            if logged.get(&peer) != Some(&refusal) {
                warn!(peer = peer.0, "{refusal}");
                logged.insert(peer, refusal);
            }
        }
    }
}

pub(crate) async fn listen(
    address: &str,
    whom: &'static str,
    flag: &'static str,
) -> Result<(TcpListener, SocketAddr), ServeError> {
    let failed = |error| ServeError::Listen { address: address.to_owned(), whom, flag, error };
    let listener = sockets::listen(address).await.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    Ok((listener, bound))
}

/// Returns a warning for each port that is open to other machines and not fully protected.
fn exposure(
    [peers, admin]: [SocketAddr; 2],
    options: &Options,
) -> impl Iterator<Item = (SocketAddr, &'static str)> {
    let tls = options.tls.as_ref();
    let to_replicas = match &options.peer_security {
        Some(security) if !security.is_optional() => None,
        Some(_) => Some(
            "the peer port is open to other machines and still accepts unauthenticated peers: restart \
             without --peer-security-optional once all replicas have a secret or certificate",
        ),
        None => Some(
            "the peer port is open to other machines without authentication, so anyone who reaches it can \
             change the data: set --peer-secret-file",
        ),
    };
    let to_people = match tls {
        Some(tls) if tls.asks_for_certificates() => None,
        _ => Some(
            "the admin port is open to other machines without authentication, so anyone who reaches it can \
             see the status of the group, but not its data",
        ),
    };
    let ports = [(peers, to_replicas), (admin, to_people)];
    ports
        .into_iter()
        .filter(|(address, _)| !address.ip().is_loopback())
        .filter_map(|(at, what)| Some((at, what?)))
}

/// Returns a warning if others than the intended clients can get at the data.
fn client_exposure(
    address: Option<SocketAddr>,
    options: &Options,
) -> Option<(SocketAddr, &'static str)> {
    let address = address?;
    let is_admin_guarded = options.admin_token.is_some()
        || options.admin_password.is_some()
        || options.tls.as_ref().is_some_and(|tls| tls.asks_for_certificates());
    let warning = match options.client_security {
        None if !address.ip().is_loopback() => {
            "the client port is open to other machines without authentication, so anyone who reaches it can \
             read and change the data: set --client-secret-file"
        }
        Some(_) if !is_admin_guarded => {
            "the client port is protected, but any program on this machine can download the data from the \
             admin port: set --admin-token-file"
        }
        _ => return None,
    };
    Some((address, warning))
}

#[cfg(test)]
mod tests;
