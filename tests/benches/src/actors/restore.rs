//! The time and the memory that a restore from a large archive takes.

use super::{
    accounts::key,
    bulk::call_each,
    verify::{DEADLINE, Note},
};
use crate::{child, findings::finding, group::peak_resident_mib, options::Disk};
use std::{
    fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    path::{Path, PathBuf},
    time::Instant,
};
use tokio::runtime::Runtime;
use vsr_actor::{
    Config, FileLog, Handle, ReplicaBuilder, ReplicaId,
    actors::{ActorSystem, Actors, Effects},
    archive::Writer,
};
use vsr_benches::{
    archiving::{Archiving, KEY, archive_in, writer_config},
    deployment::Fallible,
    results::Machine,
};
use vsr_server::{Server, offline::Restore};

type Notes = Actors<Note>;

const ID: ReplicaId = ReplicaId(0);
const ACTOR_BYTES: usize = 4000;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The sizes of the states. The log behind each base rewrites all of its state once.
    #[arg(long, value_delimiter = ',', default_values_t = [200, 2000])]
    megabytes: Vec<u64>,
    /// The memory that the restore may map. It takes a third of that as its budget.
    #[arg(long, default_value_t = 384)]
    cap_mib: u64,
    #[command(flatten)]
    disk: Disk,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Once {
    directory: PathBuf,
}

pub(crate) fn run(options: &Options) -> Fallible<()> {
    println!(
        "{}\nactors of {ACTOR_BYTES} bytes, under a cap of {} MiB",
        Machine::this(),
        options.cap_mib
    );
    for &megabytes in &options.megabytes {
        measure(options, megabytes)?;
    }
    Ok(())
}

fn measure(options: &Options, megabytes: u64) -> Fallible<()> {
    let directory = options.disk.fresh()?;
    let directory = directory.path();
    let actors = megabytes * 1_000_000 / ACTOR_BYTES as u64;
    let runtime = Runtime::new()?;
    let (log_bytes, original) = runtime.block_on(write_archive(directory, actors))?;
    fs::remove_dir_all(directory.join("original"))?;

    let key_file = directory.join("key");
    fs::write(&key_file, KEY)?;
    let key_variable = format!("NOTES_ARCHIVE_KEY_FILE={}", key_file.display());
    let cap = format!("--data={}", options.cap_mib << 20);
    let arguments = ["restore-once".into(), directory.display().to_string()];
    let figures = child::figures_under(&["env", &key_variable, "prlimit", &cap], &arguments)?;

    let restored = runtime.block_on(async {
        let replica = builder(&directory.join("restored"))?.start().await?;
        contents(&replica).await
    })?;
    if restored != original || restored.0 != actors {
        return Err(format!(
            "the restored group holds {restored:?}, and the original {original:?}"
        )
        .into());
    }

    finding(
        &format!("restoring {megabytes} MB of actors and {:.0} MB of log", log_bytes as f64 / 1e6),
        &format!("{:.1} s, with {:.0} MiB at the peak", figures["seconds"], figures["peak_mib"]),
    );
    Ok(())
}

/// Returns the size of the log behind the base, and the final contents.
async fn write_archive(directory: &Path, actors: u64) -> Fallible<(u64, (u64, u64))> {
    let data = directory.join("original");
    let replica = builder(&data)?.start().await?;
    write_all(&replica, actors).await?;
    replica.shutdown().await?;

    // A second base would shorten the log.
    let mut config = writer_config(false);
    config.base_log_bytes = u64::MAX;
    let archive = archive_in(&directory.join("archive"));
    let writer = Writer::new(archive.clone(), config);
    let replica = writer.attach(builder(&data)?).start().await?;
    let archiving = Archiving::start(archive, writer, &replica)?;
    archiving.reach(1).await?;

    // In steps, because this load is faster than any that an archive is meant for.
    let system = ActorSystem::new(replica.client().with_deadline(DEADLINE));
    for first in (0..actors).step_by(25_000) {
        write(&system, first..actors.min(first + 25_000)).await?;
        archiving.reach(replica.status().protocol.commit.0).await?;
    }

    let catalog = archiving.reach(replica.status().protocol.commit.0).await?;
    let contents = contents(&replica).await?;
    replica.shutdown().await?;
    Ok((catalog.chunks.iter().map(|chunk| chunk.bytes).sum(), contents))
}

fn builder(data: &Path) -> Fallible<ReplicaBuilder<Notes>> {
    let log = FileLog::new(data);
    let mut config = Config::default();
    config.cluster = log.record()?.map_or(config.cluster, |record| record.cluster);
    Ok(ReplicaBuilder::new(ID, [ID], Notes::default()).config(config).storage(log))
}

async fn write_all(replica: &Handle<Notes>, actors: u64) -> Fallible<()> {
    write(&ActorSystem::new(replica.client().with_deadline(DEADLINE)), 0..actors).await
}

async fn write(system: &ActorSystem, numbers: std::ops::Range<u64>) -> Fallible<()> {
    call_each(system, numbers, |system, number| async move {
        system.actor::<Note>(key(number)).request(ACTOR_BYTES).await
    })
    .await
}

/// Returns the number of the actors, and the sum of their hashes.
async fn contents(replica: &Handle<Notes>) -> Fallible<(u64, u64)> {
    let add_up = |notes: &Notes| {
        notes.iter::<Note>().fold((0, 0), |(count, sum): (u64, u64), (key, note)| {
            let mut hasher = DefaultHasher::new();
            (key, note.0).hash(&mut hasher);
            (count + 1, sum.wrapping_add(hasher.finish()))
        })
    };
    Ok(replica.client().with_deadline(DEADLINE).read_linearizable(add_up).await?)
}

/// Runs in a process of its own, under the cap.
pub(crate) fn once(Once { directory }: &Once) -> Fallible<()> {
    let server = Server::<Notes>::with_actors("notes", Effects::new());
    let flags = Restore {
        from: directory.join("archive"),
        data: directory.join("restored"),
        peer: "0=127.0.0.1:1".parse()?,
    };

    let begun = Instant::now();
    Runtime::new()?.block_on(server.restore(flags))?;
    let figures = [
        ("seconds".into(), begun.elapsed().as_secs_f64()),
        ("peak_mib".into(), peak_resident_mib()?),
    ];
    Ok(child::tell(&figures.into())?)
}
