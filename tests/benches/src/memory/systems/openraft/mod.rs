//! The driver for openraft 0.9. The crate runs its own tasks for the core, each follower and the state machine.
//!
//! As in openraft's own benchmark, the network is a function call on the other replica's handle, a payload
//! has up to 1024 entries, and clients call `client_write` on the leader. Every 100 000 entries a snapshot
//! copies the table and trims the log to 10 000. `initialize` makes replica 0 the leader.

mod entries;
mod storage;

use openraft::{
    OptionalSend, Raft, RaftNetwork, Snapshot, Vote,
    error::{
        Fatal, RPCError, RaftError, RemoteError, ReplicationClosed, StreamingError, Unreachable,
    },
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
    },
};
use std::future::Future;
use storage::{Log, Machine, Types};

const REPLICAS: [u64; 3] = [0, 1, 2];

pub(super) struct Group {
    leader: Raft<Types>,
}

impl super::Running for Group {
    type Client = OneClient;

    async fn start() -> Result<Self, String> {
        let config = openraft::Config {
            // A replica that is briefly starved of CPU time must not be considered dead.
            election_timeout_min: 1000,
            election_timeout_max: 2000,
            max_payload_entries: 1024,
            purge_batch_size: 1024,
            snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(super::LOG_MAX as u64),
            max_in_snapshot_log_to_keep: super::LOG_MAX as u64 / 10,
            ..Default::default()
        };
        let config = std::sync::Arc::new(config.validate().map_err(said)?);
        let router = Router::default();
        let mut replicas = Vec::new();
        for id in REPLICAS {
            let (log, machine) = (Log::default(), Machine::default());
            let replica = openraft::Raft::new(id, config.clone(), router.clone(), log, machine);
            replicas.push(replica.await.map_err(said)?);
        }
        router.replicas.set(replicas.clone()).map_err(|_| "the router was already initialised")?;
        let members = std::collections::BTreeSet::from(REPLICAS);
        replicas[0].initialize(members).await.map_err(said)?;
        for replica in &replicas {
            // The first entry is the list of members, the second the leader's own.
            let wait = replica.wait(Some(std::time::Duration::from_secs(10)));
            wait.applied_index_at_least(Some(1), "initialized").await.map_err(said)?;
        }
        Ok(Self { leader: replicas.swap_remove(0) })
    }

    fn client(&self) -> OneClient {
        OneClient(self.leader.clone())
    }
}

pub(super) struct OneClient(Raft<Types>);

impl crate::workload::Client for OneClient {
    async fn put(&mut self, put: crate::workload::Put) -> Result<u64, String> {
        self.0.client_write(put).await.map(|written| written.data).map_err(said)
    }
}

fn said(error: impl std::fmt::Display) -> String {
    error.to_string()
}

/// Finds the other replicas: all are in this process.
#[derive(Clone, Default)]
struct Router {
    replicas: std::sync::Arc<std::sync::OnceLock<Vec<Raft<Types>>>>,
}

impl openraft::RaftNetworkFactory<Types> for Router {
    type Network = Way;

    async fn new_client(&mut self, target: u64, (): &()) -> Way {
        Way { router: self.clone(), target }
    }
}

struct Way {
    router: Router,
    target: u64,
}

impl Way {
    fn replica(&self) -> Result<&Raft<Types>, std::io::Error> {
        let found =
            self.router.replicas.get().and_then(|replicas| replicas.get(self.target as usize));
        found.ok_or_else(|| std::io::Error::other("the replica has not started yet"))
    }
}

type Refused = RPCError<u64, (), RaftError<u64>>;

impl Way {
    fn reach(&self) -> Result<&Raft<Types>, Unreachable> {
        self.replica().map_err(|error| Unreachable::new(&error))
    }

    fn remote(&self, error: RaftError<u64>) -> Refused {
        RPCError::RemoteError(RemoteError::new(self.target, error))
    }
}

impl RaftNetwork<Types> for Way {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, Refused> {
        self.reach()?.append_entries(rpc).await.map_err(|error| self.remote(error))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<u64>,
        _: RPCOption,
    ) -> Result<VoteResponse<u64>, Refused> {
        self.reach()?.vote(rpc).await.map_err(|error| self.remote(error))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<u64>,
        snapshot: Snapshot<Types>,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<Types, Fatal<u64>>> {
        let installed = self.reach()?.install_full_snapshot(vote, snapshot).await;
        installed.map_err(|error| StreamingError::RemoteError(RemoteError::new(self.target, error)))
    }
}
