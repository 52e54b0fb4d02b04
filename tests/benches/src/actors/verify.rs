//! The memory that it takes to verify a large backup of actors.

use super::{
    accounts::key,
    bulk::{call_each, noise},
};
use crate::{child, findings::finding, group::peak_resident_mib, options::Disk};
use serde::{Deserialize, Serialize};
use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};
use tokio::runtime::Runtime;
use vsr_actor::{
    Cluster,
    actors::{Actor, ActorContext, ActorSystem, Actors},
};
use vsr_benches::{deployment::Fallible, results::Machine};

/// Calls wait for merges while the state is written as fast as possible.
pub(super) const DEADLINE: Duration = Duration::from_secs(600);

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Number of actors.
    #[arg(long, default_value_t = 1_000_000)]
    actors: u64,
    /// Size of each actor.
    #[arg(long, default_value_t = 4000)]
    actor_bytes: usize,
    #[command(flatten)]
    disk: Disk,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Once {
    backup: PathBuf,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Note(pub(super) String);

impl Actor for Note {
    const NAME: &str = "note";
    type Message = usize;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, bytes: usize) {
        self.0 = noise(cx.random(), bytes);
    }
}

pub(crate) fn run(options: &Options) -> Fallible<()> {
    println!("{}\n{} actors of {} bytes", Machine::this(), options.actors, options.actor_bytes);
    let directory = options.disk.fresh()?;
    let backup = directory.path().join("backup");
    Runtime::new()?.block_on(write_backup(options, &backup))?;

    let figures = child::figures(&["verify-once".into(), backup.display().to_string()])?;
    finding(
        &format!("verifying a backup of {:.0} MB", figures["bytes"] / 1e6),
        &format!("{:.1} s, with {:.1} MiB at the peak", figures["seconds"], figures["peak_mib"]),
    );
    println!("  target under 200 MiB");
    Ok(())
}

async fn write_backup(options: &Options, backup: &Path) -> Fallible<()> {
    let directory = options.disk.fresh()?;
    let group =
        Cluster::builder(1, Actors::<Note>::default).data_dir(directory.path()).start().await?;
    let system = ActorSystem::new(group.client().with_deadline(DEADLINE));

    let bytes = options.actor_bytes;
    call_each(&system, 0..options.actors, |system, number| async move {
        system.actor::<Note>(key(number)).request(bytes).await
    })
    .await?;

    group.handle(group.primary().await?)?.backup(backup, |_| ()).await?;
    Ok(group.shutdown().await?)
}

/// Runs in a process of its own, so that the peak is not that of the replica.
pub(crate) fn once(options: &Once) -> Fallible<()> {
    let begun = Instant::now();
    let (backup, _) = Actors::<Note>::verify_backup(&options.backup, |_, _| ())?;

    let figures = [
        ("bytes".into(), backup.bytes as f64),
        ("seconds".into(), begun.elapsed().as_secs_f64()),
        ("peak_mib".into(), peak_resident_mib()?),
    ];
    Ok(child::tell(&figures.into())?)
}
