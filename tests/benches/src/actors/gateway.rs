//! Calls through the HTTP gateway, beside those through Restate's ingress.

use super::{
    accounts::{Totals, key},
    disk::{Order, Orders},
    measurement::{Restate, Subject},
    replicas::Replicas,
    restate::Http,
};
use crate::{
    findings::{finding, summary},
    options::Disk,
};
use axum::serve::ListenerExt;
use serde_json::json;
use std::{path::Path, time::Duration};
use tokio::{net::TcpListener, runtime::Runtime, task::JoinSet};
use vsr_actor::actors::ActorSystem;
use vsr_benches::{
    callers::{self, Caller},
    deployment::Fallible,
    results::Machine,
};
use vsr_gateway::Gateway;

const ACTORS: u64 = 100_000;
const CALLERS: usize = 256;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Number of interleaved rounds.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Duration of each measurement.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// Measure Restate too.
    #[arg(long)]
    beside_restate: bool,
    #[command(flatten)]
    restate: Restate,
    #[command(flatten)]
    disk: Disk,
}

struct Customer(Http);

impl Caller for Customer {
    async fn call(&mut self, random: u64) -> Result<(), String> {
        self.0
            .post(&format!("/order/change?key={}", key(random % ACTORS)), &json!(1))
            .await
            .map(drop)
    }
}

async fn rate(directory: &Path, time: Duration) -> Fallible<f64> {
    let mut replicas = Replicas::<Orders>::start(directory).await?;
    let (system, listener) =
        (ActorSystem::new(replicas.client()), TcpListener::bind("127.0.0.1:0").await?);
    let router = Gateway::new("shop")
        .call::<Order, u64>("change", drop)
        .router(system.clone(), async |_| Ok(String::new()));
    let (port, mut customers) = (listener.local_addr()?.port(), Vec::new());
    let _server =
        JoinSet::from_iter([
            axum::serve(listener.tap_io(|it| _ = it.set_nodelay(true)), router).into_future()
        ]);
    for _ in 0..CALLERS {
        customers.push(Customer(Http::connect(port).await?));
    }
    let (figures, calls) = callers::run_for(customers, time).await?;
    replicas.check(Totals::after_deposits(system.stats().await?.actors["order"], calls)).await?;
    Ok(figures.operations as f64 / figures.seconds)
}

pub(crate) fn run(options: &Options) -> Fallible<()> {
    let Options { rounds, seconds, beside_restate, restate, disk } = options;
    if *beside_restate {
        restate.check()?;
    }

    println!(
        "{}\n3 processes, TCP, FileLog, default settings; the first has the gateway and the callers",
        Machine::this()
    );
    let time = Duration::from_secs(*seconds);
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..*rounds {
        ours.push(Runtime::new()?.block_on(rate(disk.fresh()?.path(), time))?);
        if *beside_restate {
            theirs.push(restate.rate(
                Subject::RestateCalls,
                (ACTORS, CALLERS),
                time,
                disk.fresh()?.path(),
            )?);
        }
    }
    let ratios = Vec::from_iter(ours.iter().zip(&theirs).map(|(ours, theirs)| ours / theirs));
    finding(&format!("calls over {CALLERS} connections, a second"), &summary(&ours));
    if *beside_restate {
        finding("Restate, a second", &summary(&theirs));
        finding("times the rate of Restate", &summary(&ratios));
        println!("  target 10");
    }
    Ok(())
}
