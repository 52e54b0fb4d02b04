//! `chaos --remote`: all operations go through `RemoteClient`s in separate processes, which fail too.
//!
//! ```text
//! workload ──RESP──▶ client process ──RemoteClient──▶ proxy ──▶ ClientPort of a replica process
//! ```
//!
//! The history is recorded outside the client processes, so the calls that are open when one is killed stay
//! in it with an unknown outcome. Both kinds of process are this binary. They speak enough of `vsr-kv`'s
//! flags and commands to share its faults, workload and checks.

pub(super) mod client;
pub(super) mod server;

use super::{
    Broken, Fallible,
    group::{Group, READY_WITHIN},
    nemesis::text,
    plan::Counts,
    ports::Ports,
    proxy::{Link, Network},
    replica::{Replica, tail},
    workload::{Workload, read_all},
};
use crate::resp_client::{Connection, Reply};
use std::{cell::Cell, fmt, io, net::SocketAddr, time::Duration};
use tokio::time::{sleep, timeout};
use vsr_actor::ClientSecurity;
use vsr_test::Prng;

/// The number of client processes.
const PROCESSES: usize = 3;

/// Returns the credentials of the client ports and their clients.
fn security(has_tls: bool) -> ClientSecurity {
    if has_tls {
        ClientSecurity::shared_secret("the secret of the client ports in chaos")
            .expect("it is long enough")
    } else {
        ClientSecurity::none()
    }
}

/// The client processes, and the network between them and the replicas.
pub(super) struct RemoteClients {
    processes: Vec<Replica>,
    network: Network,
    replicas: usize,
    random: Prng,
    counts: Counts,
    _ports: Ports,
}

impl RemoteClients {
    /// Gives each replica of a group that has not started yet a client port, and prepares the clients.
    pub(super) async fn attach(
        group: &mut Group,
        seed: u64,
        broken: Option<Broken>,
        has_tls: bool,
    ) -> io::Result<Self> {
        let (program, replicas) = (std::env::current_exe()?, group.replicas.len());
        let ports = Ports::reserve(replicas + 2 * PROCESSES)?;
        let (client_ports, own_ports) = ports.addresses.split_at(replicas);
        let network = Network::for_clients(client_ports, seed).await?;
        for (replica, port) in group.replicas.iter_mut().zip(client_ports) {
            replica.arguments[0] = "chaos-replica".into();
            replica.arguments.push(format!("--client-port={port}").into());
            let proxy = |id| format!("--client-address={}", network.address(id)).into();
            replica.arguments.extend((0..replicas).map(proxy));
            replica.arguments.extend(has_tls.then(|| "--tls".into()));
        }
        let process = |(number, &[redis, admin]): (usize, &[SocketAddr; 2])| {
            let mut arguments = vec!["chaos-client".to_owned(), format!("--redis={redis}")];
            arguments.push(format!("--admin={admin}"));
            // Each process has to learn the address of another replica from the group.
            let seeds = (1..replicas).map(|id| network.address((id + number) % replicas));
            arguments.extend(seeds.map(|address| format!("--replica={address}")));
            arguments.extend(broken.map(|broken| format!("--broken={}", broken.name())));
            arguments.extend(has_tls.then(|| "--tls".to_owned()));
            Replica {
                program: program.clone(),
                arguments: arguments.into_iter().map(Into::into).collect(),
                data: group.root.clone(),
                log: group.root.join(format!("client-{number}.log")),
                redis,
                admin,
                child: None,
            }
        };
        let processes = own_ports.as_chunks().0.iter().enumerate().map(process).collect();
        let (random, counts) = (Prng::new(seed ^ 2), Counts::default());
        Ok(Self { processes, network, replicas, random, counts, _ports: ports })
    }

    /// Starts the processes, and returns the addresses at which they accept operations.
    pub(super) async fn start(&mut self) -> Fallible<Vec<SocketAddr>> {
        self.processes.iter_mut().try_for_each(Replica::start)?;
        for process in &mut self.processes {
            process.ready(READY_WITHIN).await.map_err(|problem| about(process, &problem))?;
        }
        Ok(self.processes.iter().map(|process| process.redis).collect())
    }

    /// Injects one fault after another until `is_over` is set. Each fault is undone before the next.
    pub(super) async fn inject_faults(&mut self, is_over: &Cell<bool>) -> Result<(), String> {
        while !is_over.get() {
            sleep(Duration::from_millis(self.random.range(100, 700))).await;
            for process in &mut self.processes {
                if let Some(status) = process.has_ended().map_err(text)? {
                    return Err(about(process, &format!("exited unexpectedly with {status}")));
                }
            }
            let kind = self.fault().await.map_err(text)?;
            self.counts.add(kind);
        }
        Ok(())
    }

    async fn fault(&mut self) -> io::Result<&'static str> {
        let Self { processes, network, replicas, random, .. } = self;
        // Some faults outlast the deadline of a request.
        let millis =
            if random.chance(100) { random.range(2000, 3000) } else { random.range(20, 400) };
        let (lasting, process) =
            (Duration::from_millis(millis), &mut processes[random.index(PROCESSES)]);
        let choice = random.below(100);
        let (kind, to_replicas, to_clients) = match choice {
            0..35 => {
                process.kill().await?;
                sleep(lasting).await;
                return process.start().map(|()| "kill");
            }
            35..45 => {
                process.signal("STOP").await?;
                sleep(lasting).await;
                return process.signal("CONT").await.map(|()| "pause");
            }
            45..70 => ("lost replies", Link::Open, Link::Hole),
            70..80 => ("late requests", Link::Hole, Link::Open),
            80..90 => ("broken connections", Link::Cut, Link::Cut),
            _ => ("loss", Link::Lossy(300), Link::Lossy(300)),
        };
        network.set(|from, _| Some(if from == *replicas { to_replicas } else { to_clients }));
        sleep(lasting).await;
        if to_clients == Link::Hole {
            // The replies that were held back must never arrive, although their requests were executed.
            network.set(|_, _| Some(Link::Cut));
            sleep(Duration::from_millis(20)).await;
        }
        network.heal();
        Ok(kind)
    }

    /// Checks that every process can write and read again once the group is healed. The reads become part of
    /// the history.
    pub(super) async fn check(&self, workload: &Workload) -> Result<(), String> {
        for process in &self.processes {
            let writes = async {
                while !can_write(process.redis).await {
                    sleep(Duration::from_millis(20)).await;
                }
            };
            let problem = |_| about(process, &format!("cannot write within {READY_WITHIN:?}"));
            timeout(READY_WITHIN, writes).await.map_err(problem)?;
            read_all(workload, process.redis, workload.history.keys()).await?;
        }
        Ok(())
    }
}

impl fmt::Display for RemoteClients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{PROCESSES} client processes: {}; {} KiB carried",
            self.counts,
            self.network.bytes() >> 10
        )
    }
}

/// Writes a key that the workload does not use.
async fn can_write(address: SocketAddr) -> bool {
    let asked = async { Connection::open(address).await?.ask(&[&["INCR", "probe"]]).await };
    matches!(asked.await.as_deref(), Ok([Reply::Int(_)]))
}

fn about(process: &Replica, problem: &str) -> String {
    format!(
        "the client process of {}: {problem}\n{}",
        process.log.display(),
        tail(&process.log, 12)
    )
}
