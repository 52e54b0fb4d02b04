//! Completes flags from the environment and the configuration file.

use super::{
    Layer, OptionsError, Settings, paths,
    redact::{redact, redact_entry},
    service_links::{Variables, is_of_service},
};
use crate::{Program, program::TOKEN_VARIABLE};
use clap::{Arg, ArgAction, Args, Command, error::ErrorKind};
use serde::Deserialize;
use std::{
    env, fs,
    path::{Path, PathBuf},
};
use toml::{
    Spanned,
    de::{DeTable, Deserializer},
};

impl Settings {
    /// Completes these settings from the environment, and then from the configuration file.
    ///
    /// Prints a warning to standard error for each variable that has the program's prefix but is no setting.
    /// Variables that Kubernetes or Docker set for a service are never settings.
    ///
    /// # Errors
    /// Fails if a variable or the file has an invalid value, or if the file has an unknown key.
    pub fn load(self, program: &Program) -> Result<Self, OptionsError> {
        warn_of_unknown(program, &[flags::<Self>()]);
        let settings = self
            .complete(program, Self::over, |table| Self::deserialize(Deserializer::from(table)))?;
        settings.refuse_empty_addresses(program)?;
        Ok(settings)
    }

    /// Like [`load`](Self::load), and also completes the application's `own` settings, which share the file.
    ///
    /// # Errors
    /// As for [`load`](Self::load).
    pub fn load_with<T: Layer>(self, own: T, program: &Program) -> Result<(Self, T), OptionsError> {
        warn_of_unknown(program, &[flags::<Self>(), flags::<T>()]);
        let own = own.over(from_variables(program, &|name| env::var_os(name))?);
        let mut in_file = T::default();
        let settings = self.complete(program, Self::over, |mut table| {
            in_file = T::deserialize(Deserializer::from(take_keys::<T>(&mut table)))?;
            Self::deserialize(Deserializer::from(table))
        })?;
        settings.refuse_empty_addresses(program)?;
        Ok((settings, own.over(in_file)))
    }

    fn refuse_empty_addresses(&self, program: &Program) -> Result<(), OptionsError> {
        refuse_empty_variable(program, "listen", self.listen.as_deref())?;
        refuse_empty_variable(program, "clients", self.clients.as_deref())?;
        refuse_empty_variable(program, "admin", self.admin.as_deref())?;
        refuse_empty_variable(program, "join", self.join.first().map(String::as_str))
    }

    /// Like [`load`](Self::load), but ignores unknown keys, which may be the application's. It keeps both
    /// `peer` and `join`, because `force` must probe every known address.
    pub(crate) fn load_own_keys(self, program: &Program) -> Result<Self, OptionsError> {
        self.complete(program, Self::merge, |mut table| {
            Self::deserialize(Deserializer::from(take_keys::<Self>(&mut table)))
        })
    }

    fn complete(
        self,
        program: &Program,
        over: fn(Self, Self) -> Self,
        parse: impl FnMut(Spanned<DeTable<'_>>) -> Result<Self, toml::de::Error>,
    ) -> Result<Self, OptionsError> {
        // Released versions of vsr-kv join if the file has `join`, even with the flag --peer. Such a replica
        // must not found a group after an upgrade.
        let over_file = if self.peer.is_empty() { over } else { Self::merge };
        let mut settings = over(self, from_variables(program, &|name| env::var_os(name))?);
        let Some(path) = settings.config.take() else { return Ok(settings) };
        let text = read(&path)?;
        match parse_file(&text, parse) {
            Ok(in_file) => Ok(over_file(settings, in_file)),
            Err(error) => Err(OptionsError::File { path, error }),
        }
    }
}

/// Completes the flags of a command from the environment and a replica's file, whose other keys it ignores.
pub(crate) fn load_alone<T: Layer>(
    flags: T,
    config: Option<PathBuf>,
    program: &Program,
) -> Result<T, OptionsError> {
    let given = flags.over(from_variables(program, &|name| env::var_os(name))?);
    let mut in_file = T::default();
    Settings { config, ..Settings::default() }.complete(program, Settings::over, |mut table| {
        in_file = T::deserialize(Deserializer::from(take_keys::<T>(&mut table)))?;
        Ok(Settings::default())
    })?;
    Ok(given.over(in_file))
}

fn parse_file(
    text: &str,
    mut parse: impl FnMut(Spanned<DeTable<'_>>) -> Result<Settings, toml::de::Error>,
) -> Result<Settings, toml::de::Error> {
    let table = DeTable::parse(text).map_err(|error| redact(error, text))?;
    let error = match parse(table.clone()) {
        Ok(settings) => return Ok(settings),
        Err(error) if error.span().is_some_and(|span| span != table.span()) => {
            return Err(redact(error, text));
        }
        Err(error) => error,
    };

    // serde loses the position within flattened settings. So entries are added until the same error appears.
    let mut first_entries = Spanned::new(table.span(), DeTable::new());
    let mut has_error = |entries: &Spanned<DeTable<'_>>| {
        parse(entries.clone()).is_err_and(|own| own.message() == error.message())
    };
    if !has_error(&first_entries) {
        for (key, value) in table.get_ref() {
            first_entries.get_mut().insert(key.clone(), value.clone());
            if has_error(&first_entries) {
                return Err(redact_entry(error, text, key.get_ref(), value.span().start));
            }
        }
    }
    Err(redact(error, text))
}

const EMPTY: &str = "it is empty: set a value, or remove the variable";

/// Checks a text setting that must not be empty. `flag` is its long name, and `value` its loaded value.
///
/// Loading accepts empty text, because it is valid for some settings, and a flag may override the variable.
///
/// # Errors
/// Fails if the value and its environment variable are empty. The error names the variable.
pub fn refuse_empty_variable(
    program: &Program,
    flag: &str,
    value: Option<&str>,
) -> Result<(), OptionsError> {
    let name = program.variable(flag);
    let is_empty = |text: &str| text.trim().is_empty();
    if value.is_some_and(is_empty) && env::var(&name).is_ok_and(|text| is_empty(&text)) {
        return Err(OptionsError::Variable { name, reason: EMPTY.to_owned() });
    }
    Ok(())
}

fn read(path: &Path) -> Result<String, OptionsError> {
    fs::read_to_string(path).map_err(|error| OptionsError::Unreadable {
        path: path.into(),
        error: paths::explain(path, error),
    })
}

pub(super) fn flags<T: Args>() -> Command {
    T::augment_args(Command::new("settings")).no_binary_name(true)
}

/// Moves the keys that are flags of `T` to a new table.
fn take_keys<'a, T: Args>(table: &mut Spanned<DeTable<'a>>) -> Spanned<DeTable<'a>> {
    let flags = flags::<T>();
    let taken =
        flags.get_arguments().filter_map(|flag| table.get_mut().remove_entry(flag.get_long()?));
    let taken = taken.collect();
    Spanned::new(table.span(), taken)
}

fn warn_of_unknown(program: &Program, known: &[Command]) {
    let names = env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
    // Settings are loaded before logging is set up. The value is left out, because it may be a secret.
    for name in names.filter(|name| is_unknown(program, known, name)) {
        let help = program.message("`serve --help`");
        eprintln!(
            "warning: the environment variable {name} is not a setting, and is ignored: see {help}"
        );
    }
    let longs = known.iter().flat_map(Command::get_arguments).filter_map(Arg::get_long);
    for name in longs.map(|long| program.variable(long)) {
        if is_of_service(&name, &|name| env::var_os(name)) {
            eprintln!(
                "warning: the environment variable {name} describes a Kubernetes Service or a Docker link, \
                 and is ignored: give the setting as a flag, or set enableServiceLinks: false"
            );
        }
    }
}

/// Returns whether a variable has the program's prefix, but belongs to none of the `known` flags.
pub(super) fn is_unknown(program: &Program, known: &[Command], name: &str) -> bool {
    let Some(rest) = name.strip_prefix(&program.reserved_variables()) else { return false };
    // Kubernetes and Docker set such variables for each service.
    let is_injected = ["_PORT", "_SERVICE_"].iter().any(|part| format!("_{rest}").contains(part));
    let is_secret = name == TOKEN_VARIABLE || program.password_variable == Some(name);
    let mut longs = known.iter().flat_map(Command::get_arguments).filter_map(Arg::get_long);
    !is_injected && !is_secret && !longs.any(|long| program.variable(long) == name)
}

/// Parses the variables as if they were the flags of one command line.
pub(super) fn from_variables<T: Layer>(
    program: &Program,
    variables: Variables<'_>,
) -> Result<T, OptionsError> {
    let (mut settings, mut line) = (T::default(), Vec::new());
    for flag in flags::<T>().get_arguments() {
        let Some(long) = flag.get_long() else { continue };
        let name = program.variable(long);
        let Some(value) = variables(&name).filter(|_| !is_of_service(&name, variables)) else {
            continue;
        };
        let invalid =
            |reason: &str| OptionsError::Variable { name: name.clone(), reason: reason.to_owned() };
        let value = value.to_str().ok_or_else(|| invalid("it is not UTF-8 text"))?;
        // The line is parsed after each variable, so that an error can name the variable that caused it.
        line.extend(words(flag, long, value));
        let matches = flags::<T>().try_get_matches_from(&line);
        let parsed = matches.and_then(|matches| T::from_arg_matches(&matches));
        settings = match parsed {
            Ok(parsed) => parsed,
            Err(_) if value.trim().is_empty() => return Err(invalid(EMPTY)),
            Err(error) => return Err(invalid(&cause(&error, flag, long))),
        };
    }
    Ok(settings)
}

fn words(flag: &Arg, long: &str, value: &str) -> Vec<String> {
    match (flag.get_action(), value) {
        (ArgAction::Append, _) => {
            value.split(',').map(|item| format!("--{long}={}", item.trim())).collect()
        }
        (ArgAction::SetTrue, "true") => vec![format!("--{long}")],
        (ArgAction::SetTrue, "false") => Vec::new(),
        _ => vec![format!("--{long}={value}")],
    }
}

/// Leaves out clap's own text, which quotes the value: it may be a password.
fn cause(error: &clap::Error, flag: &Arg, long: &str) -> String {
    if error.kind() == ErrorKind::ArgumentConflict {
        return "it conflicts with another variable: remove one of them".to_owned();
    }
    let choices = flag.get_value_parser().possible_values();
    let choices =
        choices.map(|all| all.map(|it| it.get_name().to_owned()).collect::<Vec<_>>().join(" or "));
    match (std::error::Error::source(error), choices) {
        (Some(cause), _) => cause.to_string(),
        (None, Some(choices)) => format!("give {choices}, or remove the variable"),
        (None, None) => format!("give a value that --{long} accepts, or remove the variable"),
    }
}
