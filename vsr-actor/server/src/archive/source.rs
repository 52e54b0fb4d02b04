//! Opens the archive that a command names, and chooses a line in it.

use super::{Location, Meter, summary};
use crate::{
    Program,
    settings::{ArchiveSettings, OptionsError, load_alone},
};
use std::{error::Error, path::PathBuf};
use vsr_actor::archive::{Archive, Catalog, Line};

/// The flags that say where a command finds the keys.
#[derive(Clone, Debug, Default, PartialEq, clap::Args)]
#[command(about = None, long_about = None)]
pub(crate) struct Source {
    /// A replica's configuration file, from which only the settings of the archive are read.
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The keys of an encrypted archive. Default: that setting of `serve`, from the environment or --config.
    #[arg(long, global = true, value_name = "FILE")]
    archive_key_file: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, clap::Args)]
#[command(about = None, long_about = None)]
pub(crate) struct LineChoice {
    /// Which group's part of the archive to read, if it has several. Each restore or force begins a new line.
    #[arg(long, value_name = "LINE")]
    pub(super) line: Option<Line>,
}

/// An archive that has at least one line.
pub(crate) struct Opened {
    pub(crate) archive: Archive,
    pub(crate) location: Location,
    pub(crate) meter: Meter,
    lines: Vec<Line>,
}

impl Source {
    /// Returns the flags as they were given, each after a space.
    pub(crate) fn flags(&self) -> String {
        let flags = [("config", &self.config), ("archive-key-file", &self.archive_key_file)];
        let show = |(name, path): (_, &Option<PathBuf>)| {
            Some(format!(" --{name} {}", quoted(&path.as_ref()?.display())))
        };
        flags.into_iter().filter_map(show).collect()
    }

    /// `from` overrides the setting `archive`.
    pub(crate) async fn open(
        self,
        from: Option<PathBuf>,
        program: &Program,
    ) -> Result<Opened, Box<dyn Error>> {
        let given = ArchiveSettings::of_command(from, self.archive_key_file);
        let settings = load_alone(given, self.config, program)?;
        let Some((location, archive)) = settings.open()? else {
            let reason = "which archive? Give --from with its directory or URL, or --config with a replica's file";
            return Err(OptionsError::Archive { reason: reason.into() }.into());
        };

        let meter = Meter::new();
        let archive = archive.with_progress(meter.reporter());
        let lines = archive.lines().await?;
        if lines.is_empty() {
            return Err(format!(
                "{location} holds no archive: give the same path as the replicas have in --archive, and check that its volume is mounted"
            )
            .into());
        }
        Ok(Opened { archive, location, meter, lines })
    }
}

impl Opened {
    /// Returns the line that was given, or else all.
    pub(super) fn lines(&self, choice: LineChoice) -> Result<Vec<Line>, String> {
        match choice.line {
            None => Ok(self.lines.clone()),
            Some(line) if self.lines.contains(&line) => Ok(vec![line]),
            Some(line) => {
                Err(format!("{} has no line {line}: `archive list` shows its lines", self.location))
            }
        }
    }

    /// Lists those lines. The one that was written last comes last.
    pub(super) async fn catalogs(
        &self,
        choice: LineChoice,
    ) -> Result<Vec<Catalog>, Box<dyn Error>> {
        let mut catalogs = Vec::new();
        for line in self.lines(choice)? {
            catalogs.push(Catalog::read(&self.archive, line).await?);
        }
        catalogs.sort_by_key(|catalog| catalog.end().map(|end| end.time));
        Ok(catalogs)
    }

    /// Returns whether another group has written the archive after the end of this line.
    pub(crate) async fn has_line_after(&self, catalog: &Catalog) -> Result<bool, Box<dyn Error>> {
        let end_time = |catalog: &Catalog| catalog.end().map(|end| end.time);
        for line in self.lines.iter().filter(|line| **line != catalog.line) {
            if end_time(&Catalog::read_around(&self.archive, *line, None).await?)
                > end_time(catalog)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Lists the line that was given, or the only one that can be restored. The latest may be a rehearsal's.
    pub(crate) async fn catalog(&self, choice: LineChoice) -> Result<Catalog, Box<dyn Error>> {
        let mut catalogs = self.catalogs(choice).await?;
        if catalogs.iter().any(|catalog| !catalog.bases.is_empty()) {
            catalogs.retain(|catalog| !catalog.bases.is_empty());
            if catalogs.len() > 1 {
                let lines: String = catalogs.iter().map(summary::describe).collect();
                let text = format!(
                    "{} has the lines of several groups: choose one with --line\n{}",
                    self.location,
                    lines.trim_end()
                );
                return Err(text.into());
            }
        }
        Ok(catalogs.swap_remove(0))
    }
}

/// Returns a word for a shell.
pub(crate) fn quoted(text: &dyn std::fmt::Display) -> String {
    format!("'{}'", text.to_string().replace('\'', r"'\''"))
}
