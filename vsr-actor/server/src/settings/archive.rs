//! The settings of the archive.

use super::{Layer, Options, OptionsError, beside::has_flag_like, loading::flags, paths};
use crate::archive::{ArchiveOptions, Location, RestoreOptions, moment::parse_cut};
use clap::{Args, Command};
use serde::{Deserialize, Deserializer, de::Error as _};
use std::{
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
    time::Duration,
};
use vsr_actor::archive::{Archive, Keys};

const KEEP: Duration = Duration::from_secs(7 * 24 * 3600);

/// A shorter one is a mistake, such as `6m` for months.
const KEEP_MIN: Duration = Duration::from_secs(3600);

const KEY_FILE_BYTES_MAX: u64 = 64 << 10;

/// Where a replica archives every commit, so that its group can be restored to any moment. The built-in `serve` and
/// [`ReplicaFlags`](crate::ReplicaFlags) have these flags.
///
/// They are not part of [`Settings`](super::Settings), where a new name could clash with a flag of the
/// application. To offer them in your own `serve`, flatten them into your [`Layer`], and
/// [`apply`](Self::apply) them.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Args)]
#[command(about = None, long_about = None)]
#[group(skip)]
#[serde(default, rename_all = "kebab-case")]
#[non_exhaustive]
pub struct ArchiveSettings {
    /// Archives every commit in this directory or bucket, such as `s3://shop-backups/orders`, so that `restore` can
    /// reach any moment. Give it to all replicas. A bucket needs the feature `buckets`, and takes its credentials
    /// from the provider's environment variables.
    #[arg(long, value_name = "DIR|URL")]
    pub archive: Option<PathBuf>,

    /// How far back the archive reaches. The replicas delete what is older. At least 1h. Default: 7d.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub archive_keep: Option<Duration>,

    /// Encrypts the archive with the first key in this file. Those in further lines only decrypt. Create one with
    /// `openssl rand -hex 32`, and keep a copy elsewhere: without it, nothing can be restored.
    #[arg(long, value_name = "FILE")]
    pub archive_key_file: Option<PathBuf>,

    /// Begins no effect or step until the archive has it, so that no disaster loses what a receiver has heard of.
    /// While the archive is down, effects wait, and calls continue.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub archive_before_effects: Option<bool>,

    /// Restores the group from this archive or backup file, if none of its servers has data. Give it to all of them.
    /// A server with data ignores it. If the archive has several lines, add one to its path, as in ARCHIVE/LINE.
    #[arg(long, value_name = "DIR|URL|FILE")]
    pub restore_from: Option<PathBuf>,

    /// The last operation that --restore-from takes from an archive: its number, or a time with a zone, such as
    /// 2027-01-04T14:02:00Z. Default: the end of the archive.
    #[arg(long, value_name = "TIME|OP")]
    #[serde(deserialize_with = "moment")]
    pub restore_until: Option<String>,
}

/// TOML has types of its own for a number and for a time.
fn moment<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    match toml::Value::deserialize(from)? {
        toml::Value::String(text) => Ok(Some(text)),
        toml::Value::Integer(op) => Ok(Some(op.to_string())),
        toml::Value::Datetime(time) => Ok(Some(time.to_string())),
        _ => Err(D::Error::custom("give a time with a zone, or the number of an operation")),
    }
}

impl ArchiveSettings {
    /// Makes the replica of `options` write the archive, and restore its group, if those are given. It reads the keys,
    /// and makes no request.
    ///
    /// # Errors
    /// Fails if a setting is invalid or lacks `archive`, or if the keys cannot be read.
    pub fn apply(self, options: &mut Options) -> Result<(), OptionsError> {
        options.restore = self.restore(options)?;

        let Some((location, archive)) = self.open()? else { return self.refuse_rest() };
        if location.is_inside(&options.data) {
            return Err(refused(format!(
                "the archive {location} is inside the data directory, and would be lost with it: give --archive a \
                 bucket, or a directory on another volume"
            )));
        }

        let keep = self.archive_keep.unwrap_or(KEEP);
        if keep < KEEP_MIN {
            let keep = humantime::format_duration(keep);
            return Err(refused(format!(
                "--archive-keep is {keep}, but must be at least 1h: give a time such as 30d"
            )));
        }

        let holds_effects = self.archive_before_effects == Some(true);
        options.archive = Some(ArchiveOptions { archive, location, keep, holds_effects });
        Ok(())
    }

    fn restore(&self, options: &Options) -> Result<Option<RestoreOptions>, OptionsError> {
        let until = self.restore_until.as_deref().map(parse_cut).transpose();
        let until =
            until.map_err(|reason| refused(format!("--restore-until is invalid: {reason}")))?;
        let Some(from) = self.restore_from.clone() else {
            return if until.is_some() {
                Err(OptionsError::Missing { name: "restore-from" })
            } else {
                Ok(None)
            };
        };

        Location::parse(&from)
            .map_err(|reason| refused(format!("--restore-from is invalid: {reason}")))?;
        let keys = self.keys()?;
        // With --join, the operator says that the group exists.
        Ok(options.join.is_empty().then_some(RestoreOptions { from, until, keys }))
    }

    fn keys(&self) -> Result<Keys, OptionsError> {
        Ok(self.archive_key_file.as_deref().map(read_keys).transpose()?.unwrap_or_default())
    }

    /// An operator who gives one of the other settings believes that there is an archive.
    fn refuse_rest(&self) -> Result<(), OptionsError> {
        let is_expected = self.archive_keep.is_some()
            || self.archive_key_file.is_some() && self.restore_from.is_none()
            || self.archive_before_effects == Some(true);
        if is_expected { Err(OptionsError::Missing { name: "archive" }) } else { Ok(()) }
    }

    pub(crate) fn of_command(archive: Option<PathBuf>, archive_key_file: Option<PathBuf>) -> Self {
        Self { archive, archive_key_file, ..Self::default() }
    }

    pub(crate) fn open(&self) -> Result<Option<(Location, Archive)>, OptionsError> {
        let Some(given) = &self.archive else { return Ok(None) };
        let location = Location::parse(given).map_err(refused)?;
        let store = location.open().map_err(refused)?;
        Ok(Some((location, Archive::new(store, self.keys()?))))
    }

    /// Returns whether a `serve` with these flags can write an archive.
    pub(crate) fn are_in(serve: &Command) -> bool {
        flags::<Self>().get_arguments().all(|own| has_flag_like(serve, own))
    }
}

impl Layer for ArchiveSettings {
    fn over(self, lower: Self) -> Self {
        Self {
            archive: self.archive.or(lower.archive),
            archive_keep: self.archive_keep.or(lower.archive_keep),
            archive_key_file: self.archive_key_file.or(lower.archive_key_file),
            archive_before_effects: self.archive_before_effects.or(lower.archive_before_effects),
            restore_from: self.restore_from.or(lower.restore_from),
            restore_until: self.restore_until.or(lower.restore_until),
        }
    }
}

fn refused(reason: String) -> OptionsError {
    OptionsError::Archive { reason }
}

fn read_keys(path: &Path) -> Result<Keys, OptionsError> {
    let read = || {
        let mut content = Vec::new();
        File::open(path)?.take(KEY_FILE_BYTES_MAX + 1).read_to_end(&mut content)?;
        if content.len() as u64 > KEY_FILE_BYTES_MAX {
            return Err(io::Error::other("it has more than 64 KiB, so it is no file of keys"));
        }
        Keys::parse(&content).map_err(io::Error::other)
    };
    read().map_err(|error| OptionsError::Secret {
        path: path.into(),
        error: paths::explain(path, error),
    })
}
