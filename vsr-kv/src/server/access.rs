//! Access control for the Redis port: TLS and read-only users.

use super::Password;
use crate::command::{Command, Handler, Local};
use crate::tls::Tls;
use serde::Deserialize;
use std::{str::FromStr, sync::Arc};

/// The access settings of a Redis port, in addition to [`requirepass`](super::Settings::requirepass).
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// If set, the port accepts only TLS connections.
    pub tls: Option<Tls>,
    /// The read-only users.
    pub readers: Vec<Reader>,
}

/// A read-only user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reader {
    /// The user name.
    pub name: Arc<str>,
    /// The user's password.
    pub password: Password,
}

impl Access {
    /// Returns the reader with these credentials. It compares every password, so its timing does not reveal
    /// which names exist.
    pub(super) fn reader(&self, name: &[u8], password: &[u8]) -> Option<Arc<str>> {
        self.readers.iter().fold(None, |found, reader| {
            let knows = reader.password.is(password);
            if knows && reader.name.as_bytes() == name { Some(reader.name.clone()) } else { found }
        })
    }
}

/// Returns whether a read-only user may run a command.
pub(super) fn is_for_readers(command: &Command, in_transaction: bool) -> bool {
    match command.run {
        Handler::Store(_) | Handler::Composed(_) => command.flags.contains(&"readonly"),
        Handler::Transaction(_) => true,
        // In a transaction, password attempts would bypass the throttle.
        Handler::Local(Local::Auth | Local::Hello) => !in_transaction,
        // `SCRIPT` changes the cache that other users rely on.
        Handler::Local(which) => which != Local::Script,
        Handler::Script(_) | Handler::Control(_) | Handler::Order(_) => false,
    }
}

/// A read-only user as it is configured: `grafana=/etc/vsr/grafana.password`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct ReaderFile {
    /// The user name.
    pub name: String,
    /// The file that contains the password.
    pub file: std::path::PathBuf,
}

/// The error returned when a [`ReaderFile`] cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
// The text is not shown, because it may be `name:password`.
#[error(
    "a reader must be NAME=FILE, such as `grafana=/etc/vsr/grafana.password`: a name other than `default`, and the file with its password"
)]
pub struct ReaderError {
    /// The rejected text.
    pub text: String,
}

impl FromStr for ReaderFile {
    type Err = ReaderError;

    fn from_str(text: &str) -> Result<Self, ReaderError> {
        match text.split_once('=') {
            // `default` is the user with full access.
            Some((name, file)) if !name.is_empty() && name != "default" && !file.is_empty() => {
                Ok(Self { name: name.to_owned(), file: file.into() })
            }
            _ => Err(ReaderError { text: text.to_owned() }),
        }
    }
}

impl TryFrom<String> for ReaderFile {
    type Error = ReaderError;

    fn try_from(text: String) -> Result<Self, ReaderError> {
        text.parse()
    }
}
