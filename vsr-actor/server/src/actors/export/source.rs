//! Gets the state for an export: from the running group, a backup or an archive.

use crate::{
    AdminClient,
    archive::is_archive,
    backup::{self, input_path, is_stream},
    machine::App,
    offline::ArchiveMoment,
};
use std::{
    error::Error,
    path::{Path, PathBuf},
};
use vsr_actor::{Backup, vsr_core::Remains};

pub(super) enum Source {
    Group(AdminClient),
    Backup(PathBuf),
    Archive(PathBuf, ArchiveMoment),
}

/// A file that can be read like a backup.
pub(super) struct Copy {
    pub(super) file: PathBuf,
    is_of_archive: bool,
}

impl Source {
    pub(super) fn choose(
        from: Option<PathBuf>,
        moment: ArchiveMoment,
        client: AdminClient,
    ) -> Result<Self, String> {
        let source = match from {
            Some(from) if is_archive(&from) => return Ok(Self::Archive(from, moment)),
            Some(from) if from.is_file() || is_stream(&from) => Self::Backup(from),
            Some(from) => {
                return Err(format!(
                    "{} is neither a backup nor an archive: check the path in --from, and that its volume is mounted",
                    from.display()
                ));
            }
            None => Self::Group(client),
        };

        if moment.is_given() {
            return Err("--until, --line, --config and --archive-key-file need an archive: give its directory or URL in --from".into());
        }
        Ok(source)
    }

    /// `scratch` is a directory for temporary files.
    pub(super) async fn copy(self, app: &App, scratch: &Path) -> Result<Copy, Box<dyn Error>> {
        let is_of_archive = matches!(self, Self::Archive(..));
        let temporary = scratch.join("state");

        let file = match self {
            Self::Group(client) => download(app, &client, &temporary).await.map(|()| temporary)?,
            Self::Backup(file) => input_path(&file).into(),
            Self::Archive(from, moment) => moment.unpack(app, &from, &temporary).await?,
        };
        Ok(Copy { file, is_of_archive })
    }
}

impl Copy {
    /// Returns the last operation of the original group that the copy includes.
    pub(super) fn operation(&self, read: &Backup) -> u64 {
        if self.is_of_archive { Remains::op_before_founding(read.op).0 } else { read.op.0 }
    }
}

/// Starts over at the next replica if one fails, so that all bytes are from one operation.
async fn download(app: &App, client: &AdminClient, to: &Path) -> Result<(), Box<dyn Error>> {
    let first = client.address(&app.program).await?;
    let secret = app.program.admin_secret();
    let fetch =
        async |address| backup::fetch_copy(address, &client.tls, secret.as_deref(), to).await;

    let addresses = client.addresses(&app.program)?;
    let mut fetched = fetch(&first).await;
    for other in addresses.iter().filter(|other| **other != first) {
        let Err(error) = &fetched else { break };
        tracing::warn!("{error}; trying {other}");
        fetched = fetch(other).await;
    }
    Ok(fetched?)
}
