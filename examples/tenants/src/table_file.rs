//! The file that `--table` names.

use crate::{followed::Source, table::Table};
use std::{fmt::Display, fs, path::PathBuf};

pub(crate) struct TableFile {
    pub(crate) path: PathBuf,
    /// Refuses a valid table that this process cannot work with.
    pub(crate) check: fn(&Table) -> Result<(), String>,
}

impl TableFile {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path, check: |_table| Ok(()) }
    }

    fn unusable(&self, reason: impl Display) -> String {
        format!("cannot use the --table {}: {reason}", self.path.display())
    }
}

impl Source for TableFile {
    type Contents = String;
    type Value = Table;

    const NAME: &str = "table";

    fn read(&self) -> Result<String, String> {
        fs::read_to_string(&self.path).map_err(|error| self.unusable(error))
    }

    fn parse(&self, text: &String) -> Result<Table, String> {
        let table = text.parse().map_err(|reason| self.unusable(reason))?;
        (self.check)(&table).map_err(|reason| self.unusable(reason))?;
        Ok(table)
    }

    fn describe(&self, table: &Table) -> String {
        let tenants: usize = table.groups().iter().map(|group| group.tenants.len()).sum();
        format!("groups={} tenants={tenants}", table.groups().len())
    }
}
