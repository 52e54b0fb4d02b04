//! The settings of the HTTP gateway. Only a server that has one shows them.

use super::Layer;
use serde::Deserialize;
use std::{num::NonZeroUsize, path::PathBuf};

#[derive(Clone, Debug, Default, PartialEq, Deserialize, clap::Args)]
#[command(about = None, long_about = None)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct GatewaySettings {
    /// The address of the HTTP gateway. Any but localhost needs --http-tokens. Default: 127.0.0.1:8080.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) http_listen: Option<String>,
    /// The TOML file that grants routes and keys to tokens. A change takes effect within two seconds.
    #[arg(long, value_name = "FILE")]
    pub(crate) http_tokens: Option<PathBuf>,
    /// Lets everybody who reaches the gateway use all its routes, as behind a proxy that checks callers.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) http_no_auth: Option<bool>,
    /// Refuses unknown fields, and requires an Idempotency-Key wherever a repeat would count twice.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) http_strict: Option<bool>,
    /// A site whose pages may call the gateway, such as `https://shop.example`. It can be repeated.
    #[arg(long, value_name = "ORIGIN")]
    pub(crate) http_cors_origin: Vec<String>,
    /// The gateway's certificate in PEM, followed by any intermediate CAs. It is reloaded when it changes.
    #[arg(long, value_name = "FILE")]
    pub(crate) http_tls_cert: Option<PathBuf>,
    /// The private key of --http-tls-cert.
    #[arg(long, value_name = "FILE")]
    pub(crate) http_tls_key: Option<PathBuf>,
    /// The maximum number of connections to the gateway, including event streams. Default: 1024.
    #[arg(long, value_name = "N")]
    pub(crate) http_connections: Option<NonZeroUsize>,
}

impl Layer for GatewaySettings {
    fn over(self, lower: Self) -> Self {
        Self {
            http_listen: self.http_listen.or(lower.http_listen),
            http_tokens: self.http_tokens.or(lower.http_tokens),
            http_no_auth: self.http_no_auth.or(lower.http_no_auth),
            http_strict: self.http_strict.or(lower.http_strict),
            http_cors_origin: if self.http_cors_origin.is_empty() {
                lower.http_cors_origin
            } else {
                self.http_cors_origin
            },
            http_tls_cert: self.http_tls_cert.or(lower.http_tls_cert),
            http_tls_key: self.http_tls_key.or(lower.http_tls_key),
            http_connections: self.http_connections.or(lower.http_connections),
        }
    }
}
