//! The settings that only the built-in `serve` has, mostly for upgrades and for recovering from a bad one.
//!
//! They are not part of [`Settings`](super::Settings), because applications flatten that into their own
//! flags, where a new name could clash with one of theirs.

use super::{ClientPortSettings, Layer};
use serde::Deserialize;
use std::{num::NonZeroU32, time::Duration};
use vsr_actor::Config;

/// Settings that override fields of the application's [`Config`].
pub(crate) trait Overrides: Layer {
    /// Changes the fields whose settings are given.
    fn apply(self, config: &mut Config);

    fn client_port(&self) -> ClientPortSettings;

    /// Returns the names of the effects to hold at the start. `None` holds all.
    fn effect_holds(&self) -> Vec<Option<String>> {
        Vec::new()
    }
}

/// The settings of every server.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, clap::Args)]
#[command(about = None, long_about = None)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct VersionSettings {
    /// Keeps the group from activating a newer version of the state machine until `members activate`, so that
    /// an upgrade can be rolled back. Set it on all replicas.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    hold_version: Option<bool>,
    #[command(flatten)]
    #[serde(flatten)]
    client_port: ClientPortSettings,
}

impl Layer for VersionSettings {
    fn over(self, lower: Self) -> Self {
        Self {
            hold_version: self.hold_version.or(lower.hold_version),
            client_port: self.client_port.over(lower.client_port),
        }
    }
}

impl Overrides for VersionSettings {
    fn apply(self, config: &mut Config) {
        config.hold_version = self.hold_version.unwrap_or(config.hold_version);
    }

    fn client_port(&self) -> ClientPortSettings {
        self.client_port
    }
}

/// The settings of a server of durable actors.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, clap::Args)]
#[command(about = None, long_about = None)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct ActorSettings {
    #[command(flatten)]
    #[serde(flatten)]
    version: VersionSettings,
    /// While this replica is the primary, it fires no timer and delivers no queued message. Calls still work.
    /// Set it on all replicas to recover from a timer or message whose handler ends the process.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    hold_deliveries: Option<bool>,
    /// Holds all effects in the whole group at this start, until `effects resume`. This replica runs none before.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    hold_effects: Option<bool>,
    /// Like --hold-effects, for the effects of one type. It can be repeated.
    #[arg(long, value_name = "NAME")]
    hold_effect_type: Vec<String>,
    /// How long the handler of an actor may run before its message fails. Default: 5s.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    handler_timeout: Option<Duration>,
    /// The memory for the caches and the latest changes of the actors, in MiB. Default: 512, but at
    /// most a third of the memory of the machine or the container.
    #[arg(long, value_name = "N")]
    actor_memory_mib: Option<NonZeroU32>,
    /// The free disk space that a majority needs to take new work, in MiB. Default: from 256 to 1536, by their size.
    #[arg(long, value_name = "N")]
    disk_reserve_mib: Option<u32>,
}

impl Layer for ActorSettings {
    fn over(self, lower: Self) -> Self {
        Self {
            version: self.version.over(lower.version),
            hold_deliveries: self.hold_deliveries.or(lower.hold_deliveries),
            hold_effects: self.hold_effects.or(lower.hold_effects),
            hold_effect_type: if self.hold_effect_type.is_empty() {
                lower.hold_effect_type
            } else {
                self.hold_effect_type
            },
            handler_timeout: self.handler_timeout.or(lower.handler_timeout),
            actor_memory_mib: self.actor_memory_mib.or(lower.actor_memory_mib),
            disk_reserve_mib: self.disk_reserve_mib.or(lower.disk_reserve_mib),
        }
    }
}

/// A replica needs three times its budget.
fn memory_budget(flag_mib: Option<NonZeroU32>, usual: u64, available: Option<u64>) -> u64 {
    let fitting = available.map_or(u64::MAX, |bytes| bytes / 3);
    let budget = flag_mib.map_or(usual.min(fitting), |mib| u64::from(mib.get()) << 20);
    if budget > fitting {
        tracing::warn!(
            "this process may run out of memory: raise its limit, or lower --actor-memory-mib to {}",
            fitting >> 20
        );
    }
    budget
}

/// Returns the budget that `serve` would have without a flag.
pub(crate) fn restore_memory_budget(config: &Config) -> u64 {
    memory_budget(None, config.actor_memory_bytes, crate::process::available_memory())
}

impl Overrides for ActorSettings {
    fn apply(self, config: &mut Config) {
        self.version.apply(config);
        config.hold_deliveries = self.hold_deliveries.unwrap_or(config.hold_deliveries);
        config.handler_timeout = self.handler_timeout.unwrap_or(config.handler_timeout);
        config.actor_memory_bytes = memory_budget(
            self.actor_memory_mib,
            config.actor_memory_bytes,
            crate::process::available_memory(),
        );
        config.disk_reserve_bytes =
            self.disk_reserve_mib.map(|mib| u64::from(mib) << 20).or(config.disk_reserve_bytes);
    }

    fn client_port(&self) -> ClientPortSettings {
        self.version.client_port
    }

    fn effect_holds(&self) -> Vec<Option<String>> {
        let all = self.hold_effects.is_some_and(|holds| holds).then_some(None);
        self.hold_effect_type.iter().cloned().map(Some).chain(all).collect()
    }
}

/// The server's own settings, and those of the application.
#[derive(Default, Deserialize, clap::Args)]
#[command(about = None, long_about = None)]
#[group(skip)]
#[serde(bound = "")]
pub(crate) struct WithOwn<T: Layer, S: Layer> {
    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) overrides: T,
    #[command(flatten)]
    #[serde(flatten)]
    pub(crate) own: S,
}

impl<T: Layer, S: Layer> Layer for WithOwn<T, S> {
    fn over(self, lower: Self) -> Self {
        Self { overrides: self.overrides.over(lower.overrides), own: self.own.over(lower.own) }
    }
}

/// The settings of an application that has none.
#[derive(Default, Deserialize, clap::Args)]
#[command(about = None, long_about = None)]
pub(crate) struct NoSettings {}

impl Layer for NoSettings {
    fn over(self, _: Self) -> Self {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn applied<T: Overrides>(upper: &str, lower: &str, mut config: Config) -> Config {
        let parse = |text| toml::from_str::<T>(text).expect(text);
        parse(upper).over(parse(lower)).apply(&mut config);
        config
    }

    #[test]
    fn the_hold_of_the_application_applies_unless_the_setting_is_given() {
        let mut config = Config::default();
        config.hold_version = true;
        let holds =
            |upper, lower| applied::<VersionSettings>(upper, lower, config.clone()).hold_version;
        assert!(holds("", ""));
        assert!(!holds("", "hold-version = false"));
        assert!(holds("hold-version = true", "hold-version = false"));
    }

    #[test]
    fn a_server_of_actors_overrides_only_what_is_given() {
        let mut config = Config::default();
        (config.hold_deliveries, config.handler_timeout) = (true, Duration::from_secs(9));
        let fields = |upper, lower| {
            let config = applied::<ActorSettings>(upper, lower, config.clone());
            (config.hold_version, config.hold_deliveries, config.handler_timeout.as_secs())
        };
        assert_eq!(fields("", ""), (false, true, 9));
        let lower = "hold-version = true\nhold-deliveries = false\nhandler-timeout = '2s'";
        assert_eq!(fields("", lower), (true, false, 2));
        assert_eq!(fields("handler-timeout = '1s'", lower), (true, false, 1));
        let memory = |upper| applied::<ActorSettings>(upper, "", config.clone()).actor_memory_bytes;
        assert_eq!([memory(""), memory("actor-memory-mib = 64")], [512 << 20, 64 << 20]);
    }

    #[test]
    fn only_the_flag_takes_more_than_a_third_of_the_memory() {
        let budgets = [None, Some(3000), Some(300)].map(|limit| memory_budget(None, 512, limit));
        assert_eq!(budgets, [512, 512, 100]);
        assert_eq!(memory_budget(NonZeroU32::new(1), 512, Some(300)), 1 << 20);
    }
}
