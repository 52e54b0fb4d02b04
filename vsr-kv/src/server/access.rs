//! Who may do what at a port for clients.

use super::Password;
use crate::command::{Command, Handler, Local};
use crate::tls::Tls;
use serde::Deserialize;
use std::{str::FromStr, sync::Arc};

/// What a port for clients asks for besides [`requirepass`](super::Settings::requirepass), and whether it speaks TLS.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// It speaks TLS, and nothing else.
    pub tls: Option<Tls>,
    /// Who may read, and change nothing.
    pub readers: Vec<Reader>,
}

/// A user who may read, and change nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reader {
    /// What he is called.
    pub name: Arc<str>,
    /// What he must know.
    pub password: Password,
}

impl Access {
    /// The reader whose name and password these are. It takes the same time whoever it is.
    pub(super) fn reader(&self, name: &[u8], password: &[u8]) -> Option<Arc<str>> {
        self.readers.iter().fold(None, |found, reader| {
            let knows = reader.password.is(password);
            if knows && reader.name.as_bytes() == name { Some(reader.name.clone()) } else { found }
        })
    }
}

/// Whether a reader may give a command. What is in no list changes something, or may.
pub(super) fn is_for_readers(command: &Command, in_transaction: bool) -> bool {
    match command.run {
        Handler::Store(_) | Handler::Composed(_) => command.flags.contains(&"readonly"),
        Handler::Transaction(_) => true,
        // A transaction would try passwords without a pause between them.
        Handler::Local(Local::Auth | Local::Hello) => !in_transaction,
        // The scripts of others.
        Handler::Local(which) => which != Local::Script,
        Handler::Script(_) | Handler::Control(_) | Handler::Order(_) => false,
    }
}

/// A reader as the settings name him: `grafana=/etc/vsr/grafana.password`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct ReaderFile {
    /// What he is called.
    pub name: String,
    /// Where his password is.
    pub file: std::path::PathBuf,
}

/// What is wrong with a text that should name a reader.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
// The text is not shown, because it may be `name:password`.
#[error(
    "a reader is given like `grafana=/etc/vsr/grafana.password`: a name other than `default`, and the file with its password"
)]
pub struct ReaderError {
    /// The text.
    pub text: String,
}

impl FromStr for ReaderFile {
    type Err = ReaderError;

    fn from_str(text: &str) -> Result<Self, ReaderError> {
        match text.split_once('=') {
            // The other user has that name.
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
