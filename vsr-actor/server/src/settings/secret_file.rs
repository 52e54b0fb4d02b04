//! Notices that the file of a token or a shared secret has changed while the replica runs.

use super::{Settings, parse_password};
use crate::auth::Password;
use parking_lot::Mutex;
use std::{
    fmt, fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tracing::{error, info};
use vsr_actor::pki::{Reloaded, keep_reloading};

const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Kind {
    AdminToken,
    ReadToken,
    Peers,
    Clients,
}

/// The tokens that an admin port accepts now.
#[derive(Clone)]
pub(crate) struct AdminTokens {
    pub(crate) full: Option<Arc<Mutex<Password>>>,
    pub(crate) read: Option<Arc<Mutex<Password>>>,
}

#[derive(Clone)]
pub(crate) struct SecretFile {
    kind: Kind,
    path: PathBuf,
    in_use: Vec<u8>,
}

impl SecretFile {
    /// Leaves out a pipe, which can be read only once.
    fn of(kind: Kind, path: &Path) -> Option<Self> {
        let in_use = path.is_file().then(|| fs::read(path).ok())??;
        Some(Self { kind, path: path.into(), in_use })
    }

    pub(super) fn all_of(flags: &Settings) -> Vec<Self> {
        let files = [
            (Kind::AdminToken, &flags.admin_token_file),
            (Kind::Peers, &flags.peer_secret_file),
            (Kind::Clients, &flags.client_secret_file),
        ];
        files.into_iter().filter_map(|(kind, path)| Self::of(kind, path.as_ref()?)).collect()
    }

    pub(super) fn of_read_token(path: &Path) -> Option<Self> {
        Self::of(Kind::ReadToken, path)
    }

    /// Runs until it is dropped.
    pub(crate) async fn watch(self, tokens: AdminTokens) {
        let path = self.path.display().to_string();
        let report = |reloaded: Reloaded| {
            if reloaded.is_renewed {
                info!("the admin port has reloaded its token");
            }
            if let Some(reason) = reloaded.new_reason {
                error!("the earlier secret in {path} stays valid: {reason}");
            }
        };

        let file = Arc::new(Mutex::new(self));
        let reload = move || file.lock().reload(&tokens);
        keep_reloading(INTERVAL, reload, report).await;
    }

    fn reload(&mut self, tokens: &AdminTokens) -> Result<bool, String> {
        let content = fs::read(&self.path).map_err(|error| error.to_string())?;
        if content.trim_ascii() == self.in_use.trim_ascii() {
            return Ok(false);
        }

        // Both ends of a connection must change a shared secret at once.
        let token = match self.kind {
            Kind::Peers => return Err("to change it, stop all replicas and then start them".into()),
            Kind::Clients => {
                return Err("to change it, restart the replicas and their clients".into());
            }
            Kind::AdminToken => &tokens.full,
            Kind::ReadToken => &tokens.read,
        };
        let Some(token) = token else { return Ok(false) };

        *token.lock() = parse_password(&content)?;
        self.in_use = content;
        Ok(true)
    }
}

impl fmt::Debug for SecretFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SecretFile").field(&self.path).finish()
    }
}
