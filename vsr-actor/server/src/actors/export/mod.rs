//! The command `export`. It copies the state as a backup does, and decodes it in its own process, so the replica runs
//! none of the application's code for it.

mod directory;
mod files;
mod lines;
mod source;

use super::json;
use crate::{
    AdminClient,
    command_line::Command,
    machine::App,
    offline::ArchiveMoment,
    process::{self, Level, StopSignal},
    program::print,
    progress,
};
use clap::Args;
use directory::Directory;
use files::{Files, Manifest};
use source::{Copy, Source};
use std::{
    error::Error,
    path::{Path, PathBuf},
    process::ExitCode,
    thread,
};
use tokio::sync::oneshot;
use vsr_actor::{
    Backup, ErrorChain, ReplicaError,
    actors::{
        ActorTypes,
        export::{Sink, read_backup},
    },
};

/// Enough to write the deepest value that an actor can store, also in a debug build.
const STACK_BYTES: usize = 64 << 20;

type ReadBackup =
    fn(&Path, &mut dyn FnMut(u64, u64), &mut dyn Sink) -> Result<Backup, ReplicaError>;

/// Writes the actors and workflows as of one operation to JSON files, for DuckDB or PostgreSQL.
///
/// It reads the running group, which keeps serving, or else --from. If the replica requires a token, set
/// VSR_ADMIN_TOKEN. The read-only token is enough.
///
/// Each type gets a file TYPE.jsonl. The export is complete once manifest.json exists. If some values cannot be
/// decoded, it is still written, lists them in other/unreadable.jsonl, and exits with 1.
#[derive(Args)]
struct ExportCommand {
    /// The types to export. Default: all.
    #[arg(value_name = "TYPE")]
    types: Vec<String>,
    /// A new or empty directory. It also holds a copy of the data while the command runs.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// A backup, or the directory or URL of an archive, in place of the running group. `-` reads a backup from
    /// standard input.
    #[arg(long, value_name = "FILE|DIR|URL", conflicts_with = "admin")]
    from: Option<PathBuf>,
    #[command(flatten)]
    moment: ArchiveMoment,
    #[command(flatten)]
    client: AdminClient,
}

pub(super) fn command<T: ActorTypes, const VERSION: u32>() -> Command {
    Command::new("export", |app, command| run(app, read_backup::<T, VERSION>, command))
}

fn run(app: &App, read: ReadBackup, command: ExportCommand) -> ExitCode {
    process::run(&app.program, Level::WARN, async {
        let ExportCommand { types, to, from, moment, client } = command;
        let source = Source::choose(from, moment, client)?;
        let mut stop = StopSignal::new()?;
        let directory = Directory::claim(&to)?;

        let writing = async {
            let copy = source.copy(app, directory.scratch()).await?;
            write_files(read, copy, Files::new(directory.scratch(), types)).await
        };
        let manifest = tokio::select! {
            manifest = writing => manifest?,
            _ = stop.received() => return Err("interrupted by a signal: there is no export".into()),
        };

        directory.publish(&manifest)?;
        report(&manifest, &to)
    })
}

async fn write_files(
    read: ReadBackup,
    copy: Copy,
    mut files: Files,
) -> Result<Manifest, Box<dyn Error>> {
    let write = move || {
        let outcome = read(&copy.file, &mut progress::reporter(), &mut files);
        // The reader would report a full disk or a mistyped name as a fault of the backup.
        files.check()?;
        let backup = outcome.map_err(describe)?;
        files.finish(&backup, copy.operation(&backup))
    };

    let (sender, outcome) = oneshot::channel();
    let writer = thread::Builder::new().name("vsr-export".into()).stack_size(STACK_BYTES);
    writer.spawn(move || _ = sender.send(write()))?;
    Ok(outcome.await.map_err(|_| "the export has failed: report the panic above")??)
}

fn describe(error: ReplicaError) -> String {
    match error {
        ReplicaError::Callback { reason, .. } => format!("cannot read the actors: {reason}"),
        ReplicaError::Start(cause) => format!("this binary cannot read the data: {cause}"),
        other => ErrorChain(&other).to_string(),
    }
}

fn report(manifest: &Manifest, to: &Path) -> Result<(), Box<dyn Error>> {
    let Manifest { operation, time, types, undelivered, unreadable, .. } = manifest;
    for exported in types {
        print(&format!("{}: {}\n", json::word(&exported.file), exported.count));
    }
    print(&format!("{} has the data as of operation {operation}, at {time}\n", to.display()));

    if *undelivered > 0 {
        eprintln!(
            "Messages that are queued or are dead letters: {undelivered}. They may carry money that has left \
             one actor and has not reached the other: see {}.",
            to.join(files::UNDELIVERED).display()
        );
    }
    match &manifest.first_unreadable {
        None => Ok(()),
        Some(first) => Err(format!(
            "values that cannot be shown, and are null in the files: {unreadable}. {} has each with its stored form. \
             The first is {first}",
            to.join(files::UNREADABLE).display()
        )
        .into()),
    }
}
