//! The code that the drivers for both openraft versions share. It is a macro because their types differ.
//!
//! As in openraft's own benchmark, the network is a function call on the other replica's handle, a payload
//! has up to 1024 entries, and clients call `client_write` on the leader. Every 100 000 entries a snapshot
//! copies the table and trims the log to 10 000. `initialize` makes replica 0 the leader. Clients start once
//! all replicas have applied its first entry, because 0.10 refuses writes until a quorum has confirmed the
//! leader.

/// The group, its client, and the router between its replicas: of the crate, and of the type of a replica's
/// handle.
macro_rules! group {
    ($openraft:ident, $replica:ty) => {
        const REPLICAS: [u64; 3] = [0, 1, 2];

        pub(super) struct Group {
            leader: $replica,
        }

        impl super::Running for Group {
            type Client = OneClient;

            async fn start() -> Result<Self, String> {
                let config = $openraft::Config {
                    // A replica that is briefly starved of CPU time must not be considered dead.
                    election_timeout_min: 1000,
                    election_timeout_max: 2000,
                    max_payload_entries: 1024,
                    purge_batch_size: 1024,
                    snapshot_policy: $openraft::SnapshotPolicy::LogsSinceLast(super::LOG_MAX as u64),
                    max_in_snapshot_log_to_keep: super::LOG_MAX as u64 / 10,
                    ..Default::default()
                };
                let config = std::sync::Arc::new(config.validate().map_err(said)?);
                let router = Router::default();
                let mut replicas = Vec::new();
                for id in REPLICAS {
                    let (log, machine) = (Log::default(), Machine::default());
                    let replica = $openraft::Raft::new(id, config.clone(), router.clone(), log, machine);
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

        pub(super) struct OneClient($replica);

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
            replicas: std::sync::Arc<std::sync::OnceLock<Vec<$replica>>>,
        }

        impl $openraft::RaftNetworkFactory<Types> for Router {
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
            fn replica(&self) -> Result<&$replica, std::io::Error> {
                let found =
                    self.router.replicas.get().and_then(|replicas| replicas.get(self.target as usize));
                found.ok_or_else(|| std::io::Error::other("the replica has not started yet"))
            }
        }
    };
}

pub(super) use group;
