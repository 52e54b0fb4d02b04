//! The setting of the admin port's read-only token.

use super::{Layer, Options, OptionsError, SecretFile, read_password};
use clap::Args;
use serde::Deserialize;
use std::{io, path::PathBuf};

/// A second token for the admin port, which allows only reads. The built-in `serve` and
/// [`ReplicaFlags`](crate::ReplicaFlags) have this flag.
///
/// It is not part of [`Settings`](super::Settings), where a new name could clash with a flag of the
/// application. To offer it in your own `serve`, flatten it into your [`Layer`], and
/// [`apply`](Self::apply) it.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Args)]
#[command(about = None, long_about = None)]
#[group(skip)]
#[serde(default, rename_all = "kebab-case")]
#[non_exhaustive]
pub struct ReadTokenSettings {
    /// A file with a second token, which allows the live page, `export`, `backup` and the other commands that
    /// only read. It needs --admin-token-file.
    #[arg(long, value_name = "FILE")]
    pub admin_read_token_file: Option<PathBuf>,
}

impl ReadTokenSettings {
    /// Makes the admin port of `options` accept the token, if one is given.
    ///
    /// # Errors
    /// Fails if the token cannot be read, or if changes need no other token, because it would then protect nothing.
    pub fn apply(self, options: &mut Options) -> Result<(), OptionsError> {
        let Some(path) = self.admin_read_token_file else { return Ok(()) };
        let admin_token = options.admin_token.as_ref();
        let admin_token = admin_token.ok_or(OptionsError::Missing { name: "admin-token-file" })?;

        // It is noted first, so that a change of the file in between is not missed.
        let file = SecretFile::of_read_token(&path);
        let token = read_password(&path)?;
        if token == *admin_token {
            let reason =
                "it is the same as the admin token: create another with `openssl rand -hex 32`";
            return Err(OptionsError::Secret { path, error: io::Error::other(reason) });
        }

        options.admin_read_token = Some(token);
        options.secret_files.extend(file);
        Ok(())
    }
}

impl Layer for ReadTokenSettings {
    fn over(self, lower: Self) -> Self {
        Self { admin_read_token_file: self.admin_read_token_file.or(lower.admin_read_token_file) }
    }
}
