//! The settings of the client port that are newer than [`Settings`](super::Settings).

use super::Layer;
use serde::Deserialize;
use std::num::NonZeroUsize;

/// The limits of the port for remote clients. The built-in `serve` has these flags.
///
/// They are not part of [`Settings`](super::Settings), where a new name could clash with a flag of the
/// application. To offer them in your own `serve`, flatten them into your [`Layer`], and copy them to the
/// [`Options`](super::Options).
#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize, clap::Args)]
#[command(about = None, long_about = None)]
#[serde(default, rename_all = "kebab-case")]
#[non_exhaustive]
pub struct ClientPortSettings {
    /// The maximum number of remote clients that are connected to this replica. Each takes a file descriptor.
    /// Default: 1024.
    #[arg(long, value_name = "N")]
    pub client_connections: Option<NonZeroUsize>,
}

impl Layer for ClientPortSettings {
    fn over(self, lower: Self) -> Self {
        Self { client_connections: self.client_connections.or(lower.client_connections) }
    }
}
