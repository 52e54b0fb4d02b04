//! Completes flags from the environment and the configuration file.

use super::{OptionsError, Settings, redact::redact};
use crate::Program;
use clap::{Arg, ArgAction, Args, Command};
use serde::{Deserialize, de::DeserializeOwned};
use std::{env, ffi::OsString, fs, path::Path};
use toml::{
    Spanned,
    de::{DeTable, Deserializer},
};

/// Settings that can come from flags, the environment and the configuration file. Implement it for the
/// application's own settings, and pass them to [`Settings::load_with`].
///
/// The long name of a flag is also its key in the file. For a program named `bank`, `--greeting-text` is the
/// variable `BANK_GREETING_TEXT`. No flag may be required or have a default value.
pub trait Layer: Args + DeserializeOwned + Default {
    /// Returns these settings, completed from `lower`.
    #[must_use]
    fn over(self, lower: Self) -> Self;
}

type Variables<'a> = &'a dyn Fn(&str) -> Option<OsString>;

impl Settings {
    /// Completes these settings from the environment, and then from the configuration file.
    ///
    /// # Errors
    /// Fails if a variable or the file has an invalid value, or if the file has an unknown key.
    pub fn load(self, program: &Program) -> Result<Self, OptionsError> {
        self.complete(program, |table| Self::deserialize(Deserializer::from(table)))
    }

    /// Like [`load`](Self::load), and also completes the application's `own` settings, which share the file.
    ///
    /// # Errors
    /// As for [`load`](Self::load).
    pub fn load_with<T: Layer>(self, own: T, program: &Program) -> Result<(Self, T), OptionsError> {
        let own = own.over(from_variables(program, &|name| env::var_os(name))?);
        let mut in_file = T::default();
        let settings = self.complete(program, |mut table| {
            in_file = T::deserialize(Deserializer::from(take_keys::<T>(&mut table)))?;
            Self::deserialize(Deserializer::from(table))
        })?;
        Ok((settings, own.over(in_file)))
    }

    /// Like [`load`](Self::load), but ignores unknown keys, which may be the application's.
    pub(crate) fn load_own_keys(self, program: &Program) -> Result<Self, OptionsError> {
        self.complete(program, |mut table| {
            Self::deserialize(Deserializer::from(take_keys::<Self>(&mut table)))
        })
    }

    fn complete(
        self,
        program: &Program,
        parse: impl FnOnce(Spanned<DeTable<'_>>) -> Result<Self, toml::de::Error>,
    ) -> Result<Self, OptionsError> {
        let mut settings = self.over(from_variables(program, &|name| env::var_os(name))?);
        let Some(path) = settings.config.take() else { return Ok(settings) };
        let text = read(&path)?;
        match DeTable::parse(&text).and_then(parse) {
            Ok(in_file) => Ok(settings.over(in_file)),
            Err(error) => Err(OptionsError::File { path, error: redact(error, &text) }),
        }
    }
}

fn read(path: &Path) -> Result<String, OptionsError> {
    fs::read_to_string(path).map_err(|error| OptionsError::Unreadable { path: path.into(), error })
}

pub(super) fn flags<T: Args>() -> Command {
    T::augment_args(Command::new("settings")).no_binary_name(true)
}

/// Moves the keys that are flags of `T` to a new table.
fn take_keys<'a, T: Args>(table: &mut Spanned<DeTable<'a>>) -> Spanned<DeTable<'a>> {
    let flags = flags::<T>();
    let taken = flags.get_arguments().filter_map(|flag| table.get_mut().remove_entry(flag.get_long()?));
    let taken = taken.collect();
    Spanned::new(table.span(), taken)
}

/// Parses each variable as if it were its flag. Other variables with the program's prefix are ignored,
/// because Kubernetes and Docker set some for each service.
pub(super) fn from_variables<T: Layer>(
    program: &Program,
    variables: Variables<'_>,
) -> Result<T, OptionsError> {
    let mut settings = T::default();
    for flag in flags::<T>().get_arguments() {
        let Some(long) = flag.get_long() else { continue };
        let name = format!("{}_{long}", program.prefix()).replace('-', "_").to_ascii_uppercase();
        let Some(value) = variables(&name) else { continue };
        let invalid = |reason: &str| OptionsError::Variable { name: name.clone(), reason: reason.to_owned() };
        let value = value.to_str().ok_or_else(|| invalid("it is not UTF-8 text"))?;
        let matches = flags::<T>().try_get_matches_from(words(flag, long, value));
        let parsed = matches.and_then(|matches| T::from_arg_matches(&matches));
        settings = settings.over(parsed.map_err(|error| invalid(&cause(&error, long)))?);
    }
    Ok(settings)
}

fn words(flag: &Arg, long: &str, value: &str) -> Vec<String> {
    match (flag.get_action(), value) {
        (ArgAction::Append, _) => value.split(',').map(|item| format!("--{long}={}", item.trim())).collect(),
        (ArgAction::SetTrue, "true") => vec![format!("--{long}")],
        (ArgAction::SetTrue, "false") => Vec::new(),
        _ => vec![format!("--{long}={value}")],
    }
}

/// Leaves out clap's own text, which quotes the value: it may be a password.
fn cause(error: &clap::Error, long: &str) -> String {
    match std::error::Error::source(error) {
        Some(cause) => cause.to_string(),
        None => format!("give a value that --{long} accepts, or remove the variable"),
    }
}
