//! The deployed library with large states or large values, and the disk alone for comparison.

use crate::{
    callers::{self, Caller, Figures, WARM_UP},
    deployment::{self, Deployment, Fallible, Replica, TIMEOUT, serve_backup},
    rounds::{OURS, Rounds, Subject},
};
use bytes::Bytes;
use clap::ValueEnum;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    collections::HashMap,
    fs::File,
    io::{self, Write},
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};
use tokio::{runtime::Runtime, time::sleep};
use vsr_actor::{Client, Commit, CowMap, StateMachine};

/// The size of an operation that fills the map.
const FILL_BYTES: usize = 256 << 10;

#[derive(Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    rounds: Rounds,
    #[command(flatten)]
    sizes: Sizes,
    /// What to measure.
    #[arg(long, value_delimiter = ',', default_values = ["bytes", "vec", "cloned", "disk"])]
    only: Vec<Kind>,
}

#[derive(Debug, clap::Args)]
struct Sizes {
    /// Entries of the map. It is filled before the measurement.
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u64).range(1..))]
    keys: u64,
    /// Bytes of each value.
    #[arg(long, default_value_t = 16_384)]
    value_bytes: usize,
    /// Where the replicas keep their logs: the disk that is measured.
    #[arg(long, default_value = ".")]
    directory: PathBuf,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    /// A `HashMap` with values of type `Bytes`.
    Bytes,
    /// A `HashMap` with values of type `Vec<u8>`, which serde handles byte by byte.
    Vec,
    /// A `CowMap` with values of type `Bytes`, and `CLONE_FOR_SNAPSHOT`.
    Cloned,
    /// Three threads that each append one value per caller to a file, and call `fdatasync`.
    Disk,
}

impl Kind {
    fn flag(self) -> String {
        format!("--kind={self:?}").to_lowercase()
    }
}

#[derive(Debug, clap::Args)]
pub struct Once {
    #[command(flatten)]
    sizes: Sizes,
    #[arg(long)]
    kind: Kind,
    #[arg(long)]
    clients: usize,
    #[arg(long)]
    seconds: f64,
}

#[derive(Debug, clap::Args)]
pub struct Backup {
    #[command(flatten)]
    backup: deployment::Backup,
    #[arg(long)]
    kind: Kind,
}

trait Map: Clone + Default + Serialize + DeserializeOwned + Send + 'static {
    type Value: Clone + From<Vec<u8>> + Serialize + DeserializeOwned + Send + Sync + 'static;
    const IS_CHEAP_TO_CLONE: bool = false;

    fn put(&mut self, key: u64, value: Self::Value);
}

impl<V: Clone + From<Vec<u8>> + Serialize + DeserializeOwned + Send + Sync + 'static> Map
    for HashMap<u64, V>
{
    type Value = V;

    fn put(&mut self, key: u64, value: V) {
        self.insert(key, value);
    }
}

impl Map for CowMap<u64, Bytes> {
    type Value = Bytes;
    const IS_CHEAP_TO_CLONE: bool = true;

    fn put(&mut self, key: u64, value: Bytes) {
        self.insert(key, value);
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Store<M> {
    map: M,
    puts: u64,
}

#[derive(Serialize, Deserialize)]
enum Operation<V> {
    Put(u64, V),
    Fill(Vec<(u64, V)>),
}

impl<M: Map> StateMachine for Store<M> {
    type Operation = Operation<M::Value>;
    type Reply = ();
    const CLONE_FOR_SNAPSHOT: Option<fn(&Self) -> Self> =
        if M::IS_CHEAP_TO_CLONE { Some(Self::clone) } else { None };

    fn handle_commit(&mut self, _: &Commit, operation: Self::Operation) {
        match operation {
            Operation::Put(key, value) => {
                self.map.put(key, value);
                self.puts += 1;
            }
            Operation::Fill(entries) => {
                entries.into_iter().for_each(|(key, value)| self.map.put(key, value))
            }
        }
    }
}

struct Putter<M: Map> {
    client: Client<Store<M>>,
    keys: u64,
    value: M::Value,
}

impl<M: Map> Caller for Putter<M> {
    async fn call(&mut self, random: u64) -> Result<(), String> {
        let put = Operation::Put(random % self.keys, self.value.clone());
        self.client.request(put).await.map_err(|error| error.to_string())
    }
}

/// Measures each kind with each number of callers in each round, and prints the results.
///
/// # Errors
/// A request failed, a replica did not apply every operation, or the view changed.
pub fn run(options: &Options) -> Result<(), String> {
    let Sizes { keys, value_bytes, directory } = &options.sizes;
    println!("3 processes, TCP, FileLog; {keys} keys with values of {value_bytes} bytes");
    let subject = |kind: &Kind| {
        let name = match kind {
            Kind::Bytes => OURS,
            Kind::Vec => "vsr, Vec<u8>",
            Kind::Cloned => "vsr, cloned CowMap",
            Kind::Disk => "three plain writers",
        };
        let flags = [kind.flag(), format!("--keys={keys}"), format!("--value-bytes={value_bytes}")];
        let mut arguments = vec!["sizes-once".into(), "--directory".into(), directory.into()];
        arguments.extend(flags.map(Into::into));
        Subject::new(name, arguments)
    };
    let subjects = options.only.iter().map(subject).collect::<Result<_, _>>()?;
    let parameters = [("keys", keys.to_string()), ("value_bytes", value_bytes.to_string())];
    options.rounds.report(options.rounds.measure("sizes", subjects, &parameters)?)
}

/// Measures once, and prints the figures as JSON.
///
/// # Errors
/// The same as [`run`].
pub fn once(options: &Once) -> Fallible<()> {
    let directory = tempfile::tempdir_in(&options.sizes.directory)?;
    let measure = match options.kind {
        Kind::Bytes => measure_group::<HashMap<u64, Bytes>>,
        Kind::Vec => measure_group::<HashMap<u64, Vec<u8>>>,
        Kind::Cloned => measure_group::<CowMap<u64, Bytes>>,
        Kind::Disk => measure_disk,
    };
    println!("{}", serde_json::to_string(&measure(options, directory.path())?)?);
    Ok(())
}

/// Measures for the given time, and then until a snapshot that began in the measurement is durable.
fn measure_group<M: Map>(options: &Once, directory: &Path) -> Fallible<Figures> {
    let (runtime, Sizes { keys, value_bytes, .. }) = (Runtime::new()?, &options.sizes);
    let subcommand = ["sizes-backup", &options.kind.flag()];
    let mut group = runtime.block_on(Deployment::<Store<M>>::start(&subcommand, directory))?;
    let (primary, time) =
        (group.primary.handle.clone(), Duration::try_from_secs_f64(options.seconds)?);
    let client = primary.client();
    let (value, at_once) =
        (M::Value::from(vec![7; *value_bytes]), FILL_BYTES.div_ceil(value_bytes + 16));
    for from in (0..*keys).step_by(at_once) {
        let entries = (from..*keys).take(at_once).map(|key| (key, value.clone()));
        runtime.block_on(client.request(Operation::Fill(entries.collect())))?;
    }
    let putter = |_| Putter { client: client.clone(), keys: *keys, value: value.clone() };
    let measurement = async {
        let start = primary.status().protocol.applied;
        sleep(time).await;
        while primary.status().protocol.snapshot <= start {
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    };
    let load =
        callers::run_during((0..options.clients).map(putter).collect(), WARM_UP, measurement, None);
    let (figures, acknowledged) = runtime.block_on(load)?;
    runtime.block_on(check(&group.primary, acknowledged))?;
    group.ask_backups(&acknowledged.to_string())?;
    Ok(figures)
}

/// Returns the figures of the first of three writers, which run at the same time.
fn measure_disk(options: &Once, directory: &Path) -> Fallible<Figures> {
    let batch = vec![7; options.clients * options.sizes.value_bytes];
    let time = Duration::try_from_secs_f64(options.seconds)?;
    let write = |name: &str| {
        let (mut file, mut latencies) = (File::create(directory.join(name))?, Vec::new());
        let start = Instant::now();
        while start.elapsed() < WARM_UP + time {
            let begun = Instant::now();
            file.write_all(&batch)?;
            file.sync_data()?;
            latencies.extend((start.elapsed() > WARM_UP).then(|| begun.elapsed()));
        }
        io::Result::Ok(latencies)
    };
    let mut latencies = thread::scope(|scope| {
        let others = ["second", "third"].map(|name| scope.spawn(move || write(name)));
        let latencies = write("first")?;
        for other in others {
            other.join().map_err(|_| io::Error::other("a writer panicked"))??;
        }
        io::Result::Ok(latencies)
    })?;
    latencies.sort_unstable();
    let at = |percent: usize| latencies[(latencies.len() - 1) * percent / 100].as_secs_f64() * 1e6;
    let operations = (latencies.len() * options.clients) as u64;
    Ok(Figures {
        operations,
        seconds: latencies.iter().sum::<Duration>().as_secs_f64(),
        p50_us: at(50),
        p99_us: at(99),
        max_us: at(100),
        cpu_ns_per_operation: callers::processor_time().as_nanos() as f64 / (3 * operations) as f64,
        allocations_per_operation: None,
    })
}

/// Runs a backup for [`once`].
///
/// # Errors
/// The replica did not start or did not apply every operation, or the view changed.
pub fn backup(options: &Backup) -> Fallible<()> {
    fn serve<M: Map>(options: &deployment::Backup) -> Fallible<()> {
        serve_backup(options, async |replica, acknowledged| {
            check::<M>(replica, acknowledged.parse()?).await.map(|()| "checked".to_owned())
        })
    }
    match options.kind {
        Kind::Bytes => serve::<HashMap<u64, Bytes>>(&options.backup),
        Kind::Vec => serve::<HashMap<u64, Vec<u8>>>(&options.backup),
        Kind::Cloned => serve::<CowMap<u64, Bytes>>(&options.backup),
        Kind::Disk => Err("the plain writers have no backups".into()),
    }
}

/// Checks that the replica applied exactly the acknowledged operations, all in one view.
async fn check<M: Map>(replica: &Replica<Store<M>>, acknowledged: u64) -> Fallible<()> {
    let (id, client) = (replica.handle.id(), replica.handle.client().with_deadline(TIMEOUT));
    let applied = client.read_linearizable(|store| store.puts).await?;
    if applied != acknowledged {
        return Err(format!(
            "{id} applied {applied} operations, but {acknowledged} were acknowledged"
        )
        .into());
    }
    if replica.view_changes() > 0 {
        return Err(format!("{id} changed its view during the run").into());
    }
    Ok(())
}
