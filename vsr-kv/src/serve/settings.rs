//! The settings of `vsr-kv serve` that the server kit does not have.

use super::{ByteCount, OptionsError};
use crate::server::{self, Password, Reader};
use serde::Deserialize;
use std::{env, path::PathBuf};
use vsr_server::{
    Program,
    settings::{ClientPortSettings, Layer, parse_password, read_password, refuse_empty_variable},
};

/// The environment variable for the client password, used if no setting gives one.
const PASSWORD: &str = "VSR_REQUIREPASS";

/// The settings of the Redis port and the store.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, clap::Args)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct RedisSettings {
    /// The address to listen at for Redis clients. Default: 127.0.0.1:6379.
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) redis: Option<String>,
    /// The password that clients must send. Prefer --requirepass-file, because other users of the machine can
    /// see flags.
    #[arg(long, value_name = "PASSWORD")]
    pub(super) requirepass: Option<server::Password>,
    /// A file that contains the client password. The environment variable VSR_REQUIREPASS also sets the
    /// password.
    #[arg(long, value_name = "FILE", conflicts_with = "requirepass")]
    pub(super) requirepass_file: Option<PathBuf>,
    /// A read-only user and the file that contains its password, such as `grafana=/etc/vsr/grafana.password`.
    /// Repeat for each user.
    #[arg(long, value_name = "NAME=FILE")]
    pub(super) reader: Vec<server::ReaderFile>,
    /// Refuses writes that grow the store once it is larger than this, such as 100mb or 4gb; 0 means no
    /// limit. Default: up to half of the memory available to the process.
    #[arg(long, value_name = "SIZE")]
    pub(super) maxmemory: Option<ByteCount>,
    #[command(flatten)]
    #[serde(flatten)]
    pub(super) client_port: ClientPortSettings,
}

impl Layer for RedisSettings {
    fn over(self, lower: Self) -> Self {
        // Either password setting overrides both of a lower layer.
        let has_password = self.requirepass.is_some() || self.requirepass_file.is_some();
        Self {
            redis: self.redis.or(lower.redis),
            requirepass: if has_password { self.requirepass } else { lower.requirepass },
            requirepass_file: if has_password {
                self.requirepass_file
            } else {
                lower.requirepass_file
            },
            reader: if self.reader.is_empty() { lower.reader } else { self.reader },
            maxmemory: self.maxmemory.or(lower.maxmemory),
            client_port: self.client_port.over(lower.client_port),
        }
    }
}

impl RedisSettings {
    pub(super) fn refuse_empty_variables(&self, program: &Program) -> Result<(), OptionsError> {
        refuse_empty_variable(program, "redis", self.redis.as_deref())?;
        let empty_password = self.requirepass.as_ref().is_some_and(|it| it.is(b"")).then_some("");
        refuse_empty_variable(program, "requirepass", empty_password)
    }

    /// Returns the password for full access, from a file, a flag or the environment.
    pub(super) fn password(&self) -> Result<Option<Password>, OptionsError> {
        let (name, password) =
            match (&self.requirepass_file, &self.requirepass, env::var_os(PASSWORD)) {
                (Some(path), ..) => return read_password(path).map(Some),
                (_, Some(password), _) if password.is(b"") => {
                    ("--requirepass", parse_password(b""))
                }
                (_, None, Some(text)) => (PASSWORD, parse_password(text.as_encoded_bytes())),
                (_, password, _) => return Ok(password.clone()),
            };
        password.map(Some).map_err(|reason| OptionsError::Password { name, reason })
    }

    /// Loads the passwords of the read-only users.
    pub(super) fn readers(&self) -> Result<Vec<Reader>, OptionsError> {
        let load = |it: &server::ReaderFile| {
            Ok(Reader { name: it.name.as_str().into(), password: read_password(&it.file)? })
        };
        self.reader.iter().map(load).collect()
    }
}
