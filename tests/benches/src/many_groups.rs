//! Many groups on three nodes, each a process with TCP, a data directory and default settings.
//!
//! This process only coordinates. A node prints a line when all its groups have applied a request, and exits
//! when its stdin is closed. Threads and file descriptors are read from `/proc`, so this needs Linux.

use crate::{findings::finding, processes::free_ports};
use serde::{Deserialize, Serialize};
use std::{
    collections::HashMap,
    fs,
    io::{self, BufRead, BufReader, Write},
    net::SocketAddr,
    num::NonZeroU64,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};
use tokio::{net::TcpListener, runtime::Runtime, task::JoinSet, time::timeout};
use vsr_actor::{
    Client, Commit, Handle, Node, ReplicaBuilder, ReplicaId, StateMachine, StaticAddresses, Tcp,
    TcpConfig, vsr_core::GroupId,
};
use vsr_benches::{
    callers::{self, Caller, Figures},
    deployment::Fallible,
    results::{Machine, Measured, Results, median},
};

const IDS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];
const KEYS: u64 = 1024;
const TIMEOUT: Duration = Duration::from_secs(120);
/// Long enough for the threads of tokio's blocking pool to exit.
const SETTLE: Duration = Duration::from_secs(12);
/// Long enough for segments to reach their full size in a single group.
const WARM_UP: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Number of groups that are created and restarted. 0 skips this part.
    #[arg(long, default_value_t = 1000)]
    groups: u64,
    /// Numbers of groups that share the callers.
    #[arg(long, value_delimiter = ',', default_value = "1,4,16,100")]
    busy: Vec<NonZeroU64>,
    /// Number of callers, each with one operation in flight.
    #[arg(long, default_value_t = 256)]
    callers: usize,
    /// Number of interleaved throughput measurements. 0 skips this part.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Duration of each measurement.
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
    /// The directory for the logs. Default: the temporary directory.
    #[arg(long)]
    directory: Option<PathBuf>,
    /// Write the throughput of each round to this file.
    #[arg(long)]
    json: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct NodeOptions {
    #[arg(long)]
    index: usize,
    #[arg(long, value_delimiter = ',')]
    ports: Vec<u16>,
    #[arg(long)]
    directory: PathBuf,
    /// The number of groups to create. Without it, the stored groups are reopened.
    #[arg(long)]
    create: Option<u64>,
}

pub(crate) fn run(options: &Options) -> Fallible<()> {
    println!("{}", Machine::this());
    let parent = options.directory.clone().unwrap_or_else(std::env::temp_dir);
    if options.groups > 0 {
        idle(options.groups, tempfile::tempdir_in(&parent)?.path())?;
    }
    let mut measured = vec![Vec::new(); options.busy.len()];
    for _ in 0..options.rounds {
        for (groups, measured) in options.busy.iter().zip(&mut measured) {
            let directory = tempfile::tempdir_in(&parent)?;
            let mut nodes = Nodes::start(directory.path(), &free_ports(3)?, Some(groups.get()))?;
            nodes.await_ready()?;
            measured.push(nodes.measure(options.callers, options.seconds)?);
        }
    }
    for (groups, measured) in options.busy.iter().zip(&measured).filter(|_| options.rounds > 0) {
        let of = |figure: fn(&Figures) -> f64| median(measured.iter().map(figure).collect());
        println!(
            "{groups:>4} groups, {} callers: {:>7.0} writes/s, p50 {:.1} ms, p99 {:.1} ms",
            options.callers,
            of(|it| it.operations as f64 / it.seconds),
            of(|it| it.p50_us / 1e3),
            of(|it| it.p99_us / 1e3),
        );
    }
    let Some(file) = &options.json else { return Ok(()) };
    let rounds = options.busy.iter().zip(&measured).flat_map(|(groups, rounds)| {
        (1..).zip(rounds).map(move |(round, figures)| Measured {
            bench: "many-groups".into(),
            system: "vsr".into(),
            parameters: [("groups".into(), groups.to_string())].into(),
            figures: [(
                "operations_per_second".into(),
                figures.operations as f64 / figures.seconds,
            )]
            .into(),
            round,
        })
    });
    Ok(Results { machine: Machine::this(), measured: rounds.collect() }.write(file)?)
}

/// Creates the groups, kills the nodes, and restarts them.
fn idle(groups: u64, directory: &Path) -> Fallible<()> {
    let ports = free_ports(3)?;
    for (what, create) in [("created", Some(groups)), ("restarted after kill -9", None)] {
        let began = Instant::now();
        let mut nodes = Nodes::start(directory, &ports, create)?;
        let threads = nodes.await_ready()?;
        let seconds = began.elapsed().as_secs_f64();
        finding(
            &format!("{groups} groups {what}"),
            &format!("{seconds:.1} s, with at most {threads} threads per node"),
        );

        thread::sleep(SETTLE);
        let first = nodes.0[0].id();
        let cost = format!(
            "{} threads per node; {:.1} file descriptors and {} KiB of disk per replica",
            count(first, "task"),
            count(first, "fd") as f64 / groups as f64,
            allocated(&directory.join("node-0"))? / groups / 1024
        );
        finding("idle after that", &cost);
    }
    Ok(())
}

/// Counts the entries of a directory in `/proc`.
fn count(process: u32, directory: &str) -> usize {
    fs::read_dir(format!("/proc/{process}/{directory}")).map_or(0, Iterator::count)
}

/// Returns the bytes that the file system has allocated for a file or a tree.
fn allocated(path: &Path) -> io::Result<u64> {
    let metadata = fs::metadata(path)?;
    let below = match metadata.is_dir() {
        true => {
            fs::read_dir(path)?.map(|entry| allocated(&entry?.path())).sum::<io::Result<_>>()?
        }
        false => 0,
    };
    Ok(metadata.blocks() * 512 + below)
}

/// The three processes. Dropping this kills them.
struct Nodes(Vec<Child>);

impl Nodes {
    fn start(directory: &Path, ports: &[u16], create: Option<u64>) -> Fallible<Self> {
        let mut nodes = Self(Vec::new());
        for index in 0..IDS.len() {
            let mut command = Command::new(std::env::current_exe()?);
            command.args(["many-groups-node", &format!("--index={index}"), "--directory"]);
            command.arg(directory.join(format!("node-{index}")));
            command.args(ports.iter().map(|port| format!("--ports={port}")));
            command.args(create.map(|groups| format!("--create={groups}")));
            nodes.0.push(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        }
        Ok(nodes)
    }

    /// Waits until all groups have applied a request. Returns the most threads that a node was seen to have.
    fn await_ready(&mut self) -> Fallible<usize> {
        let ids: Vec<_> = self.0.iter().map(Child::id).collect();
        let (done, is_done) = mpsc::channel::<()>();
        let sampler = thread::spawn(move || {
            let mut most = 0;
            while is_done.recv_timeout(Duration::from_millis(50)) == Err(RecvTimeoutError::Timeout)
            {
                most = ids.iter().map(|id| count(*id, "task")).fold(most, usize::max);
            }
            most
        });
        self.0.iter_mut().try_for_each(|node| receive(node).map(drop))?;
        drop(done);
        Ok(sampler.join().map_err(|_| "counting the threads panicked")?)
    }

    /// Runs the callers on the first node, which is the primary of every new group.
    fn measure(&mut self, callers: usize, seconds: f64) -> Fallible<Figures> {
        let first = &mut self.0[0];
        writeln!(first.stdin.as_mut().ok_or("a node has no stdin")?, "[{callers}, {seconds}]")?;
        Ok(serde_json::from_str(&receive(first)?)?)
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        // A node may have exited already.
        self.0.iter_mut().for_each(|node| drop(node.kill()));
        self.0.iter_mut().for_each(|node| drop(node.wait()));
    }
}

fn receive(node: &mut Child) -> Fallible<String> {
    let stdout = node.stdout.as_mut().ok_or("a node has no stdout")?;
    Ok(BufReader::new(stdout).lines().next().ok_or("a node has exited")??)
}

#[derive(Default, Serialize, Deserialize)]
struct Table(HashMap<u64, String>);

impl StateMachine for Table {
    type Operation = (u64, String);
    type Reply = ();

    fn handle_commit(&mut self, _: &Commit, (key, value): (u64, String)) {
        self.0.insert(key, value);
    }
}

struct Putting(Client<Table>);

impl Caller for Putting {
    async fn call(&mut self, random: u64) -> Result<(), String> {
        self.0.request((random % KEYS, "v".repeat(64))).await.map_err(|error| error.to_string())
    }
}

/// Runs one node, and measures for each line on stdin.
pub(crate) fn node(options: &NodeOptions) -> Fallible<()> {
    let runtime = Runtime::new()?;
    let started = runtime.block_on(async { timeout(TIMEOUT, start(options)).await });
    let (_tcp, _node, replicas) =
        started.map_err(|_| format!("the groups are not ready after {TIMEOUT:?}"))??;
    println!("ready");
    for line in io::stdin().lines() {
        let (callers, seconds): (usize, f64) = serde_json::from_str(&line?)?;
        let measurement = async {
            tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
            Ok(())
        };
        let callers =
            replicas.iter().cycle().take(callers).map(|replica| Putting(replica.client()));
        let run =
            async { callers::run_during(callers.collect(), WARM_UP, measurement, None).await };
        println!("{}", serde_json::to_string(&runtime.block_on(run)?.0)?);
    }
    Ok(())
}

async fn start(options: &NodeOptions) -> Fallible<(Tcp, Node, Vec<Handle<Table>>)> {
    let id = IDS[options.index];
    let addresses: Vec<_> =
        options.ports.iter().map(|port| SocketAddr::from(([127, 0, 0, 1], *port))).collect();
    let listener = TcpListener::bind(addresses[options.index]).await?;
    let peers = StaticAddresses::new(IDS.into_iter().zip(addresses));
    let tcp = Tcp::listen(listener, TcpConfig::new(id, IDS).many_groups(), peers)?;
    let node = Node::new(id, tcp.transport()).data_dir(&options.directory);
    tcp.deliver_to(&node);
    let mut groups = JoinSet::new();
    if let Some(count) = options.create {
        for group in (0..count).map(GroupId) {
            let node = node.clone();
            groups.spawn(async move {
                let started =
                    node.start(group, ReplicaBuilder::new(id, IDS, Table::default())).await;
                apply(started.map_err(|error| error.to_string())?, KEYS).await
            });
        }
    } else {
        let reopened = node.reopen(|stored| stored.builder(Table::default())).await?;
        if let Some(error) = reopened.errors.into_iter().next() {
            return Err(error.into());
        }
        groups.extend(reopened.replicas.into_values().map(|replica| apply(replica, KEYS + 1)));
    }
    let mut replicas = Vec::new();
    while let Some(replica) = groups.join_next().await {
        replicas.push(replica??);
    }
    Ok((tcp, node, replicas))
}

/// Waits until the replica has applied a write of `key`, which it requests if it is the primary.
async fn apply(replica: Handle<Table>, key: u64) -> Result<Handle<Table>, String> {
    let (client, mut watch) = (replica.client(), replica.watch_status());
    loop {
        let status = watch.latest();
        if status.is_ready() {
            if status.protocol.is_primary && client.request((key, String::new())).await.is_ok() {
                return Ok(replica);
            }
            if client
                .read_stale(move |table| table.0.contains_key(&key))
                .await
                .is_ok_and(|it| it.value)
            {
                return Ok(replica);
            }
        }
        watch.next().await.ok_or_else(|| format!("a replica has stopped: {}", replica.status()))?;
    }
}
