//! One measurement of PostgreSQL.

mod programs;
mod servers;

pub(super) use programs::Postgres;

use super::workload::{Books, Load, OPENING_CENTS, Outcome, PAYMENT_CENTS, busy_time};
use programs::output_of;
use servers::{PRIMARY, STANDBYS, Servers};
use std::{
    fs,
    path::Path,
    str::FromStr,
    time::{Duration, Instant},
};
use vsr_benches::{callers::warm_up_for, deployment::Fallible};

const SCRIPTS: [(&str, &str); 3] = [
    ("schema.sql", include_str!("schema.sql")),
    ("payment.sql", include_str!("payment.sql")),
    ("books.sql", include_str!("books.sql")),
];

/// `pgbench` writes a tenth of its latencies to a file whose name starts like this.
const LATENCIES: &str = "latencies";

impl Postgres {
    pub(super) fn measure(&self, directory: &Path, load: Load) -> Fallible<Outcome> {
        for (name, text) in SCRIPTS {
            fs::write(directory.join(name), text)?;
        }
        let servers = Servers::start(self, directory)?;
        run_script(&servers, PRIMARY, "schema.sql", load)?;
        servers.await_copies()?;

        let warm_up = pgbench(&servers, load, warm_up_for(load.time), &[])?;
        let before = busy_time()?;
        let logging = ["--log", "--log-prefix", LATENCIES, "--sampling-rate=0.1"];
        let run = pgbench(&servers, load, load.time, &logging)?;
        let busy = busy_time()? - before;

        let stopped = Instant::now();
        servers.await_copies()?;
        let catch_up = stopped.elapsed();

        let latencies = sorted_latencies(directory)?;
        let outcome = Outcome {
            rate: run.rate,
            p50_us: latencies[latencies.len() / 2].into(),
            p99_us: latencies[latencies.len() * 99 / 100].into(),
            cpu_us: busy.as_secs_f64() * 1e6 / run.payments as f64,
            acknowledged: warm_up.payments + run.payments,
            catch_up,
        };

        for server in [PRIMARY].into_iter().chain(STANDBYS) {
            let books: Books =
                serde_json::from_str(&run_script(&servers, server, "books.sql", load)?)?;
            books.check(load, &outcome)?;
        }
        Ok(outcome)
    }
}

fn run_script(servers: &Servers<'_>, index: usize, name: &str, load: Load) -> Fallible<String> {
    let mut psql = servers.psql(index);
    psql.args([
        format!("--set=accounts={}", load.accounts),
        format!("--set=opening={OPENING_CENTS}"),
    ]);
    output_of(psql.args(["--file", name]))
}

struct Run {
    payments: u64,
    /// Without the time to connect.
    rate: f64,
}

fn pgbench(servers: &Servers<'_>, load: Load, time: Duration, flags: &[&str]) -> Fallible<Run> {
    let mut pgbench = servers.client("pgbench", PRIMARY);
    pgbench.args(["--no-vacuum", "--protocol=prepared", "--file=payment.sql"]).args(flags);
    pgbench.args([
        format!("--client={}", load.callers),
        format!("--time={}", time.as_secs().max(1)),
        format!("--define=accounts={}", load.accounts),
        format!("--define=cents={PAYMENT_CENTS}"),
        format!("--define=fee={}", load.fee),
    ]);

    let report = output_of(&mut pgbench)?;
    Ok(Run {
        payments: number_after("number of transactions actually processed: ", &report)?,
        rate: number_after("tps = ", &report)?,
    })
}

fn number_after<T: FromStr>(label: &str, report: &str) -> Fallible<T> {
    let number =
        report.lines().find_map(|line| line.strip_prefix(label)?.split(' ').next()?.parse().ok());
    Ok(number.ok_or_else(|| format!("pgbench has not printed {label:?}:\n{report}"))?)
}

/// Returns the logged latencies in microseconds. There is at least one.
fn sorted_latencies(directory: &Path) -> Fallible<Vec<u32>> {
    let mut latencies = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if !entry.file_name().to_string_lossy().starts_with(LATENCIES) {
            continue;
        }

        // A line starts with the client, the number of its transaction, and the latency.
        for line in fs::read_to_string(entry.path())?.lines() {
            latencies.push(line.split(' ').nth(2).ok_or("pgbench has logged no latency")?.parse()?);
        }
    }

    if latencies.is_empty() {
        return Err("pgbench has logged no payment".into());
    }
    latencies.sort_unstable();
    Ok(latencies)
}
