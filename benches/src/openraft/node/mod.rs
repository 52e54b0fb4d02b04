//! One member of an openraft 0.9 group, as a process that `failover` can kill.
//!
//! The log and state are in memory, so a killed member forgets its votes. It must not rejoin its group, so
//! `failover` restarts all members.

mod clients;
mod peers;
mod wire;

use super::v0_9::{Log, Machine, Types};
use openraft_0_9::{Config, Raft};
use peers::Peers;
use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};
use tokio::net::TcpListener;

/// The id, addresses and timers of a member.
#[derive(Debug, clap::Args)]
pub struct Options {
    #[arg(long)]
    id: u64,
    /// The address for clients, which use a small subset of the Redis protocol.
    #[arg(long)]
    clients: SocketAddr,
    /// The peer address of each member, in the order of their ids.
    #[arg(long)]
    peer: Vec<SocketAddr>,
    #[arg(long)]
    heartbeat_ms: u64,
    /// The minimum election timeout. The timeout is drawn between this and the maximum.
    #[arg(long)]
    timeout_min_ms: u64,
    #[arg(long)]
    timeout_max_ms: u64,
}

/// Runs until it is killed. The first member forms the group.
///
/// # Errors
/// The settings are refused, or a port is taken.
pub async fn run(options: Options) -> Result<(), String> {
    let config = Config {
        heartbeat_interval: options.heartbeat_ms,
        election_timeout_min: options.timeout_min_ms,
        election_timeout_max: options.timeout_max_ms,
        ..Config::default()
    };
    let config = Arc::new(config.validate().map_err(|error| error.to_string())?);
    let all: BTreeMap<u64, SocketAddr> = (0..).zip(options.peer).collect();
    let own = *all.get(&options.id).ok_or("this member's id is not among the peers")?;
    let peers = listen(own).await?;
    let clients = listen(options.clients).await?;
    let members = all.keys().copied().collect();
    let started =
        Raft::<Types>::new(options.id, config, Peers(all), Log::default(), Machine::default()).await;
    let raft = started.map_err(|error| error.to_string())?;
    if options.id == 0 {
        let formed: Result<(), _> = raft.initialize::<std::collections::BTreeSet<u64>>(members).await;
        formed.map_err(|error| error.to_string())?;
    }
    tokio::select! {
        ended = peers::serve(peers, raft.clone()) => ended,
        ended = clients::serve(clients, raft.clone()) => ended,
    }
    .map_err(|error| error.to_string())
}

async fn listen(at: SocketAddr) -> Result<TcpListener, String> {
    TcpListener::bind(at).await.map_err(|error| format!("cannot listen on {at}: {error}"))
}
