//! The rate and the memory of `actors send --from` and of `export`, as an operator runs them against three servers.

use super::accounts::key;
use crate::{
    child,
    findings::{finding, grouped, rounded},
    group::{Figures, peak_resident_mib},
    options::Disk,
    processes::{Process, Program, free_ports},
    service_group::SERVICE_VARIABLE,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{
    env,
    fs::{self, File},
    io::{BufRead, BufReader, BufWriter, Write},
    path::Path,
    process::ExitCode,
    time::{Duration, Instant},
};
use tokio::{runtime::Runtime, task::spawn_blocking, time::sleep};
use vsr_actor::{
    ClientSecurity, RemoteClient,
    actors::{Actor, ActorContext, ActorSystem, Actors, Effects},
};
use vsr_benches::{deployment::Fallible, results::Machine};
use vsr_server::Server;

pub(crate) const SERVICE: &str = "customers";

/// The key of the actor that the probe calls.
const PROBE: &str = "probe";

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The numbers of actors. Each gets a new group.
    #[arg(long, value_delimiter = ',', default_value = "200000,2000000")]
    actors: Vec<u64>,
    #[command(flatten)]
    disk: Disk,
}

#[derive(Default, Serialize, Deserialize)]
struct Customer {
    name: String,
    cents: u64,
}

impl Actor for Customer {
    const NAME: &str = "customer";
    type Message = Self;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, row: Self) {
        self.name = row.name;
        self.cents += row.cents;
    }
}

/// Runs a command of the service, and prints its figures.
pub(crate) fn as_service() -> ExitCode {
    let begun = Instant::now();
    let code = Server::<Actors<Customer>>::with_actors(SERVICE, Effects::new()).run();

    let seconds = begun.elapsed().as_secs_f64();
    let figures = |peak| [("seconds".into(), seconds), ("peak_mib".into(), peak)].into();
    let told = peak_resident_mib().and_then(|peak| child::tell(&figures(peak)));
    if told.is_ok() { code } else { ExitCode::FAILURE }
}

pub(crate) fn run(options: &Options) -> Fallible<()> {
    println!("{}", Machine::this());
    for &actors in &options.actors {
        let directory = options.disk.fresh()?;
        Runtime::new()?.block_on(measure(actors, directory.path()))?;
    }
    Ok(())
}

async fn measure(actors: u64, directory: &Path) -> Fallible<()> {
    let path = |name: &str| directory.join(name).display().to_string();
    let group = Group::start(directory).await?;
    let admin = format!("--admin={}", group.admin);
    let count = grouped(actors);

    write_messages(actors, &path("messages"))?;
    let send = ["actors", "send", "customer", "--yes", "--from", &path("messages"), &admin];
    let sent = group.beside_calls(&send).await?;
    finding(&format!("`actors send --from`, {count} lines"), &sent.describe(actors));

    let live = group.beside_calls(&["export", "--to", &path("live"), &admin]).await?;
    check_sum(actors, &directory.join("live"))?;
    finding(&format!("`export` of {count} actors from the group"), &live.describe(actors));

    // The export has read this operation, so the archive will soon have all that the check needs.
    sleep(Duration::from_secs(3)).await;
    drop(group);

    let archived = command(&["export", "--from", &path("archive"), "--to", &path("old")]).await?;
    check_sum(actors, &directory.join("old"))?;
    finding(&format!("`export` of {count} actors from the archive"), &describe(&archived, actors));
    Ok(())
}

fn write_messages(actors: u64, path: &str) -> Fallible<()> {
    let mut file = BufWriter::new(File::create(path)?);
    for number in 0..actors {
        let message = json!({"name": format!("Customer number {number}"), "cents": number});
        let line = json!({"key": key(number), "message": message, "idempotency_key": "import"});
        writeln!(file, "{line}")?;
    }
    Ok(file.flush()?)
}

fn check_sum(actors: u64, export: &Path) -> Fallible<()> {
    let mut sum = 0;
    for line in BufReader::new(File::open(export.join("customer.jsonl"))?).lines() {
        let line: Value = serde_json::from_str(&line?)?;
        sum += line["state"]["cents"].as_u64().ok_or("a line has no amount")?;
    }

    fs::remove_dir_all(export)?;
    if sum == (0..actors).sum::<u64>() { Ok(()) } else { Err("the export does not add up".into()) }
}

async fn command(words: &[&str]) -> Fallible<Figures> {
    let words = Vec::from_iter(words.iter().map(|word| (*word).to_owned()));
    let run =
        move || child::figures_under(&["env", &format!("{SERVICE_VARIABLE}={SERVICE}")], &words);
    Ok(spawn_blocking(run).await??)
}

fn describe(figures: &Figures, actors: u64) -> String {
    let seconds = figures["seconds"];
    let rate = rounded(actors as f64 / seconds);
    format!("{seconds:.1} s, {rate} a second, with {:.1} MiB at the peak", figures["peak_mib"])
}

struct Measured {
    figures: Figures,
    slowest_call: Duration,
}

impl Measured {
    fn describe(&self, actors: u64) -> String {
        let slowest = self.slowest_call.as_millis();
        format!("{}. The slowest call took {slowest} ms", describe(&self.figures, actors))
    }
}

struct Group {
    admin: String,
    system: ActorSystem,
    _servers: Vec<Process>,
}

impl Group {
    async fn start(directory: &Path) -> Fallible<Self> {
        let ports = free_ports(9)?;
        let addresses = Vec::from_iter(ports.iter().map(|port| format!("127.0.0.1:{port}")));
        let [peers, clients, admins] = addresses.as_chunks::<3>().0 else { unreachable!() };

        let mut servers = Vec::new();
        for id in 0..peers.len() {
            let arguments = vec![
                format!("{SERVICE_VARIABLE}={SERVICE}"),
                env::current_exe()?.display().to_string(),
                "serve".into(),
                format!("--id={id}"),
                format!("--peer=0={},1={},2={}", peers[0], peers[1], peers[2]),
                format!("--clients={}", clients[id]),
                format!("--admin={}", admins[id]),
                format!("--data={}/data-{id}", directory.display()),
                format!("--archive={}/archive", directory.display()),
            ];
            let output = directory.join(format!("log-{id}"));
            servers.push(Program { path: "env".into(), arguments, output }.start()?);
        }

        let client = RemoteClient::<Actors<Customer>>::connect(clients, ClientSecurity::none());
        let system = ActorSystem::remote(client.await?);
        let group = Self { admin: admins.join(","), system, _servers: servers };
        group.call().await?;
        Ok(group)
    }

    async fn call(&self) -> Fallible<Duration> {
        let begun = Instant::now();
        self.system.actor::<Customer>(PROBE).request(Customer::default()).await?;
        Ok(begun.elapsed())
    }

    /// Runs a command while one caller makes a call every few milliseconds.
    async fn beside_calls(&self, words: &[&str]) -> Fallible<Measured> {
        let is_running = std::cell::Cell::new(true);
        let run = async {
            let figures = command(words).await;
            is_running.set(false);
            figures
        };
        let probe = async {
            let mut slowest = Duration::ZERO;
            while is_running.get() {
                slowest = slowest.max(self.call().await?);
                sleep(Duration::from_millis(5)).await;
            }
            Fallible::Ok(slowest)
        };

        let (figures, slowest_call) = tokio::join!(run, probe);
        Ok(Measured { figures: figures?, slowest_call: slowest_call? })
    }
}
