//! The flags of `serve` within an application's own command line.

use crate::{
    Settings,
    command_line::long_names,
    program::{FLAG_PREFIX, prefix_flags},
    settings::{ActorSettings, ArchiveSettings, GatewaySettings, OptionsError, ReadTokenSettings},
};
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use std::{ffi::OsString, sync::LazyLock};

/// All flags of `serve`, for [`Server::spawn`](crate::Server::spawn).
///
/// Flatten them into your clap command. Each starts with `--replica-`, so none clashes with your own `--listen` or
/// `--config`. The keys of the configuration file have no prefix. For a server named `bank`, `--replica-data` is also
/// the variable `BANK_REPLICA_DATA`, or else `BANK_DATA`.
///
/// Without clap, start from the default or from [`Settings`]:
///
/// ```
/// let flags = vsr_server::ReplicaFlags::default().set("config", "replica.toml").set("hold-version", "true");
/// ```
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ReplicaFlags {
    settings: Box<Settings>,
    /// By their names in `serve`, which parses them.
    given: Vec<(String, OsString)>,
}

impl ReplicaFlags {
    /// Gives the flag that `serve` has as `--name`. It replaces an earlier value, or adds one to a list such as `peer`.
    /// `spawn` refuses an unknown name or an invalid value.
    #[must_use]
    pub fn set(mut self, name: &str, value: impl Into<OsString>) -> Self {
        self.given.push((name.to_owned(), value.into()));
        self
    }

    /// Parses the flags as `serve` does, and also returns the settings below them.
    pub(super) fn parse(self, serve: Command) -> Result<(ArgMatches, Settings), OptionsError> {
        let known = long_names(&serve);
        let mut words = Vec::new();
        for (name, value) in self.given {
            if !known.contains(&name) {
                let known = known.join(", ");
                let reason = format!(
                    "this server has no setting {name:?}: remove it, or use one of {known}"
                );
                return Err(OptionsError::Flag { reason });
            }
            words.push(OsString::from_iter([format!("--{name}=").into(), value]));
        }

        let parser = serve.no_binary_name(true).args_override_self(true).disable_help_flag(true);
        let matches = parser.try_get_matches_from(words).map_err(|error| {
            let reason = error.to_string().trim_start_matches("error: ").trim_end().to_owned();
            OptionsError::Flag { reason }
        })?;
        Ok((matches, *self.settings))
    }
}

impl From<Settings> for ReplicaFlags {
    fn from(settings: Settings) -> Self {
        Self { settings: Box::new(settings), given: Vec::new() }
    }
}

/// The flags of any server, with their prefix. The id of each is its long name.
static FLAGS: LazyLock<Vec<Arg>> = LazyLock::new(|| {
    let mut serve = ActorSettings::augment_args(Settings::augment_args(Command::new("serve")));
    serve = ReadTokenSettings::augment_args(ArchiveSettings::augment_args(serve));
    if cfg!(feature = "gateway") {
        serve = GatewaySettings::augment_args(serve);
    }

    let known = long_names(&serve);
    let prefixed = serve.get_arguments().filter_map(|flag| {
        // clap takes static strings, and this runs once.
        let name: &str = format!("{FLAG_PREFIX}{}", flag.get_long()?).leak();
        let help = flag.get_help().map(ToString::to_string).unwrap_or_default();
        let help = prefix_flags(&help, |other| known.iter().any(|known| known == other));
        Some(flag.clone().id(name).long(name).help(help).help_heading("Replica"))
    });
    prefixed.collect()
});

/// Returns the names that they have in `serve`.
pub(super) fn names() -> Vec<String> {
    FLAGS.iter().map(|flag| flag.get_id().as_str()[FLAG_PREFIX.len()..].to_owned()).collect()
}

impl Args for ReplicaFlags {
    fn augment_args(command: Command) -> Command {
        command.args(&*FLAGS)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for ReplicaFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Self::default();
        flags.update_from_arg_matches(matches)?;
        Ok(flags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for id in FLAGS.iter().map(|flag| flag.get_id().as_str()) {
            let Some(values) = matches.get_raw(id) else { continue };
            let name = &id[FLAG_PREFIX.len()..];
            self.given.retain(|(earlier, _)| earlier != name);
            self.given.extend(values.map(|value| (name.to_owned(), value.to_owned())));
        }
        Ok(())
    }
}
