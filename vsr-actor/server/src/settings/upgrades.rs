//! The settings for upgrades, which only the built-in `serve` has.
//!
//! They are not part of [`Settings`](super::Settings), because applications flatten that into their own
//! flags, where a new name could clash with one of theirs.

use super::Layer;
use serde::Deserialize;
use vsr_actor::Config;

/// Settings that override fields of the application's [`Config`].
pub(crate) trait Overrides: Layer {
    /// Changes the fields whose settings are given.
    fn apply(self, config: &mut Config);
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
}

impl Layer for VersionSettings {
    fn over(self, lower: Self) -> Self {
        Self { hold_version: self.hold_version.or(lower.hold_version) }
    }
}

impl Overrides for VersionSettings {
    fn apply(self, config: &mut Config) {
        config.hold_version = self.hold_version.unwrap_or(config.hold_version);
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
        let holds = |upper, lower| applied::<VersionSettings>(upper, lower, config.clone()).hold_version;
        assert!(holds("", ""));
        assert!(!holds("", "hold-version = false"));
        assert!(holds("hold-version = true", "hold-version = false"));
    }
}
