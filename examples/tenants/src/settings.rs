//! The flags that `serve` and `reconcile` need to reach the other groups.

use crate::{
    Bank,
    followed::{self, Followed},
    groups::Groups,
    table::Table,
    table_file::TableFile,
};
use std::{
    fs,
    path::{Path, PathBuf},
};
use vsr_server::{prelude::*, settings::Layer};

#[derive(clap::Args, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Settings {
    /// The TOML file that lists the groups and their tenants. A server follows its changes, but
    /// reconcile keeps the table that it starts with.
    #[arg(long, value_name = "FILE")]
    table: Option<PathBuf>,

    /// The secret of the groups' client ports, which is their --client-secret-file.
    #[arg(long, value_name = "FILE")]
    groups_secret_file: Option<PathBuf>,
}

impl Layer for Settings {
    fn over(self, lower: Self) -> Self {
        Self {
            table: self.table.or(lower.table),
            groups_secret_file: self.groups_secret_file.or(lower.groups_secret_file),
        }
    }
}

impl Settings {
    /// Returns groups that follow the table's file.
    pub(crate) fn followed_groups(self) -> Result<Groups, String> {
        let table = followed::follow(self.table_file()?)?;
        self.groups(table)
    }

    /// Returns groups that keep the present table.
    pub(crate) fn fixed_groups(self) -> Result<Groups, String> {
        let table = followed::load(&self.table_file()?)?;
        self.groups(Followed::fixed(table))
    }

    fn table_file(&self) -> Result<TableFile, &'static str> {
        let missing = "--table is missing: name the file that lists the groups";
        self.table.clone().map(TableFile::new).ok_or(missing)
    }

    fn groups(self, table: Followed<Table>) -> Result<Groups, String> {
        // Without it, every transfer would be debited, and then wait for a credit that is never let in.
        let missing = "--groups-secret-file is missing: name the secret of the client ports";
        let security = read_secret(&self.groups_secret_file.ok_or(missing)?)?;

        Ok(Groups::following(table, move |group| {
            RemoteClient::<Bank>::builder().lazy().connect(group.clients.clone(), security.clone())
        }))
    }
}

fn read_secret(path: &Path) -> Result<ClientSecurity, String> {
    let invalid = |reason| format!("cannot use --groups-secret-file {}: {reason}", path.display());
    let secret = fs::read(path).map_err(|error| invalid(error.to_string()))?;
    ClientSecurity::shared_secret(secret).map_err(|error| invalid(error.to_string()))
}
