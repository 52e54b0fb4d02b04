//! Finds and runs PostgreSQL's programs.

use rustix::process::geteuid;
use std::{
    env, fs,
    os::unix::{fs::chown, process::CommandExt},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};
use vsr_benches::deployment::Fallible;

/// The id of the user and the group `nobody`. PostgreSQL refuses to run as root.
const NOBODY: u32 = 65534;

/// Debian keeps the programs out of `PATH`, in a directory for each major version.
const DEBIAN_VERSIONS: &str = "/usr/lib/postgresql";

/// An installation of PostgreSQL.
pub(in crate::payments) struct Postgres {
    programs: PathBuf,
}

impl Postgres {
    pub(in crate::payments) fn find(given: Option<&Path>) -> Fallible<Self> {
        let candidates = match given {
            Some(directory) => vec![directory.to_owned()],
            None => env::split_paths(&env::var_os("PATH").unwrap_or_default())
                .chain(newest_of_debian())
                .collect(),
        };

        let has_all = |directory: &PathBuf| {
            ["initdb", "pgbench"].iter().all(|name| directory.join(name).is_file())
        };
        let missing = "cannot find PostgreSQL: install it, or pass the directory with `initdb` and `pgbench` as --postgres";
        let programs = candidates.into_iter().find(has_all).ok_or(missing)?;
        Ok(Self { programs: programs.canonicalize()? })
    }

    pub(in crate::payments) fn version(&self) -> Fallible<String> {
        let output = output_of(self.command("pg_config", Path::new("/")).arg("--version"))?;
        Ok(output.trim().to_owned())
    }

    /// Returns a command that runs in `directory`, without the user's own settings such as `PGHOST`.
    pub(super) fn command(&self, name: &str, directory: &Path) -> Command {
        let mut command = Command::new(self.programs.join(name));
        command.current_dir(directory).stdin(Stdio::null());
        command.env_clear().env("PATH", "/usr/bin:/bin").env("PGUSER", "postgres");
        if geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }
}

fn newest_of_debian() -> Option<PathBuf> {
    let names = fs::read_dir(DEBIAN_VERSIONS).ok()?.flatten().map(|entry| entry.file_name());
    let newest = names.filter_map(|name| name.to_str()?.parse::<u32>().ok()).max()?;
    Some(format!("{DEBIAN_VERSIONS}/{newest}/bin").into())
}

/// Lets the programs write to a directory.
pub(super) fn hand_over(directory: &Path) -> Fallible<()> {
    if geteuid().is_root() {
        chown(directory, Some(NOBODY), Some(NOBODY))?;
    }
    Ok(())
}

/// Runs a command to its end, and returns what it has printed.
pub(super) fn output_of(command: &mut Command) -> Fallible<String> {
    let name = command.get_program().display().to_string();
    let output = command.output().map_err(|error| {
        format!("cannot run {name}: {error}. Its user must be able to reach it, and --directory")
    })?;

    if !output.status.success() {
        return Err(format!("{name} failed: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}
