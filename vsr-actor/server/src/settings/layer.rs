//! Settings that may come from flags, the environment or a file.

use clap::Args;
use serde::de::DeserializeOwned;

/// Settings that can come from flags, the environment and the configuration file. Implement it for the
/// application's own settings, and pass them to [`Settings::load_with`](super::Settings::load_with).
///
/// The long name of a flag is also its key in the file. For a program named `bank`, `--greeting-text` is the
/// variable `BANK_GREETING_TEXT`. No flag may be required or have a default value.
pub trait Layer: Args + DeserializeOwned + Default {
    /// Returns these settings, completed from `lower`.
    #[must_use]
    fn over(self, lower: Self) -> Self;
}
