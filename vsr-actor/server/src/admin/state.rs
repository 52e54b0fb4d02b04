//! The health, readiness and status that the admin port reports, in every phase of the process.

use super::backup_body::BackupBody;
use crate::{
    Program, archive,
    http::IdleTimer,
    program::error_message,
    replica::AnyReplica,
    settings::{Options, Peer, StoredWhen},
    versions::Versions,
};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};
use tokio::time::timeout;
use vsr_actor::{
    ConnectionError, HandshakeError, Health, Members, NotReady, ReplicaId, Tcp, TcpConnection,
    TcpPeer,
    archive::Watch,
    vsr_core::{ClusterId, Membership, Unready},
};

/// How long to wait for a busy replica task to report its state.
const DUMP_TIMEOUT: Duration = Duration::from_secs(2);

/// The phase of the process.
#[derive(Clone, Debug)]
pub(crate) enum Phase {
    /// The server waits for its group, its peers or its archive, for this reason.
    Joining(String),
    /// The directory is being read.
    Starting,
    /// The replica is running, or has stopped by itself.
    Running(AnyReplica),
    /// The replica is shutting down.
    Stopping(AnyReplica),
}

#[derive(Debug)]
pub(crate) struct ProcessState {
    program: Program,
    /// What `/readyz` adds while the replica waits to be admitted.
    admission: Mutex<Option<String>>,
    /// Why the restore that this server has begun is not complete.
    unfinished_restore: Mutex<Option<String>>,
    pub(super) id: ReplicaId,
    cluster: ClusterId,
    peers: Vec<Peer>,
    data: PathBuf,
    durability: StoredWhen,
    /// `None` while `--join` waits for a member: the transport needs the cluster id.
    tcp: Option<Arc<Tcp>>,
    started: Instant,
    phase: Mutex<Phase>,
    archive: Mutex<Option<Watch>>,
    /// The runtime of the gateway, once that is served.
    pub(crate) gateway: OnceLock<tokio::runtime::Handle>,
}

impl ProcessState {
    pub(crate) fn new(program: &Program, options: &Options, tcp: Option<Arc<Tcp>>) -> Self {
        let admission = options.auto_replace.then(|| program.message(&options.admission()));
        Self {
            program: program.clone(),
            admission: Mutex::new(admission),
            unfinished_restore: Mutex::default(),
            id: options.id,
            cluster: options.config.cluster,
            peers: options.peers.clone(),
            data: options.data.clone(),
            durability: options.durability,
            tcp,
            started: Instant::now(),
            gateway: OnceLock::new(),
            phase: Mutex::new(Phase::Starting),
            archive: Mutex::default(),
        }
    }

    pub(crate) fn enter(&self, phase: Phase) {
        *self.phase.lock() = phase;
    }

    /// Replaces the usual advice for a replica that waits to be admitted.
    pub(crate) fn explain_admission(&self, advice: &str) {
        *self.admission.lock() = Some(self.program.message(advice));
    }

    pub(crate) fn show_unfinished_restore(&self, reason: Option<String>) {
        *self.unfinished_restore.lock() = reason;
    }

    pub(crate) fn show_archive(&self, watch: Watch) {
        *self.archive.lock() = Some(watch);
    }

    fn phase(&self) -> Phase {
        // The value is replaced by a single assignment, so it is valid even after a panic.
        self.phase.lock().clone()
    }

    /// Checks liveness. Fails only if the replica has failed.
    pub(crate) fn health(&self) -> Result<(), String> {
        match self.phase() {
            Phase::Running(replica) => match replica.status().health {
                Health::Failed(error) => Err(error_message(&error)),
                _ => Ok(()),
            },
            Phase::Joining(_) | Phase::Starting | Phase::Stopping(_) => Ok(()),
        }
    }

    /// Fails if the functions of routes block all threads of the gateway, which only a restart cures.
    pub(crate) async fn gateway_health(&self) -> Result<(), String> {
        const PATIENCE: std::time::Duration = std::time::Duration::from_secs(3);

        let Some(gateway) = self.gateway.get() else { return Ok(()) };
        let answered = tokio::time::timeout(PATIENCE, gateway.spawn(async {})).await;
        answered.map(drop).map_err(|_| "all threads of the gateway are blocked: look for a route whose function does not return".into())
    }

    /// Checks readiness: whether the replica would answer requests promptly.
    pub(crate) async fn readiness(&self) -> Result<(), String> {
        let replica = match self.phase() {
            Phase::Joining(reason) => return Err(format!("outside: {reason}")),
            Phase::Starting => return Err("starting: the directory is being read".into()),
            Phase::Stopping(_) => return Err("stopping".into()),
            Phase::Running(replica) => replica,
        };
        if let Some(reason) = self.unfinished_restore.lock().clone() {
            return Err(format!("restoring: {reason}"));
        }

        // Wait for the replica's task first: if it does not respond it cannot serve, and if it does, its
        // status is current.
        timeout(DUMP_TIMEOUT, replica.dump()).await.map_err(|_| "busy".to_owned())?.ok();
        replica.status().readiness().map_err(|reason| {
            let mut details = Vec::new();
            if let (NotReady::Protocol(Unready::Forming), Some(tcp)) = (&reason, &self.tcp) {
                details.extend(refusals(tcp).into_iter().map(|(_, refusal)| refusal));
            }
            if let NotReady::Protocol(Unready::Outside) = reason {
                details.extend(self.admission.lock().clone());
            }
            details
                .into_iter()
                .fold(error_message(&reason), |text, detail| format!("{text}; {detail}"))
        })
    }

    /// Creates a backup, and returns it as a response body.
    pub(super) async fn copy(&self, timer: IdleTimer) -> Result<BackupBody, String> {
        match self.phase() {
            Phase::Running(replica) => BackupBody::make(&replica, &self.data, timer).await,
            Phase::Joining(_) | Phase::Starting => {
                Err("the replica is starting: retry, or use another replica".into())
            }
            Phase::Stopping(_) => Err("the replica is stopping: use another replica".into()),
        }
    }

    /// Returns the members and their addresses from the membership, falling back to the flags.
    fn members(&self, now: &Membership) -> Vec<(ReplicaId, Option<String>)> {
        let configured =
            |id| self.peers.iter().find(|peer| peer.id == id).map(|peer| peer.address.clone());
        let place = |id| {
            now.place(id).map(|place| place.replicas.clone()).filter(|place| !place.is_empty())
        };
        let members = now.everybody().map(|it| (it.id, place(it.id).or_else(|| configured(it.id))));
        let first = self.peers.iter().map(|peer| (peer.id, Some(peer.address.clone())));
        if now.members.is_empty() { first.collect() } else { members.collect() }
    }

    /// Returns the JSON of `/status`.
    pub(crate) async fn report(&self) -> Value {
        let ready = self.readiness().await;
        let (phase, replica) = match self.phase() {
            Phase::Joining(_) | Phase::Starting => ("starting", None),
            Phase::Running(replica) => ("running", Some(replica)),
            Phase::Stopping(replica) => ("stopping", Some(replica)),
        };
        let status = replica.as_ref().map(|it| it.status());
        // Only a running replica task can report its internals.
        let inside = match &replica {
            Some(replica) => timeout(DUMP_TIMEOUT, replica.dump()).await.ok().and_then(Result::ok),
            None => None,
        };
        let stalled = inside.as_ref().and_then(|inside| inside.storage_stalled.clone());
        let behind = inside.as_ref().map(|inside| inside.behind.clone());
        // These fields are reported elsewhere in the document.
        let mut inside = json!(inside);
        for field in ["protocol", "behind", "storage_stalled"] {
            inside.as_object_mut().and_then(|inside| inside.remove(field));
        }
        let heard = status
            .as_ref()
            .filter(|status| status.health.is_running())
            .map_or(0, |status| status.protocol.peers);
        let transports = self.tcp.as_deref().map(Tcp::peers).unwrap_or_default();
        let Members { now, fault_tolerance, .. } =
            replica.as_ref().map(|it| it.members()).unwrap_or_default();
        let peers =
            self.members(&now).into_iter().enumerate().filter(|(_, (id, _))| *id != self.id);
        let behind = behind.unwrap_or_default();
        let peers = peers.map(|(place, (id, address))| {
            let transport = transports.iter().find(|transport| transport.id == id);
            let votes = place < now.members.len() || now.members.is_empty();
            let heard = heard >> place & 1 == 1;
            let behind = behind.iter().find(|(of, _)| *of == id).map(|(_, operations)| operations);
            json!({ "id": id, "address": address, "votes": votes, "heard": heard, "behind": behind, "transport": transport })
        });
        json!({
            "version": self.program.version,
            "uptime_seconds": self.started.elapsed().as_secs(),
            "phase": phase,
            "health": status.as_ref().map(|status| status.health.to_string()),
            "ready": ready.is_ok(),
            "not_ready_because": ready.err(),
            "cluster": self.tcp.is_some().then_some(self.cluster),
            "replica": self.id,
            "epoch": now.epoch,
            "versions": replica.as_ref().and_then(|it| Versions::of(it).json(&self.program)),
            "fault_tolerance": fault_tolerance,
            "protocol": status.as_ref().map(|status| status.protocol),
            "inside": inside,
            "peers": peers.collect::<Vec<_>>(),
            "storage": { "directory": self.data, "durability": self.durability.to_string(), "stalled": stalled },
            "archive": self.archive.lock().as_ref().map(|watch| archive::status::json(&watch.report())),
        })
    }
}

/// Returns the peers that are reachable but disconnected because the handshake was refused, with the reasons.
pub(crate) fn refusals(tcp: &Tcp) -> Vec<(ReplicaId, String)> {
    let refusal = |peer: TcpPeer| match (peer.connection, peer.last_error) {
        (TcpConnection::Connected { .. }, _) => None,
        (
            _,
            Some(error @ ConnectionError::Handshake { error: HandshakeError::Refused { .. }, .. }),
        ) => Some((peer.id, error.to_string())),
        _ => None,
    };
    tcp.peers().into_iter().filter_map(refusal).collect()
}
