//! Finds what `--restore-from` names, and refuses it if later data exists.

use super::refused;
use crate::{
    archive::{Location, RestoreOptions, describe_line, is_archive},
    machine::App,
    serve::{ServeError, marker::write_durably, waiting::Waiting},
    settings::Options,
};
use std::{
    fmt,
    path::{Path, PathBuf},
};
use tracing::warn;
use vsr_actor::{
    ErrorChain, FileLog, ReplicaError,
    archive::{Archive, ArchiveError, Catalog, Cause, Cut, Line, Provenance, Restore},
};

const NOTE: &str = "A group was restored from the backup beside this file. Its servers do not restore that backup again \
    while this file exists.\n";

pub(super) enum Source {
    Backup(PathBuf),
    Line(Box<ArchivedLine>),
}

pub(super) struct ArchivedLine {
    archive: Archive,
    location: Location,
    catalog: Catalog,
    cut: Cut,
    has_later_line: bool,
}

pub(super) async fn choose(
    options: &Options,
    restore: &RestoreOptions,
    waiting: &Waiting,
) -> Result<Source, ServeError> {
    let source = match split_line(&restore.from) {
        (path, line) if is_archive(path) => {
            Source::Line(Box::new(open_line(path, line, restore, waiting).await?))
        }
        _ => open_backup(restore)?,
    };

    if let Some(own) = &options.archive {
        let archive = open(&own.location, restore)?;
        source.check_own_archive(&own.location, &catalogs(&archive, waiting).await?)?;
    } else if let Source::Backup(file) = &source {
        check_note(file, options)?;
    }
    Ok(source)
}

/// Splits `ARCHIVE/LINE`, which is also the folder of that line.
fn split_line(from: &Path) -> (&Path, Option<Line>) {
    let line = from.file_name().and_then(|name| name.to_str()?.parse().ok());
    match from.parent().zip(line) {
        Some((archive, line)) if is_archive(archive) => (archive, Some(line)),
        _ => (from, None),
    }
}

fn open(location: &Location, restore: &RestoreOptions) -> Result<Archive, ServeError> {
    Ok(Archive::new(location.open().map_err(refused)?, restore.keys.clone()))
}

fn open_backup(RestoreOptions { from, until, .. }: &RestoreOptions) -> Result<Source, ServeError> {
    let shown = from.display();
    match from.metadata() {
        Err(error) => Err(refused(format!(
            "cannot read {shown}: {error}. Check --restore-from, and that its volume is mounted on this server"
        ))),
        Ok(metadata) if metadata.is_dir() => Err(refused(format!(
            "{shown} holds no archive: give --restore-from the path that the lost group had in --archive, or a backup \
             file, and check that its volume is mounted"
        ))),
        Ok(_) if until.is_some() => Err(refused(format!(
            "{shown} is a backup, which has only one moment: remove --restore-until, or restore from an archive"
        ))),
        Ok(_) => Ok(Source::Backup(from.clone())),
    }
}

async fn open_line(
    path: &Path,
    wanted: Option<Line>,
    restore: &RestoreOptions,
    waiting: &Waiting,
) -> Result<ArchivedLine, ServeError> {
    let location = Location::parse(path).map_err(refused)?;
    let archive = open(&location, restore)?;
    let mut catalogs = catalogs(&archive, waiting).await?;

    let index = match (wanted, catalogs.len()) {
        (_, 0) => {
            return Err(refused(format!(
                "{location} has nothing to restore: give --restore-from the path that the lost group had in --archive"
            )));
        }
        (None, 1) => Some(0),
        (None, _) => None,
        (Some(line), _) => catalogs.iter().position(|catalog| catalog.line == line),
    };
    let index = index.ok_or_else(|| choice_of_lines(&location, &catalogs))?;

    let has_later_line = index + 1 < catalogs.len();
    let catalog = catalogs.swap_remove(index);
    if let Some(until) = restore.until.filter(|until| is_before_own_log(&catalog, *until)) {
        return Err(refused(format!(
            "--restore-until is {until}, but line {} was begun by a restore, and has no change of its own until then. \
             So the setting is probably left from that restore, and would drop all that has happened since. Remove it \
             to restore the line's end. To rewind further, name an earlier line, and give --archive a new path",
            catalog.line
        )));
    }

    let cut = catalog.resolve(restore.until);
    let cut = cut.map_err(|error| {
        refused(format!("cannot restore --restore-from up to --restore-until: {error}"))
    })?;
    Ok(ArchivedLine { archive, location, catalog, cut, has_later_line })
}

/// The first base of a restored group may have the time of the old data, so the time of that restore can reach its line.
fn is_before_own_log(catalog: &Catalog, cut: Cut) -> bool {
    /// A restore or a force skips this many op-numbers.
    const FIRST_RESTORED_OP: u64 = 1 << 40;

    let Some(first) = catalog.bases.first().map(|base| base.end) else { return false };
    let bases = catalog.bases.iter().map(|base| base.end);
    let mut ends = bases.chain(catalog.chunks.iter().map(|chunk| chunk.end));
    let has_own_change = ends.any(|end| end.op > first.op && cut.follows(end));
    let names_own_op = matches!(cut, Cut::Op(op) if op >= first.op);
    first.op >= FIRST_RESTORED_OP && !has_own_change && !names_own_op
}

/// Lists the lines that have data, even if it cannot be restored. The one that was written last comes last.
async fn catalogs(archive: &Archive, waiting: &Waiting) -> Result<Vec<Catalog>, ServeError> {
    let list = async || {
        let mut catalogs = Vec::new();
        for line in archive.lines().await? {
            catalogs.push(Catalog::read(archive, line).await?);
        }
        Ok::<_, ArchiveError>(catalogs)
    };

    let mut catalogs = loop {
        match list().await {
            Ok(catalogs) => break catalogs,
            Err(error) if error.cause == Cause::Unavailable => {
                waiting.say(format!("the restore waits for the archive: {error}"))
            }
            Err(error) => return Err(refused(error.to_string())),
        }
        waiting.pause().await;
    };
    catalogs.retain(|catalog| catalog.end().is_some());
    catalogs.sort_by_key(|catalog| catalog.end().map(|end| end.time));
    Ok(catalogs)
}

/// The newest line may be that of a rehearsal, so only an operator can choose.
fn choice_of_lines(location: &Location, catalogs: &[Catalog]) -> ServeError {
    let lines: String = catalogs.iter().map(describe_line).collect();
    let newest = catalogs.last().map(|catalog| location.of_line(catalog.line)).unwrap_or_default();
    refused(format!(
        "--restore-from must name one of the lines in {location}, because each restore or force begins a new one. The \
         line that was written last is {newest}: make sure that it is not that of a copy. Check --restore-until too, if that is left from an earlier restore.\n{}",
        lines.trim_end()
    ))
}

impl Source {
    /// A setting that is left from an earlier restore must not take its group back a second time.
    fn check_own_archive(&self, location: &Location, lines: &[Catalog]) -> Result<(), ServeError> {
        let Some(Catalog { line: newest, .. }) = lines.last() else { return Ok(()) };
        if matches!(self, Self::Line(source) if source.catalog.line == *newest) {
            return Ok(());
        }

        Err(refused(format!(
            "restoring {self} would drop what a group has written to --archive {location} in line {newest}. If that group \
             was production, set --restore-from to {}, and remove any old --restore-until. If it was a copy, run \
             `archive forget {newest}`. To give its data up, give --archive a new path: only your providers then know what \
             it has sent them",
            location.of_line(*newest)
        )))
    }

    pub(super) async fn restore(
        &self,
        app: &App,
        options: &Options,
        log: &FileLog,
    ) -> Result<(), ServeError> {
        let cluster = options.config.cluster;
        let restored = match self {
            Self::Backup(file) => app.machine.restore_as(log, file, options.id, cluster).await,
            Self::Line(line) => {
                let location = &line.location.to_string();
                let restore = Restore {
                    archive: &line.archive,
                    catalog: &line.catalog,
                    cut: line.cut,
                    log,
                    replica: options.id,
                    cluster: &|_| cluster,
                    memory_bytes: options.config.actor_memory_bytes,
                    provenance: Some(Provenance {
                        location,
                        has_later_line: line.has_later_line,
                        has_given_up_waiting: options
                            .archive
                            .as_ref()
                            .is_some_and(|own| !own.holds_effects),
                    }),
                };
                app.machine.restore_archive(restore).await
            }
        };

        restored.map(drop).map_err(|error| match error {
            ReplicaError::Storage(error) if error.needs_a_person() => {
                refused(format!("cannot restore {self}: {}", ErrorChain(&error)))
            }
            other => other.into(),
        })
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Backup(file) => write!(f, "the backup {}", file.display()),
            Self::Line(line) => {
                write!(f, "{} up to {}", line.location.of_line(line.catalog.line), line.cut)
            }
        }
    }
}

/// It is hidden, so that no script takes it for the newest backup.
fn note_beside(backup: &Path, options: &Options) -> PathBuf {
    let name = backup.file_name().unwrap_or_default().to_string_lossy();
    backup.with_file_name(format!(".{name}.restored-as-{}", options.config.cluster))
}

fn check_note(backup: &Path, options: &Options) -> Result<(), ServeError> {
    let note = note_beside(backup, options);
    if !note.exists() {
        return Ok(());
    }
    Err(refused(format!(
        "this group was restored from {} before, and restoring it again would drop all that has happened since. Give \
         --restore-from the newest backup. If this is the newest, delete {}",
        backup.display(),
        note.display()
    )))
}

/// Makes sure that something outlives the disks which shows that this restore has happened. A group's own archive does.
pub(super) fn leave_trace(app: &App, options: &Options) {
    let Some(RestoreOptions { from, .. }) =
        options.restore.as_ref().filter(|_| options.archive.is_none())
    else {
        return;
    };

    if !from.is_file() || write_durably(&note_beside(from, options), NOTE).is_err() {
        let warning = "this group has no --archive, and cannot leave a note beside what it was restored from. Remove \
            --restore-from, or the servers restore the same moment again whenever they have lost their data";
        warn!("{}", app.program.message(warning));
    }
}
