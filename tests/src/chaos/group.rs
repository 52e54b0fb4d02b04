//! A group of replica processes, with their directories, ports and peers.

use super::{
    disk::SmallDisk,
    ports::Ports,
    proxy::Network,
    replica::{Replica, tail},
};
use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// How long a replica may take to be ready, the network being bad in between.
pub(super) const READY_WITHIN: Duration = Duration::from_secs(60);

pub(super) struct Group {
    pub(super) root: PathBuf,
    pub(super) replicas: Vec<Replica>,
    pub(super) network: Arc<Network>,
    pub(super) small_disks: BTreeMap<usize, SmallDisk>,
    _ports: Ports,
}

/// How the replicas are started.
pub(super) struct Setting<'a> {
    pub(super) program: &'a Path,
    pub(super) root: &'a Path,
    pub(super) replicas: usize,
    pub(super) seed: u64,
    /// Operations between two snapshots.
    pub(super) snapshot_interval: u64,
    /// Replicas whose disks can be filled, if the system lets us mount.
    pub(super) small_disks: &'a [usize],
}

impl Group {
    /// Makes directories, proxies and small disks. Nothing runs yet. The second value is why there are no
    /// small disks.
    pub(super) async fn new(setting: Setting<'_>) -> io::Result<(Self, Option<String>)> {
        let Setting { program, root, replicas, seed, snapshot_interval, small_disks } = setting;
        fs::create_dir_all(root)?;
        let ports = Ports::reserve(replicas * 3)?;
        let addresses = ports.addresses.clone();
        let listen = &addresses[..replicas];
        let network = Arc::new(Network::start(listen, seed).await?);
        let small = BTreeMap::new();
        let mut group = Self {
            root: root.to_owned(),
            replicas: Vec::new(),
            network,
            small_disks: small,
            _ports: ports,
        };
        let mut why_not = None;
        for id in 0..replicas {
            let mut data = root.join(format!("replica-{id}"));
            if small_disks.contains(&id) {
                match SmallDisk::mount(&data) {
                    Ok(disk) => {
                        group.small_disks.insert(id, disk);
                        data = data.join("data");
                    }
                    Err(error) => why_not = Some(error.to_string()),
                }
            }
            let (redis, admin) = (addresses[replicas + id], addresses[2 * replicas + id]);
            let mut arguments = common_flags(id, redis, admin, &data, snapshot_interval);
            let mut flag = |name: &str, value: &dyn ToString| {
                arguments.extend([name.into(), value.to_string().into()]);
            };
            for peer in 0..replicas {
                flag("--peer", &format!("{peer}={}", group.network.address(peer)));
            }
            flag("--listen", &listen[id]);
            flag("--cluster-id", &1);
            let log = root.join(format!("replica-{id}.log"));
            group.replicas.push(Replica {
                program: program.to_owned(),
                arguments,
                data,
                log,
                redis,
                admin,
                child: None,
            });
        }
        Ok((group, why_not))
    }

    pub(super) fn start_all(&mut self) -> io::Result<()> {
        self.replicas
            .iter_mut()
            .filter(|replica| replica.child.is_none())
            .try_for_each(Replica::start)
    }

    /// As if the power were gone.
    pub(super) async fn kill_all(&mut self) -> io::Result<()> {
        // First all signals, then the waiting.
        for replica in &mut self.replicas {
            if let Some(child) = &mut replica.child {
                child.start_kill()?;
            }
        }
        for replica in &mut self.replicas {
            replica.kill().await?;
        }
        Ok(())
    }

    /// Ends a replica in order, and starts it again.
    pub(super) async fn restart(&mut self, id: usize) -> Result<(), String> {
        let replica = &mut self.replicas[id];
        replica.terminate().await.map_err(|problem| format!("replica {id} {problem}"))?;
        replica.start().map_err(|error| error.to_string())?;
        self.ready(id).await
    }

    /// Waits until all are ready; how long that took.
    pub(super) async fn all_ready(&mut self) -> Result<Duration, String> {
        let began = std::time::Instant::now();
        for id in 0..self.replicas.len() {
            self.ready(id).await?;
        }
        Ok(began.elapsed())
    }

    pub(super) async fn ready(&mut self, id: usize) -> Result<(), String> {
        let replica = &mut self.replicas[id];
        match replica.ready(READY_WITHIN).await {
            Ok(_) => Ok(()),
            Err(message) => Err(format!(
                "replica {id}: {message}; the end of its log:\n{}",
                tail(&replica.log, 12)
            )),
        }
    }
}

/// The primary of the highest view that anybody speaks of; the first replica, if nobody is.
pub(super) async fn primary(replicas: &[SocketAddr]) -> usize {
    let mut found = (0, 0);
    for (id, admin) in replicas.iter().enumerate() {
        let Some(status) = super::replica::status(*admin).await else { continue };
        let protocol = &status["protocol"];
        let view = protocol["view"].as_u64().unwrap_or(0);
        if protocol["is_primary"] == true && view >= found.0 {
            found = (view, id);
        }
    }
    found.1
}

/// Returns `serve` and the flags that do not depend on the membership.
pub(super) fn common_flags(
    id: usize,
    redis: SocketAddr,
    admin: SocketAddr,
    data: &Path,
    snapshot_interval: u64,
) -> Vec<OsString> {
    // Every second replica has two threads, so that both runtimes are tested.
    let threads = 1 + id % 2;
    let flags = format!(
        "serve --id {id} --redis {redis} --admin {admin} --snapshot-interval {snapshot_interval} --threads {threads} \
         --heartbeat-interval 50ms --heartbeat-timeout 250ms --deadline 2s --data"
    );
    flags.split(' ').map(OsString::from).chain([data.into()]).collect()
}
