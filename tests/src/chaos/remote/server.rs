//! A replica process with a client port. It takes the flags of `vsr-kv serve` that `chaos` uses.

use super::{
    Fallible, PROCESSES,
    front::{self, Answer, Request, error_text},
    security,
    table::{Read, Table, Value},
};
use serde_json::json;
use std::{net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};
use tokio::{net::TcpListener, time::sleep};
use vsr_actor::{
    ChangeError, ClientPort, Config, DnsAddresses, ErrorChain, FileLog, Handle, Place, Query, ReplicaBuilder,
    ReplicaError, ReplicaId, Tcp, TcpConfig, identify_for,
    vsr_core::{ClusterId, StopReason},
};

type Peer = (ReplicaId, String);

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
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
    #[arg(long)]
    client_port: SocketAddr,
    /// Whether the client port requires TLS.
    #[arg(long)]
    tls: bool,
    /// The address at which clients reach each replica, in the order of their ids.
    #[arg(long)]
    client_address: Vec<String>,
    /// The port for membership commands, and for the final reads, which use no remote client.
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

impl Arguments {
    /// Runs until SIGTERM, or until the replica is removed or fails.
    pub(super) async fn run(self) -> Fallible {
        let terminated = terminated()?;
        let (replica, tcp) = self.start().await?;
        let port = ClientPort::new(&replica)
            .query::<Read>()
            .addresses(move |id| self.client_address.get(id.0 as usize).cloned());
        let listener = port.listen_on(TcpListener::bind(self.client_port).await?, security(self.tls))?;
        let (commanded, probed, peers) = (replica.clone(), replica.clone(), Arc::new(self.peer));
        let answer = move |request| answer(commanded.clone(), peers.clone(), request);
        let page = move |path: &str| match path {
            "/readyz" => probed.status().readiness().map(|()| String::new()).map_err(|why| why.to_string()),
            _ => Ok(json!({ "protocol": probed.status().protocol }).to_string()),
        };
        let (commands, probes) = (TcpListener::bind(self.redis).await?, TcpListener::bind(self.admin).await?);
        let ended = tokio::select! {
            result = front::serve_commands(commands, answer) => return Ok(result?),
            result = front::serve_probes(probes, page) => return Ok(result?),
            ended = replica.join() => ended,
            () = terminated => replica.shutdown().await,
        };
        drop(listener);
        tcp.shutdown().await;
        match ended {
            Ok(()) | Err(ReplicaError::Fenced(StopReason::Removed { .. })) => Ok(()),
            Err(error) => Err(ErrorChain(&error).to_string().into()),
        }
    }

    async fn start(&self) -> Fallible<(Handle<Table>, Tcp)> {
        let (id, config) = (ReplicaId(self.id), self.config());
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
        let tcp = Tcp::listen(TcpListener::bind(self.listen).await?, tcp_config, DnsAddresses::new(peers))?;
        let builder = if self.join.is_empty() {
            ReplicaBuilder::new(id, ids, Table::default())
        } else {
            ReplicaBuilder::join(id, ids, Table::default())
        };
        let started = tcp.start(builder.config(config).storage(FileLog::new(&self.data))).await;
        Ok((started.map_err(|error| ErrorChain(&error).to_string())?, tcp))
    }

    fn config(&self) -> Config {
        let mut config = Config::default();
        config.cluster = ClusterId(self.cluster_id);
        config.heartbeat_interval = self.heartbeat_interval;
        config.heartbeat_timeout = self.heartbeat_timeout;
        config.client.deadline = self.deadline;
        config.limits.snapshot_interval_ops = self.snapshot_interval;
        // Every further client evicts a session.
        config.replicated.sessions_max = PROCESSES as _;
        config.replicated.lease_ms = 100;
        config
    }
}

#[cfg(unix)]
fn terminated() -> std::io::Result<impl Future<Output = ()>> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut signals = signal(SignalKind::terminate())?;
    Ok(async move {
        signals.recv().await;
    })
}

#[cfg(not(unix))]
fn terminated() -> std::io::Result<impl Future<Output = ()>> {
    Ok(std::future::pending())
}

async fn answer(replica: Handle<Table>, peers: Arc<Vec<Peer>>, request: Request) -> Answer {
    match request {
        Request::Read(read) => {
            let values = replica.client().read_linearizable(move |table| table.query(read.clone())).await;
            values.map_err(|error| error_text(&error, error.outcome()))
        }
        Request::Write(_) => Err("ERR only remote clients may write".to_owned()),
        Request::Other(words) => reconfigure(&replica, &peers, &words).await.map(|()| vec![Value::Ok]),
    }
}

/// Executes one of `vsr-kv`'s membership commands.
async fn reconfigure(replica: &Handle<Table>, peers: &[Peer], words: &[String]) -> Result<(), String> {
    let now = replica.members().now;
    // A replica that joins learns the addresses of the others from the membership.
    let members = peers.iter().filter(|(id, _)| now.everybody().any(|member| member.id == *id));
    let change = members.fold(now.change(), |change, (id, address)| change.at(*id, address.clone()));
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
