//! The part of `restore` and `export` that reads an archive.

use super::OfflineError;
use crate::{
    archive::{LineChoice, Opened, Source, moment::parse_cut, quoted},
    machine::App,
    settings::{OptionsError, restore_memory_budget},
};
use std::{
    error::Error,
    fmt,
    path::{Path, PathBuf},
};
use vsr_actor::{
    ErrorChain, FileLog, ReplicaError, ReplicaId,
    archive::{Catalog, Cut, Provenance, Restore},
    vsr_core::{ClusterId, Record},
};

/// An export often runs beside a replica, so it does not take the budget of one.
const UNPACKING_MEMORY_BYTES: u64 = 64 << 20;

/// The flags of `restore` that only an archive has.
#[derive(Clone, Debug, Default, PartialEq, clap::Args)]
#[command(about = None, long_about = None)]
pub(crate) struct ArchiveRestore {
    #[command(flatten)]
    moment: ArchiveMoment,
    /// Leaves out the record of what has followed, so that tests can compare the result with a backup.
    #[arg(long, hide = true)]
    exactly: bool,
}

/// The flags that choose one operation in an archive.
#[derive(Clone, Debug, Default, PartialEq, clap::Args)]
#[command(about = None, long_about = None)]
pub(crate) struct ArchiveMoment {
    /// The last operation to take from an archive: its number, or a time with a zone, such as
    /// 2027-01-04T14:02:00Z. Default: the end of the archive.
    #[arg(long, value_name = "TIME|OP", value_parser = parse_cut)]
    until: Option<Cut>,
    #[command(flatten)]
    line: LineChoice,
    #[command(flatten)]
    source: Source,
}

/// A restore whose cut the archive reaches.
pub(super) struct Prepared {
    opened: Opened,
    catalog: Catalog,
    cut: Cut,
    is_exact: bool,
    has_later_line: bool,
    /// The flags with which another command finds the keys.
    source_flags: String,
}

impl ArchiveRestore {
    /// Returns whether a flag was given that makes no sense for a backup.
    pub(super) fn is_given(&self) -> bool {
        *self != Self::default()
    }

    pub(super) async fn prepare(self, app: &App, from: &Path) -> Result<Prepared, OfflineError> {
        self.moment.prepare(app, from, self.exactly).await
    }
}

impl ArchiveMoment {
    pub(crate) fn is_given(&self) -> bool {
        *self != Self::default()
    }

    /// Writes the state at this moment into the new directory `scratch`, and returns a file that can be read like a
    /// backup. Its operation is that of a group which is founded on the state.
    pub(crate) async fn unpack(
        self,
        app: &App,
        from: &Path,
        scratch: &Path,
    ) -> Result<PathBuf, OfflineError> {
        let prepared = self.prepare(app, from, true).await?;
        let log = FileLog::new(scratch);

        let mut app = app.clone();
        app.config.actor_memory_bytes = UNPACKING_MEMORY_BYTES;
        prepared.run(&app, &log, ReplicaId(0), &|original| original).await?;
        Ok(log.first_snapshot().map_err(ReplicaError::from)?)
    }

    async fn prepare(
        self,
        app: &App,
        from: &Path,
        is_exact: bool,
    ) -> Result<Prepared, OfflineError> {
        let source_flags = self.source.flags();
        let opened = self.source.open(Some(from.into()), &app.program).await.map_err(offline)?;
        let catalog = opened.catalog(self.line).await.map_err(offline)?;
        let cut = catalog.resolve(self.until).map_err(|error| offline(error.into()))?;
        let has_later_line = opened.has_line_after(&catalog).await.map_err(offline)?;
        Ok(Prepared { opened, catalog, cut, is_exact, has_later_line, source_flags })
    }
}

impl Prepared {
    pub(super) fn print(&self, text: &str) {
        self.opened.meter.suspend(|| crate::program::print(text));
    }

    /// `cluster` chooses the new cluster id, given the original one.
    pub(super) async fn run(
        self,
        app: &App,
        log: &FileLog,
        replica: ReplicaId,
        cluster: &(dyn Fn(ClusterId) -> ClusterId + Sync),
    ) -> Result<Record, OfflineError> {
        let location = &self.opened.location.to_string();
        let provenance = Provenance {
            location,
            has_later_line: self.has_later_line,
            has_given_up_waiting: false,
        };
        let restore = Restore {
            archive: &self.opened.archive,
            catalog: &self.catalog,
            cut: self.cut,
            log,
            replica,
            cluster,
            memory_bytes: restore_memory_budget(&app.config),
            provenance: (!self.is_exact).then_some(provenance),
        };
        app.machine.restore_archive(restore).await.map_err(|error| match error {
            // Such an error is about the archive, and says so itself.
            ReplicaError::Storage(error) => {
                OfflineError::Archive { reason: ErrorChain(&error).to_string() }
            }
            other => other.into(),
        })
    }

    /// Says how to find the effects that the new group does not know.
    pub(super) fn advice_on_effects(&self) -> String {
        let Self { opened, catalog, cut, source_flags, .. } = self;
        let after = match cut {
            Cut::Op(op) => op.to_string(),
            Cut::Time(_) => cut.to_string(),
        };
        format!(
            "`archive effects --from {}{source_flags} --line {} --after {after}` lists the effects to compare.",
            quoted(&opened.location),
            catalog.line
        )
    }
}

impl fmt::Display for Prepared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {} of {}, up to {}", self.catalog.line, self.opened.location, self.cut)
    }
}

/// Keeps a mistake in the settings apart, because it has its own exit code.
fn offline(error: Box<dyn Error>) -> OfflineError {
    match error.downcast::<OptionsError>() {
        Ok(mistake) => OfflineError::Options(*mistake),
        Err(other) => OfflineError::Archive { reason: other.to_string() },
    }
}
