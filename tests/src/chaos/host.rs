//! Hosts a state machine in a replica process of this binary, with the flags, probes and membership commands
//! of `vsr-kv serve` that `chaos` uses.

use super::{
    Fallible,
    front::{self, Answer, Request},
    table::Value,
};
use serde_json::json;
use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};
use tokio::{net::TcpListener, time::sleep};
use vsr_actor::{
    ChangeError, Config, DnsAddresses, ErrorChain, FileLog, Handle, Place, Record, ReplicaBuilder,
    ReplicaError, ReplicaId, StateMachine, Tcp, TcpConfig, identify_for,
    vsr_core::{ClusterId, StopReason},
};

/// The event of a snapshot or a checkpoint.
pub(super) const SNAPSHOT_TAKEN: &str = "vsr.snapshot.taken";

type Peer = (ReplicaId, String);

#[derive(Debug, clap::Args)]
pub(super) struct Host {
    #[arg(long)]
    id: u32,
    #[arg(long)]
    cluster_id: u64,
    #[arg(long, value_parser = peer)]
    peer: Vec<Peer>,
    #[arg(long)]
    join: Vec<String>,
    #[arg(long)]
    listen: SocketAddr,
    /// The port for membership commands, and for the requests that use no remote client.
    #[arg(long)]
    redis: SocketAddr,
    #[arg(long)]
    admin: SocketAddr,
    #[arg(long)]
    data: PathBuf,
    #[arg(long)]
    pub(super) threads: usize,
    #[arg(long)]
    snapshot_interval: u64,
    #[arg(long, value_parser = humantime::parse_duration)]
    heartbeat_interval: Duration,
    #[arg(long, value_parser = humantime::parse_duration)]
    heartbeat_timeout: Duration,
    #[arg(long, value_parser = humantime::parse_duration)]
    deadline: Duration,
}

fn peer(text: &str) -> Result<Peer, String> {
    let (id, address) = text.split_once('=').ok_or("expected ID=ADDRESS")?;
    Ok((replica_id(id)?, address.to_owned()))
}

fn replica_id(text: &str) -> Result<ReplicaId, String> {
    text.parse().map(ReplicaId).map_err(|_| format!("ERR {text} is not a replica id"))
}

impl Host {
    /// Answers commands and probes until `stop` completes, or until the replica is removed or fails.
    pub(super) async fn serve<M: StateMachine, F: Future<Output = Answer> + Send + 'static>(
        &self,
        replica: &Handle<M>,
        answer: impl Fn(Request) -> F + Clone + Send + Sync + 'static,
        stop: impl Future<Output = ()>,
    ) -> Fallible {
        let commands = TcpListener::bind(self.redis).await?;
        let commanded = replica.clone();
        let peers = Arc::new(self.peer.clone());
        let answer =
            move |request| route(commanded.clone(), peers.clone(), request, answer.clone());

        let probes = TcpListener::bind(self.admin).await?;
        let probed = replica.clone();
        let page = move |path: &str| match path {
            "/readyz" => {
                probed.status().readiness().map(|()| String::new()).map_err(|why| why.to_string())
            }
            _ => Ok(json!({ "protocol": probed.status().protocol }).to_string()),
        };

        let ended = tokio::select! {
            result = front::serve_commands(commands, answer) => return Ok(result?),
            result = front::serve_probes(probes, page) => return Ok(result?),
            ended = replica.join() => ended,
            () = stop => replica.shutdown().await,
        };
        match ended {
            Ok(()) | Err(ReplicaError::Fenced(StopReason::Removed { .. })) => Ok(()),
            Err(error) => Err(ErrorChain(&error).to_string().into()),
        }
    }

    pub(super) async fn start<M: StateMachine + Default>(
        &self,
        config: Config,
    ) -> Fallible<(Handle<M>, Tcp)> {
        let id = ReplicaId(self.id);
        let mut peers = self.peer.clone();
        while peers.is_empty() {
            for address in &self.join {
                let found = identify_for(address, &TcpConfig::of(&config, id, [])).await;
                peers.extend(found.map(|(_, member)| (member, address.clone())));
            }
            sleep(Duration::from_millis(50)).await;
        }
        let ids: Vec<_> = peers.iter().map(|(id, _)| *id).collect();
        let mut tcp_config =
            TcpConfig::of(&config, id, ids.iter().copied().chain(self.join.first().map(|_| id)));
        tcp_config.retry_max = Duration::from_secs(1);
        tcp_config.newcomers_max = 16;
        let tcp = Tcp::listen(
            TcpListener::bind(self.listen).await?,
            tcp_config,
            DnsAddresses::new(peers),
        )?;
        let builder = if self.join.is_empty() {
            ReplicaBuilder::new(id, ids, M::default())
        } else {
            ReplicaBuilder::join(id, ids, M::default())
        };
        let started =
            tcp.start(builder.config(config).observer(log).storage(FileLog::new(&self.data))).await;
        Ok((started.map_err(|error| ErrorChain(&error).to_string())?, tcp))
    }

    pub(super) fn config(&self) -> Config {
        let mut config = Config::default();
        config.cluster = ClusterId(self.cluster_id);
        config.heartbeat_interval = self.heartbeat_interval;
        config.heartbeat_timeout = self.heartbeat_timeout;
        config.client.deadline = self.deadline;
        config.limits.snapshot_interval_ops = self.snapshot_interval;
        config
    }
}

#[cfg(unix)]
pub(super) fn terminated() -> std::io::Result<impl Future<Output = ()>> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut signals = signal(SignalKind::terminate())?;
    Ok(async move {
        signals.recv().await;
    })
}

#[cfg(not(unix))]
pub(super) fn terminated() -> std::io::Result<impl Future<Output = ()>> {
    Ok(std::future::pending())
}

fn log(record: &Record<'_>) {
    if record.definition().is_for_operators() || record.name() == SNAPSHOT_TAKEN {
        let time = humantime::format_rfc3339_millis(SystemTime::now());
        println!("{time} {} {:?}", record.name(), record.event);
    }
}

/// Executes a membership command, or passes any other request to `answer`.
async fn route<F: Future<Output = Answer>>(
    replica: Handle<impl StateMachine>,
    peers: Arc<Vec<Peer>>,
    request: Request,
    answer: impl FnOnce(Request) -> F,
) -> Answer {
    match request {
        Request::Other(words) if words.first().is_some_and(|name| name.starts_with("VSR.")) => {
            reconfigure(&replica, &peers, &words).await.map(|()| vec![Value::Ok])
        }
        request => answer(request).await,
    }
}

/// Executes one of `vsr-kv`'s membership commands.
async fn reconfigure(
    replica: &Handle<impl StateMachine>,
    peers: &[Peer],
    words: &[String],
) -> Result<(), String> {
    let now = replica.members().now;
    // A replica that joins learns the addresses of the others from the membership.
    let members = peers.iter().filter(|(id, _)| now.everybody().any(|member| member.id == *id));
    let change =
        members.fold(now.change(), |change, (id, address)| change.at(*id, address.clone()));
    let change = match *words.iter().map(String::as_str).collect::<Vec<_>>() {
        ["VSR.ADD", id, address] => change.learner(replica_id(id)?, Place::from(address)),
        ["VSR.PROMOTE", id] => change.voter(replica_id(id)?),
        ["VSR.REMOVE", id] => change.without(replica_id(id)?),
        ["VSR.REPLACE", old, new] => change.instead_of(replica_id(old)?, replica_id(new)?),
        ["VSR.MOVE", id, address] => change.at(replica_id(id)?, address),
        _ => return Err(format!("ERR unknown command {words:?}")),
    };
    replica.change(change).await.map(drop).map_err(|error| match error {
        ChangeError::NotPrimary { .. } => format!("NOTPRIMARY {error}"),
        _ => format!("ERR {error}"),
    })
}
