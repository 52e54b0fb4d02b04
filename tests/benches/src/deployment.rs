//! A group as it is deployed: three processes, TCP, a `FileLog` each, and default settings.
//!
//! The primary's process starts the others and talks to them in lines over stdin and stdout. A backup exits
//! when its stdin is closed, so it cannot outlive the primary.

use crate::{
    archiving::{ARCHIVED, ARCHIVED_FIRST, Archiving, archive_in, writer_config},
    rounds::current_binary,
};
use serde::{Deserialize, Serialize};
use std::{
    error::Error,
    io::{self, BufRead, BufReader, Write},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};
use tokio::{net::TcpListener, runtime::Runtime, time::timeout};
use vsr_actor::{
    Appended, ClientListener, ClientPort, ClientSecurity, FileLog, Handle, LogStorage, Persisted,
    ReplicaBuilder, ReplicaId, Stage, StateMachine, StaticAddresses, StorageError, Tcp, TcpConfig,
    ViewNumber,
    archive::Writer,
    vsr_core::{self, Restored},
};

/// The first replica is the primary of a new group.
const IDS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];
/// The limit for forming the group, or for fetching a large state.
const READY_TIMEOUT: Duration = Duration::from_secs(900);
/// A group in a directory with this name keeps its actors in memory.
pub const IN_MEMORY: &str = "in-memory";
/// The limit for a backup to catch up at the end.
pub const TIMEOUT: Duration = Duration::from_secs(30);

pub type Fallible<T> = Result<T, Box<dyn Error>>;

/// The arguments of a subcommand that runs [`serve_backup`].
#[derive(Debug, clap::Args)]
pub struct Backup {
    #[arg(long)]
    directory: PathBuf,
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=2))]
    index: u8,
    /// The addresses of all replicas, after a restart.
    #[arg(long)]
    addresses: Option<String>,
}

/// The primary, which runs in this process, and its two backups. Dropping this kills the backups.
pub struct Deployment<M: StateMachine> {
    pub primary: Replica<M>,
    /// The primary's client port.
    pub address: SocketAddr,
    backups: [BackupProcess; 2],
    /// Starts the last backup again.
    restart: Command,
}

impl<M: StateMachine + Default> Deployment<M> {
    /// Starts a new group, or the one in this directory, and waits until it is ready. `subcommand` makes the current
    /// binary run [`serve_backup`] for the same state machine.
    ///
    /// # Errors
    /// A replica did not start, or the view of a new group changed.
    pub async fn start(subcommand: &[&str], directory: &Path) -> Fallible<Self> {
        let is_new = !directory.join("replica-0").exists();
        let listeners = Listeners::bind(None).await?;
        let start = |index| {
            BackupProcess::start(&mut BackupProcess::command(subcommand, index, directory)?)
        };
        let mut backups = [start(1)?, start(2)?];
        let [second, third] = [backups[0].receive()?, backups[1].receive()?];
        let addresses =
            [listeners.addresses()?, serde_json::from_str(&second)?, serde_json::from_str(&third)?];
        for backup in &mut backups {
            backup.send(&serde_json::to_string(&addresses)?)?;
        }
        let primary = Replica::start(IDS[0], listeners, addresses, directory).await?;
        for backup in &mut backups {
            backup.receive()?;
        }
        if is_new && !primary.handle.status().protocol.is_primary {
            return Err("the view changed while the group was starting".into());
        }
        let mut restart = BackupProcess::command(subcommand, 2, directory)?;
        restart.args(["--addresses", &serde_json::to_string(&addresses)?]);
        Ok(Self { primary, address: addresses[0].clients, backups, restart })
    }

    /// Kills the last backup, calls `meanwhile`, and starts it again. Blocks the thread until it is ready, and
    /// returns how long that took.
    ///
    /// # Errors
    /// It did not start, or `meanwhile` failed.
    pub fn restart_backup(
        &mut self,
        meanwhile: impl FnOnce() -> Fallible<()>,
    ) -> Fallible<Duration> {
        self.backups[1].kill();
        meanwhile()?;
        let begun = Instant::now();
        self.backups[1] = BackupProcess::start(&mut self.restart)?;
        self.backups[1].receive()?;
        Ok(begun.elapsed())
    }

    /// Sends a line to both backups, and blocks the thread until they have answered.
    ///
    /// # Errors
    /// A backup has exited.
    pub fn ask_backups(&mut self, question: &str) -> Fallible<[String; 2]> {
        for backup in &mut self.backups {
            backup.send(question)?;
        }
        Ok([self.backups[0].receive()?, self.backups[1].receive()?])
    }
}

/// Runs a backup for [`Deployment::start`], and answers its questions until the primary's process exits.
///
/// # Errors
/// The replica did not start, or `answer` failed.
pub fn serve_backup<M: StateMachine + Default>(
    options: &Backup,
    answer: impl AsyncFn(&Replica<M>, &str) -> Fallible<String>,
) -> Fallible<()> {
    let mut lines = io::stdin().lines();
    let runtime = Runtime::new()?;
    let id = IDS[usize::from(options.index)];
    let known: Option<[Addresses; 3]> =
        options.addresses.as_deref().map(serde_json::from_str).transpose()?;
    let listeners =
        runtime.block_on(Listeners::bind(known.map(|all| all[usize::from(options.index)])))?;
    let addresses = match known {
        Some(addresses) => addresses,
        None => {
            println!("{}", serde_json::to_string(&listeners.addresses()?)?);
            serde_json::from_str(&lines.next().ok_or("the primary has exited")??)?
        }
    };
    let replica = runtime.block_on(Replica::start(id, listeners, addresses, &options.directory))?;
    println!("ready");
    for question in lines {
        println!("{}", runtime.block_on(answer(&replica, &question?))?);
    }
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
    async fn bind(at: Option<Addresses>) -> io::Result<Self> {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let Addresses { peers, clients } = at.unwrap_or(Addresses { peers: any, clients: any });
        Ok(Self {
            peers: TcpListener::bind(peers).await?,
            clients: TcpListener::bind(clients).await?,
        })
    }

    fn addresses(&self) -> io::Result<Addresses> {
        Ok(Addresses { peers: self.peers.local_addr()?, clients: self.clients.local_addr()? })
    }
}

/// A running replica with its listeners.
pub struct Replica<M: StateMachine> {
    pub handle: Handle<M>,
    pub archiving: Option<Archiving>,
    first_view: ViewNumber,
    _tcp: Tcp,
    _port: ClientListener,
}

impl<M: StateMachine + Default> Replica<M> {
    /// Starts a replica and waits until it is ready.
    async fn start(
        id: ReplicaId,
        listeners: Listeners,
        addresses: [Addresses; 3],
        directory: &Path,
    ) -> Fallible<Self> {
        let peers = StaticAddresses::new(IDS.into_iter().zip(addresses.map(|it| it.peers)));
        let tcp = Tcp::listen(listeners.peers, TcpConfig::new(id, IDS), peers)?;
        let (log, replica) = (log_of(directory, id), ReplicaBuilder::new(id, IDS, M::default()));
        let replica = if directory.ends_with(IN_MEMORY) {
            replica.storage(OnlyLog(log))
        } else {
            replica.storage(log)
        };
        let (handle, archiving) = start_with_archive(replica, &tcp, directory).await?;
        let port = ClientPort::new(&handle)
            .addresses(move |id| addresses.get(id.0 as usize).map(|it| it.clients.to_string()))
            .listen_on(listeners.clients, ClientSecurity::none())?;
        let ready = async {
            // A group of actors begins a new epoch with its first operation, which is no view change.
            let is_new = |status: &vsr_actor::Status| {
                M::RESULT_HOOKS.is_some() && status.protocol.commit.0 == 0
            };
            while !Some(handle.status()).is_some_and(|status| status.is_ready() && !is_new(&status))
            {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(READY_TIMEOUT, ready)
            .await
            .map_err(|_| format!("{id} is not ready after {READY_TIMEOUT:?}"))?;
        Ok(Self {
            first_view: handle.status().protocol.view,
            handle,
            archiving,
            _tcp: tcp,
            _port: port,
        })
    }

    /// Returns the number of views since the replica became ready.
    #[must_use]
    pub fn view_changes(&self) -> u64 {
        self.handle.status().protocol.view.0 - self.first_view.0
    }
}

/// Starts a replica, with an archive if the name of the group's directory asks for one.
async fn start_with_archive<M: StateMachine>(
    replica: ReplicaBuilder<M>,
    tcp: &Tcp,
    directory: &Path,
) -> Fallible<(Handle<M>, Option<Archiving>)> {
    let holds_effects = directory.ends_with(ARCHIVED_FIRST);
    if !holds_effects && !directory.ends_with(ARCHIVED) {
        return Ok((tcp.start(replica).await?, None));
    }

    let archive = archive_in(&directory.join("archive"));
    let writer = Writer::new(archive.clone(), writer_config(holds_effects));
    let handle = tcp.start(writer.attach(replica)).await?;
    let archiving = Archiving::start(archive, writer, &handle)?;
    Ok((handle, Some(archiving)))
}

/// Returns the storage of a replica.
#[must_use]
pub fn log_of(directory: &Path, id: ReplicaId) -> FileLog {
    FileLog::new(directory.join(format!("replica-{}", id.0)))
}

/// Like any custom storage, it makes actors stay in memory and take whole snapshots.
struct OnlyLog(FileLog);

#[async_trait::async_trait]
impl LogStorage for OnlyLog {
    async fn open(&mut self, persisted: Persisted) -> Result<Restored, StorageError> {
        self.0.open(persisted).await
    }

    fn append(&mut self, write: vsr_core::Write) -> Result<Appended, StorageError> {
        self.0.append(write)
    }

    fn stage(&mut self) -> Box<dyn Stage> {
        self.0.stage()
    }
}

struct BackupProcess(Child);

impl BackupProcess {
    fn command(subcommand: &[&str], index: u8, directory: &Path) -> Fallible<Command> {
        let mut command = Command::new(current_binary()?);
        command
            .args(subcommand)
            .args(["--index", &index.to_string(), "--directory"])
            .arg(directory);
        Ok(command)
    }

    fn start(command: &mut Command) -> Fallible<Self> {
        Ok(Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?))
    }

    fn kill(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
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
        // The backup must be gone before its directory is removed.
        self.kill();
    }
}
