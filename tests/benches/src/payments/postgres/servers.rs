//! A primary with WAL archiving, and two standbys of which one must flush each commit.

use super::programs::{Postgres, hand_over, output_of};
use crate::processes::free_ports;
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs::{self, File},
    io::Write,
    path::Path,
    process::{Child, Command},
    thread::sleep,
    time::{Duration, Instant},
};
use vsr_benches::deployment::Fallible;

const DEADLINE: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) const PRIMARY: usize = 0;
pub(super) const STANDBYS: [usize; 2] = [1, 2];

pub(super) struct Servers<'a> {
    postgres: &'a Postgres,
    directory: &'a Path,
    ports: Vec<u16>,
    processes: Vec<Child>,
}

impl<'a> Servers<'a> {
    pub(super) fn start(postgres: &'a Postgres, directory: &'a Path) -> Fallible<Self> {
        let mut servers =
            Self { postgres, directory, ports: free_ports(3)?, processes: Vec::new() };
        servers.create_primary()?;
        servers.start_one(PRIMARY)?;

        for standby in STANDBYS {
            let mut copy = postgres.command("pg_basebackup", directory);
            copy.args(["--checkpoint=fast", "--write-recovery-conf", "--host=127.0.0.1"]);
            copy.args([
                format!("--port={}", servers.ports[PRIMARY]),
                format!("--pgdata=data-{standby}"),
            ]);
            output_of(&mut copy)?;
            servers.start_one(standby)?;
        }

        servers.query(PRIMARY, "alter system set synchronous_standby_names = 'ANY 1 (*)'")?;
        servers.query(PRIMARY, "select pg_reload_conf()")?;
        servers.wait_until(
            PRIMARY,
            "count(*) = 2 from pg_stat_replication where sync_state = 'quorum'",
        )?;
        Ok(servers)
    }

    fn create_primary(&self) -> Fallible<()> {
        let archive = self.directory.join("archive");
        fs::create_dir(&archive)?;
        hand_over(self.directory)?;
        hand_over(&archive)?;

        let mut initdb = self.postgres.command("initdb", self.directory);
        output_of(initdb.args([
            "--auth=trust",
            "--username=postgres",
            "--no-locale",
            "--pgdata=data-0",
        ]))?;

        // The callers use the Unix socket, which is faster than TCP. The archive's command runs in the data directory.
        let mut settings =
            File::options().append(true).open(self.directory.join("data-0/postgresql.conf"))?;
        writeln!(settings, "{}", include_str!("settings.conf"))?;
        writeln!(settings, "unix_socket_directories = '{}'", self.directory.display())?;
        Ok(writeln!(settings, "archive_command = 'cp %p ../archive/%f && sync ../archive/%f'")?)
    }

    fn start_one(&mut self, index: usize) -> Fallible<()> {
        let log = self.directory.join(format!("log-{index}"));
        let mut server = self.postgres.command("postgres", self.directory);
        server.args(["-D", &format!("data-{index}"), "-p", &self.ports[index].to_string()]);
        self.processes.push(server.stderr(File::create(&log)?).spawn()?);

        let mut probe = self.client("pg_isready", index);
        let server = &mut self.processes[index];
        wait_for("PostgreSQL to start", || match server.try_wait()? {
            Some(_) => Err(format!("PostgreSQL has ended:\n{}", fs::read_to_string(&log)?).into()),
            None => Ok(probe.output()?.status.success()),
        })
    }

    /// Returns a client program for one of the servers.
    pub(super) fn client(&self, name: &str, index: usize) -> Command {
        let mut command = self.postgres.command(name, self.directory);
        command.env("PGHOST", self.directory).env("PGPORT", self.ports[index].to_string());
        command
    }

    /// Returns a `psql` that prints only values, and stops at an error.
    pub(super) fn psql(&self, index: usize) -> Command {
        let mut psql = self.client("psql", index);
        psql.args([
            "--no-psqlrc",
            "--quiet",
            "--tuples-only",
            "--no-align",
            "--set=ON_ERROR_STOP=1",
        ]);
        psql
    }

    fn query(&self, index: usize, sql: &str) -> Fallible<String> {
        Ok(output_of(self.psql(index).args(["--command", sql]))?.trim().to_owned())
    }

    /// Waits until the standbys and the archive have all that is committed.
    pub(super) fn await_copies(&self) -> Fallible<()> {
        // The record makes sure that the current file is not empty, or it would not be switched.
        let end = self.query(PRIMARY, "select pg_create_restore_point('end')")?;
        self.query(PRIMARY, "select pg_switch_wal()")?;

        for standby in STANDBYS {
            self.wait_until(standby, &format!("pg_last_wal_replay_lsn() >= '{end}'"))?;
        }
        let is_archived =
            format!("last_archived_wal >= pg_walfile_name('{end}') and failed_count = 0");
        self.wait_until(PRIMARY, &format!("{is_archived} from pg_stat_archiver"))
    }

    fn wait_until(&self, index: usize, condition: &str) -> Fallible<()> {
        wait_for(condition, || Ok(self.query(index, &format!("select {condition}"))? == "t"))
    }
}

fn wait_for(goal: &str, mut is_reached: impl FnMut() -> Fallible<bool>) -> Fallible<()> {
    let begun = Instant::now();
    while !is_reached()? {
        if begun.elapsed() > DEADLINE {
            return Err(format!("has waited {DEADLINE:?} in vain for: {goal}").into());
        }
        sleep(POLL_INTERVAL);
    }
    Ok(())
}

impl Drop for Servers<'_> {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // Unlike a kill, this also ends the server's children, and frees its shared memory.
            _ = kill_process(Pid::from_child(process), Signal::QUIT);
            _ = process.wait();
        }
    }
}
