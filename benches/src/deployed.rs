//! The library as it is deployed: three processes, TCP, a `FileLog` each, plain serde types and default
//! settings. The callers run in the primary's process and use `Client::request`, or in a fourth process,
//! where they share one `RemoteClient`.
//!
//! The primary's process starts the others and talks to them in lines over stdin and stdout. A backup exits
//! when its stdin is closed, so it cannot outlive the primary.

use crate::{
    callers::{self, Figures},
    rounds::{OURS, Rounds, Subject, current_binary},
    workload::{Client, Put, Table},
};
use serde::{Deserialize, Serialize};
use std::{
    error::Error,
    io::{self, BufRead, BufReader, Write},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};
use tokio::{net::TcpListener, runtime::Runtime, time::timeout};
use vsr_actor::{
    ClientListener, ClientPort, ClientSecurity, Commit, FileLog, Handle, RemoteClient, ReplicaBuilder,
    ReplicaId, StateMachine, StaticAddresses, Tcp, TcpConfig, ViewNumber,
};

/// The first replica is the primary of a new group.
const IDS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];
/// The limit for forming the group, and for a backup to catch up at the end.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The name of the measurements with the callers in a fourth process.
const REMOTE: &str = "vsr, remote callers";

type Fallible<T> = Result<T, Box<dyn Error>>;

#[derive(Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    rounds: Rounds,
    /// Where the replicas keep their logs: the disk that is measured.
    #[arg(long, default_value = ".")]
    directory: PathBuf,
}

#[derive(Debug, clap::Args)]
pub struct Primary {
    #[arg(long)]
    directory: PathBuf,
    #[arg(long)]
    clients: usize,
    #[arg(long)]
    seconds: f64,
    /// Runs the callers in a fourth process.
    #[arg(long)]
    remote: bool,
}

#[derive(Debug, clap::Args)]
pub struct Callers {
    /// The primary's client port.
    #[arg(long)]
    address: String,
    #[arg(long)]
    clients: usize,
    #[arg(long)]
    seconds: f64,
}

#[derive(Debug, clap::Args)]
pub struct Backup {
    #[arg(long)]
    directory: PathBuf,
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=2))]
    index: u8,
}

#[derive(Default, Serialize, Deserialize)]
struct Store(Table);

impl StateMachine for Store {
    type Operation = Put;
    type Reply = u64;

    fn handle_commit(&mut self, _: &Commit, put: Put) -> u64 {
        self.0.put(&put)
    }
}

impl Client for vsr_actor::Client<Store> {
    async fn put(&mut self, put: Put) -> Result<u64, String> {
        self.request(put).await.map_err(|error| error.to_string())
    }
}

impl Client for RemoteClient<Store> {
    async fn put(&mut self, put: Put) -> Result<u64, String> {
        self.request(put).await.map_err(|error| error.to_string())
    }
}

/// Measures a new group for each number of callers in each round, and prints the results.
///
/// # Errors
/// A request failed, a replica did not apply every operation, or the view changed.
pub fn run(options: &Options) -> Result<(), String> {
    println!("3 processes, TCP, FileLog; Put {{ 16-byte key, 64-byte value }} over 16 384 keys");
    println!("CPU time is that of the callers' process, which includes the primary unless they are remote");
    let arguments = vec!["deployed-primary".into(), "--directory".into(), options.directory.clone().into()];
    let mut subjects = vec![Subject::new(OURS, arguments)?];
    if options.rounds.against.is_none() {
        let mut remote = Subject { name: REMOTE, ..subjects[0].clone() };
        remote.arguments.push("--remote".into());
        subjects.push(remote);
    }
    let measured = options.rounds.measure("deployed", subjects, &[])?;
    options.rounds.report(measured)
}

/// Runs the primary and its callers once, and prints the figures as JSON.
///
/// # Errors
/// The same as [`run`].
pub fn primary(options: &Primary) -> Fallible<()> {
    let directory = tempfile::tempdir_in(&options.directory)?;
    let runtime = Runtime::new()?;
    let listeners = runtime.block_on(Listeners::bind())?;
    let mut backups =
        [BackupProcess::start(1, directory.path())?, BackupProcess::start(2, directory.path())?];
    let [second, third] = [backups[0].receive()?, backups[1].receive()?];
    let addresses = [listeners.addresses()?, serde_json::from_str(&second)?, serde_json::from_str(&third)?];
    for backup in &mut backups {
        backup.send(&serde_json::to_string(&addresses)?)?;
    }
    let replica = runtime.block_on(Replica::start(IDS[0], listeners, addresses, directory.path()))?;
    for backup in &mut backups {
        backup.receive()?;
    }
    if !replica.handle.status().protocol.is_primary {
        return Err("the view changed while the group was starting".into());
    }

    let (figures, acknowledged) = if options.remote {
        run_remote_callers(addresses[0].clients, options)?
    } else {
        let clients = vec![replica.handle.client(); options.clients];
        runtime.block_on(callers::run(clients, Duration::try_from_secs_f64(options.seconds)?, None))?
    };

    runtime.block_on(replica.check(acknowledged))?;
    for backup in &mut backups {
        backup.send(&acknowledged.to_string())?;
        backup.receive()?;
    }
    runtime.block_on(replica.handle.shutdown())?;
    println!("{}", serde_json::to_string(&figures)?);
    Ok(())
}

/// Returns the figures of a process that runs [`remote_callers`], and its number of replies.
fn run_remote_callers(
    address: SocketAddr,
    Primary { clients, seconds, .. }: &Primary,
) -> Fallible<(Figures, u64)> {
    let flags =
        [format!("--address={address}"), format!("--clients={clients}"), format!("--seconds={seconds}")];
    let output = Command::new(current_binary()?)
        .arg("deployed-callers")
        .args(flags)
        .stderr(Stdio::inherit())
        .output()?;
    if !output.status.success() {
        return Err(format!("the callers' process failed: {}", output.status).into());
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Runs the callers for [`primary`], and prints their results as JSON.
///
/// # Errors
/// The primary cannot be reached, or a request failed.
pub fn remote_callers(options: &Callers) -> Fallible<()> {
    let runtime = Runtime::new()?;
    let connect = RemoteClient::<Store>::connect([options.address.as_str()], ClientSecurity::none());
    let clients = vec![runtime.block_on(connect)?; options.clients];
    let load = callers::run(clients, Duration::try_from_secs_f64(options.seconds)?, None);
    println!("{}", serde_json::to_string(&runtime.block_on(load)?)?);
    Ok(())
}

/// Runs a backup for [`primary`].
///
/// # Errors
/// The replica did not start or did not apply every operation, or the view changed.
pub fn backup(options: &Backup) -> Fallible<()> {
    let receive = || io::stdin().lines().next().unwrap_or(Err(io::Error::other("the primary has exited")));
    let runtime = Runtime::new()?;
    let listeners = runtime.block_on(Listeners::bind())?;
    println!("{}", serde_json::to_string(&listeners.addresses()?)?);
    let (id, addresses) = (IDS[usize::from(options.index)], serde_json::from_str(&receive()?)?);
    let replica = runtime.block_on(Replica::start(id, listeners, addresses, &options.directory))?;
    println!("ready");
    runtime.block_on(replica.check(receive()?.parse()?))?;
    println!("checked");
    // Stay in the group until the other backup has been checked, too.
    io::stdin().lines().next();
    Ok(())
}

struct Listeners {
    peers: TcpListener,
    clients: TcpListener,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Addresses {
    peers: SocketAddr,
    clients: SocketAddr,
}

impl Listeners {
    async fn bind() -> io::Result<Self> {
        let any = "127.0.0.1:0";
        Ok(Self { peers: TcpListener::bind(any).await?, clients: TcpListener::bind(any).await? })
    }

    fn addresses(&self) -> io::Result<Addresses> {
        Ok(Addresses { peers: self.peers.local_addr()?, clients: self.clients.local_addr()? })
    }
}

struct Replica {
    handle: Handle<Store>,
    first_view: ViewNumber,
    _tcp: Tcp,
    _port: ClientListener,
}

impl Replica {
    /// Starts a replica and waits until it is ready.
    async fn start(
        id: ReplicaId,
        listeners: Listeners,
        addresses: [Addresses; 3],
        directory: &Path,
    ) -> Fallible<Self> {
        let peers = StaticAddresses::new(IDS.into_iter().zip(addresses.map(|it| it.peers)));
        let tcp = Tcp::listen(listeners.peers, TcpConfig::new(id, IDS), peers)?;
        let log = FileLog::new(directory.join(format!("replica-{}", id.0)));
        let handle = tcp.start(ReplicaBuilder::new(id, IDS, Store::default()).storage(log)).await?;
        let port = ClientPort::new(&handle)
            .addresses(move |id| addresses.get(id.0 as usize).map(|it| it.clients.to_string()))
            .listen_on(listeners.clients, ClientSecurity::none())?;
        let ready = async {
            while !handle.status().is_ready() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(TIMEOUT, ready).await.map_err(|_| format!("{id} is not ready after {TIMEOUT:?}"))?;
        Ok(Self { first_view: handle.status().protocol.view, handle, _tcp: tcp, _port: port })
    }

    /// Checks that the replica applied exactly the acknowledged operations, all in one view.
    async fn check(&self, acknowledged: u64) -> Fallible<()> {
        let (id, client) = (self.handle.id(), self.handle.client());
        let mut applied = 0;
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        // A backup learns of the last commit with the next heartbeat.
        while applied < acknowledged && tokio::time::Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(5)).await;
            applied = client.read_stale(|store| store.0.puts).await?.value;
        }
        if applied != acknowledged {
            return Err(
                format!("{id} applied {applied} operations, but {acknowledged} were acknowledged").into()
            );
        }
        if self.handle.status().protocol.view != self.first_view {
            return Err(format!("{id} changed its view during the run; repeat it on an idle machine").into());
        }
        Ok(())
    }
}

struct BackupProcess(Child);

impl BackupProcess {
    fn start(index: u8, directory: &Path) -> Fallible<Self> {
        let mut command = Command::new(current_binary()?);
        command.args(["deployed-backup", "--index", &index.to_string(), "--directory"]).arg(directory);
        Ok(Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?))
    }

    fn send(&mut self, line: &str) -> Fallible<()> {
        Ok(writeln!(self.0.stdin.as_mut().ok_or("a backup has no stdin")?, "{line}")?)
    }

    /// Reads one line. A backup writes one line per line that it receives, so no buffered input is lost.
    fn receive(&mut self) -> Fallible<String> {
        let stdout = self.0.stdout.as_mut().ok_or("a backup has no stdout")?;
        Ok(BufReader::new(stdout).lines().next().ok_or("a backup has exited")??)
    }
}

impl Drop for BackupProcess {
    fn drop(&mut self) {
        // The backup must be gone before its directory is removed. It may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
