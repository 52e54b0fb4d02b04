//! The library as it is deployed: three processes, TCP, a `FileLog` each, plain serde types and default
//! settings. The callers run in the primary's process and use `Client::request`, or in a fourth process,
//! where they share one `RemoteClient`.

use crate::{
    callers::{self, Figures},
    deployment::{Backup, Deployment, Fallible, Replica, TIMEOUT, serve_backup},
    rounds::{OURS, Rounds, Subject, current_binary},
    workload::{Client, Put, Table},
};
use serde::{Deserialize, Serialize};
use std::{
    net::SocketAddr,
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};
use tokio::runtime::Runtime;
use vsr_actor::{ClientSecurity, Commit, RemoteClient, StateMachine};

/// The name of the measurements with the callers in a fourth process.
const REMOTE: &str = "vsr, remote callers";

#[derive(Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    rounds: Rounds,
    /// Where the replicas keep their logs: the disk that is measured.
    #[arg(long, default_value = ".")]
    directory: PathBuf,
    /// Compare remote callers with those of the other build, instead of embedded ones.
    #[arg(long, requires = "against")]
    remote: bool,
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
    println!(
        "CPU time is that of the callers' process, which includes the primary unless they are remote"
    );
    let arguments =
        vec!["deployed-primary".into(), "--directory".into(), options.directory.clone().into()];
    let mut subjects = vec![Subject::new(OURS, arguments)?];
    if options.remote {
        subjects[0].arguments.push("--remote".into());
    } else if options.rounds.against.is_none() {
        let mut remote = Subject { name: REMOTE, ..subjects[0].clone() };
        remote.arguments.push("--remote".into());
        subjects.push(remote);
        let mut floor = Subject { name: "floor, remote callers", ..subjects[0].clone() };
        floor.arguments[0] = "deployed-floor".into();
        subjects.push(floor);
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
    let mut group =
        runtime.block_on(Deployment::<Store>::start(&["deployed-backup"], directory.path()))?;

    let (figures, acknowledged) = if options.remote {
        run_remote_callers(group.address, options)?
    } else {
        let clients = vec![group.primary.handle.client(); options.clients];
        runtime.block_on(callers::run(
            clients,
            Duration::try_from_secs_f64(options.seconds)?,
            None,
        ))?
    };

    runtime.block_on(check(&group.primary, acknowledged))?;
    group.ask_backups(&acknowledged.to_string())?;
    runtime.block_on(group.primary.handle.shutdown())?;
    println!("{}", serde_json::to_string(&figures)?);
    Ok(())
}

/// Returns the figures of a process that runs [`remote_callers`], and its number of replies.
fn run_remote_callers(
    address: SocketAddr,
    Primary { clients, seconds, .. }: &Primary,
) -> Fallible<(Figures, u64)> {
    let flags = [
        format!("--address={address}"),
        format!("--clients={clients}"),
        format!("--seconds={seconds}"),
    ];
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
    let connect =
        RemoteClient::<Store>::connect([options.address.as_str()], ClientSecurity::none());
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
    serve_backup(options, async |replica, acknowledged| {
        check(replica, acknowledged.parse()?).await?;
        Ok("checked".to_owned())
    })
}

/// Checks that the replica applied exactly the acknowledged operations, all in one view.
async fn check(replica: &Replica<Store>, acknowledged: u64) -> Fallible<()> {
    let (id, client) = (replica.handle.id(), replica.handle.client());
    let mut applied = 0;
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    // A backup learns of the last commit with the next heartbeat.
    while applied < acknowledged && tokio::time::Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(5)).await;
        applied = client.read_stale(|store| store.0.puts).await?.value;
    }
    if applied != acknowledged {
        return Err(format!(
            "{id} applied {applied} operations, but {acknowledged} were acknowledged"
        )
        .into());
    }
    if replica.view_changes() > 0 {
        return Err(
            format!("{id} changed its view during the run; repeat it on an idle machine").into()
        );
    }
    Ok(())
}
