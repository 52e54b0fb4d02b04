//! Runs docs/sql.md with the real programs, and compares their output with the page.

use super::{AWKWARD, Books, open, parse};
use crate::{
    guide::BANK,
    process::{Process, Site},
};
use serde_json::{Value, json};
use std::{
    env, fs,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::Path,
    process::{Command, Stdio},
};
use vsr_test_support::{Directory, free_ports, until};

const PAGE: &str = include_str!("../../../../../docs/sql.md");

/// The end of the month on the page, and its start.
const CLOSE: &str = "2027-01-31T23:59:59.999Z";
const OPENING: &str = "2027-01-01T00:00:00Z";

/// Returns the language and the text of each block of the page.
fn blocks() -> impl Iterator<Item = (&'static str, &'static str)> {
    PAGE.split("```").skip(1).step_by(2).map(|block| block.split_once('\n').unwrap())
}

#[track_caller]
fn output_of(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output().expect("it is installed: see .ci/sql");
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(
        output.status.success(),
        "{command:?}: {text}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    text
}

/// A server that is reached only through a socket in its own directory.
struct Postgres(Directory, u16);

impl Postgres {
    fn start() -> Self {
        let postgres = Self(Directory::default(), free_ports(1));
        fs::set_permissions(&*postgres.0, fs::Permissions::from_mode(0o777)).unwrap();

        let options = format!(
            "-k {} -p {} -c listen_addresses= -c fsync=off",
            postgres.0.display(),
            postgres.1
        );
        let initdb =
            ["--auth=trust", "--username=postgres", "--encoding=UTF8", "--locale=C", "--no-sync"];
        output_of(postgres.tool("initdb").args(initdb));
        output_of(postgres.tool("pg_ctl").args(["start", "--wait", "--log=log", "-o", &options]));
        postgres
    }

    /// PostgreSQL refuses to run as root.
    fn tool(&self, name: &str) -> Command {
        let is_root = fs::metadata(&*self.0).unwrap().uid() == 0;
        let mut command = Command::new(if is_root { "runuser" } else { name });
        if is_root {
            command.args(["-u", "postgres", "--", name]);
        }
        command.arg("--pgdata=data").current_dir(&*self.0);
        command
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        _ = self.tool("pg_ctl").args(["stop", "--mode=immediate"]).output();
    }
}

/// The reader's shell and DuckDB, in the directory of a site.
struct Reader<'a> {
    site: &'a Site,
    postgres: Postgres,
}

impl Reader<'_> {
    #[track_caller]
    fn shell(&self, script: &str) -> String {
        let binaries = Path::new(BANK.path).parent().unwrap().display();
        let mut bash = Command::new("bash");
        bash.args(["-euo", "pipefail", "-c", script]).current_dir(&*self.site.directory);
        bash.env("PATH", format!("{binaries}:{}", env::var("PATH").unwrap()));
        bash.env("BANK_ADMIN", self.site.ports[0].admin_address());
        bash.env("PGHOST", &*self.postgres.0).env("PGPORT", self.postgres.1.to_string());
        output_of(bash.env("PGUSER", "postgres").env("PGCLIENTENCODING", "UTF8"))
    }

    #[track_caller]
    fn duckdb(&self, format: &str, query: &str) -> String {
        // An extension that is not built in must fail, and not be downloaded.
        let query = format!("SET autoinstall_known_extensions = false; {query}");
        let mut duckdb = Command::new("duckdb");
        duckdb.args(["-bail", format, "reports.duckdb", "-c", &query]);
        output_of(duckdb.current_dir(&*self.site.directory))
    }

    fn await_output(&self, script: &str, text: &str) {
        until(|| {
            let output = self.shell(script);
            if output.contains(text) { Ok(()) } else { Err(output) }
        });
    }

    fn pay_out(&self, key: &str, payee: &str, cents: u64, shown: &str) {
        let start = json!({"Start": {"account": "ada", "payee": payee, "cents": cents}});
        self.shell(&format!("bank actors send payout {key} '{start}'"));
        self.await_output(&format!("bank workflows show payout {key}"), shown);
    }

    fn deposit(&self, key: &str, cents: u64) {
        self.shell(&format!(r#"bank actors send account {key} '{{"Open": {{}}}}'"#));
        self.shell(&format!(
            r#"bank actors send account {key} '{{"Deposit": {{"cents": {cents}}}}}'"#
        ));
    }

    /// Returns the time of the last operation, once the archive has that.
    fn await_archived(&self) -> String {
        until(|| {
            let status = self.site.status(0)?;
            let archive = &status["archive"];
            let is_archived = archive["restorable_op"] == status["protocol"]["commit"];
            archive["restorable_until"]
                .as_str()
                .filter(|_| is_archived)
                .map(Into::into)
                .ok_or(status.to_string())
        })
    }

    /// Makes the bank of the page, and returns the moment that stands for the end of January.
    fn live(&self) -> String {
        self.deposit("ada", 5000);
        self.deposit("bob", 5000);
        self.pay_out("p1", "DE1", 500, "completed");
        self.pay_out("p2", "XX1", 700, "the other bank has declined");
        self.await_output("bank workflows list payout --status failed", "p2");
        let close = self.await_archived();

        self.pay_out("p3", "DE1", 3000, "wait for a signal");
        self.deposit("cy", 0);
        self.shell(r#"bank actors send account bob '{"Pay": {"to": "cy", "cents": 100}}'"#);
        self.shell(r#"bank actors send account bob '{"Withdraw": {"cents": 25}}'"#);

        self.site.directory.write("statement.csv", "reference,cents\np1,500\np2,700\np1,500\n");
        self.shell("psql -c 'CREATE TABLE customers AS SELECT id, id * 100 AS cents FROM generate_series(1, 3) id'");
        close
    }
}

fn start_bank(site: &Site) -> Process {
    let gateway = format!("127.0.0.1:{}", site.ports[0].http);
    let variables =
        format!("NO_PROXY=127.0.0.1 PROVIDER_URL=http://{gateway}/provider/remit?key=bank");
    site.start_alone_with(&variables, &format!("--archive archive --http-listen {gateway}")).ready()
}

#[test]
#[ignore = "needs DuckDB and PostgreSQL: see .ci/sql"]
fn the_page_gives_the_answers_that_it_shows() {
    let site = Site::new(BANK);
    let _bank = start_bank(&site);
    let reader = Reader { site: &site, postgres: Postgres::start() };
    let close = reader.live();

    let mut output = String::new();
    let mut compared = 0;
    for (language, text) in blocks() {
        let text = text.replace(CLOSE, &close).replace(OPENING, "2000-01-01T00:00:00Z");
        match (language, text.split_once("…\n")) {
            ("sh", _) => output = reader.shell(&text),
            ("sql", _) => output = reader.duckdb("-csv", &text).replace("\r\n", "\n"),
            ("text", None) => assert_eq!(output, text),
            ("text", Some((start, end))) => {
                assert!(output.starts_with(start) && output.ends_with(end), "{output}")
            }
            _ => panic!("the page has a block of {language}"),
        }
        compared += usize::from(language == "text");
    }

    assert_eq!(compared, 8);
    assert_eq!(reader.shell("bank actors query account 3 balance"), "300\n");
}

#[test]
#[ignore = "needs DuckDB and PostgreSQL: see .ci/sql"]
fn the_largest_amounts_and_awkward_keys_arrive_exactly_as_the_page_reads_them() {
    let books = Books::alone("");
    let amounts = [i128::MAX, i128::MIN, u64::MAX.into(), (1 << 53) + 1, -1, 0, 1, 2, 3];
    books.send("account", AWKWARD.iter().zip(amounts).map(|(key, cents)| open(key, cents)));
    books.command("export --to today");

    let sorted = |rows: Value| {
        let mut rows = rows.as_array().unwrap().clone();
        rows.sort_by_key(Value::to_string);
        rows
    };
    let row = |(key, cents): (&&str, i128)| json!({"key": key, "cents": cents.to_string()});
    let expected = sorted(AWKWARD.iter().zip(amounts).map(row).collect());
    let reader = Reader { site: &books, postgres: Postgres::start() };

    let (_, macros) = blocks().find(|(_, text)| text.contains("CREATE MACRO")).unwrap();
    let query = "SELECT key, state.cents::TEXT AS cents FROM accounts('today')";
    reader.duckdb("-csv", &format!("{macros} COPY ({query}) TO 'rows.json' (ARRAY);"));
    assert_eq!(
        sorted(parse(&fs::read_to_string(books.directory.join("rows.json")).unwrap())),
        expected
    );

    let (_, load) = blocks().find(|(_, text)| text.contains("\\copy lines")).unwrap();
    reader.shell(load);
    let query =
        "SELECT json_agg(json_build_object('key', key, 'cents', cents::text)) FROM balances";
    assert_eq!(sorted(parse(&reader.shell(&format!("psql -At -c \"{query}\"")))), expected);
}

#[test]
#[ignore = "needs DuckDB and PostgreSQL: see .ci/sql"]
fn the_trial_balance_of_the_page_holds_at_every_operation_of_a_saga() {
    let site = Site::new(BANK);
    let bank = start_bank(&site);
    let reader = Reader { site: &site, postgres: Postgres::start() };
    let commit = || site.status(0).unwrap()["protocol"]["commit"].as_u64().unwrap();

    // Each call and each reply now takes an operation of its own, as some do in a busy group.
    reader.shell("bank actors limits deliveries_per_request=0 deliveries_per_tick=1");
    reader.deposit("ada", 5000);
    let first = commit();

    reader.pay_out("cancelled", "DE1", 2000, "wait for a signal");
    reader.pay_out("refused", "DE1", 9000, "not enough money");
    reader.shell("bank workflows cancel payout cancelled");
    reader.await_output("bank workflows list payout --status cancelled --json", "cancelled");
    let last = commit();
    reader.await_archived();

    let block = |text| blocks().find(|(_, block)| block.contains(text)).unwrap().1;
    reader.duckdb("-csv", block("CREATE MACRO"));
    let balance = |operation| {
        reader.shell(&format!(
            "rm -rf today; bank export --from archive --until {operation} --to today"
        ));
        reader.duckdb("-csv", block("in_payouts")).lines().last().unwrap().to_owned()
    };

    let mut balances = Vec::from_iter((first..=last).map(balance));
    balances.dedup();
    assert_eq!(balances, ["5000,0,0,0", "2975,2025,0,0", "5000,0,0,0"]);

    // This signal precedes the debit in the timeline. Without a provider, the payout then stays in flight.
    drop(bank);
    let flags = format!("--archive archive --http-listen 127.0.0.1:{}", site.ports[0].http);
    let _bank = site.start_alone(&flags).ready();
    reader.shell("bank effects hold");
    reader.pay_out("early", "DE1", 2000, "running");
    reader.shell("bank workflows signal payout early true; bank effects resume");
    reader.await_output("bank workflows show payout early", "step wire");

    let last = commit();
    reader.await_archived();
    assert_eq!(balance(last), "2975,2025,0,0");
}
