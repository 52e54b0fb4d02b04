//! Exports, imports, selections by a file, and what an operator may do and leaves behind.

mod export;
mod keys_from;
mod later_types;
mod read_only;
mod records;
mod send_from;
mod sql;

use crate::process::{Binary, Process, Site};
use serde_json::{Value, json};
use std::{fs, ops::Deref};
use vsr_test_support::until;

const BOOKS: Binary = Binary { name: "books", path: env!("CARGO_BIN_EXE_books") };

/// A running group of `tests/programs/books.rs`. Its commands go to all replicas.
struct Books {
    replicas: Vec<Process>,
    site: Site,
}

impl Deref for Books {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.site
    }
}

impl Books {
    fn alone(flags: &str) -> Self {
        let site = Site::new(BOOKS);
        Self { replicas: vec![site.start_alone(flags).ready()], site }
    }

    fn of_three() -> Self {
        let site = Site::new(BOOKS);
        Self { replicas: site.start_all("").into(), site }
    }

    /// Completes a command line. Variables must come first in `line`.
    fn online(&self, line: &str) -> String {
        let ports = &self.site.ports[..self.replicas.len()];
        let admins = Vec::from_iter(ports.iter().map(|ports| ports.admin_address()));
        format!("USER=ada {line} --admin {}", admins.join(","))
    }

    #[track_caller]
    fn command(&self, line: &str) -> String {
        self.ok(&self.online(line))
    }

    #[track_caller]
    fn refuses(&self, line: &str, message: &str) {
        self.fails(&self.online(line), 1, message);
    }

    fn write_lines(&self, file: &str, lines: impl IntoIterator<Item = Value>) {
        let lines = lines.into_iter().map(|line| format!("{line}\n"));
        self.directory.write(file, lines.collect::<String>());
    }

    #[track_caller]
    fn send(&self, type_name: &str, lines: impl IntoIterator<Item = Value>) -> String {
        self.write_lines("sent.jsonl", lines);
        self.command(&format!("actors send {type_name} --from sent.jsonl --yes"))
    }

    /// Starts workflows, and waits until each waits for its signal.
    fn start_workflows(&self, type_name: &str, keys: &[&str]) {
        self.send(
            type_name,
            keys.iter().map(|key| line(key, json!({"Start": {"cents": 5}}), "start")),
        );
        for key in keys {
            self.await_workflow(type_name, key, |line| line["waits_for"] == "wait for a signal");
        }
    }

    /// Waits until the first replica has committed this many further operations. It fails if the commits stop, but not
    /// if they are slow, because an import sends one line at a time on a busy machine.
    fn await_operations(&self, count: u64) {
        let commit = || self.await_ready(0)["protocol"]["commit"].as_u64().unwrap();
        let mut reached = commit();
        let goal = reached + count;

        while reached < goal {
            reached = until(|| {
                let further = Some(commit()).filter(|commit| *commit > reached);
                further.ok_or(format!("the commits have stopped at {reached}, before {goal}"))
            });
        }
    }

    /// Returns the lines of one type in a new export, sorted by their keys.
    fn exported(&self, type_name: &str) -> Vec<Value> {
        self.command(&format!("export --to scratch {type_name}"));
        let lines = self.lines(&format!("scratch/{type_name}.jsonl"));
        fs::remove_dir_all(self.directory.join("scratch")).unwrap();
        lines
    }

    #[track_caller]
    fn await_workflow(
        &self,
        type_name: &str,
        key: &str,
        is_ready: impl Fn(&Value) -> bool,
    ) -> Value {
        until(|| {
            let line = self.exported(type_name).into_iter().find(|line| line["key"] == key);
            line.clone().filter(&is_ready).ok_or_else(|| format!("{line:?}"))
        })
    }

    /// Returns the lines of a file, sorted by their keys.
    fn lines(&self, file: &str) -> Vec<Value> {
        let text = fs::read_to_string(self.directory.join(file)).expect(file);
        let mut lines: Vec<Value> = text.lines().map(parse).collect();
        lines.sort_by_key(|line| line["key"].as_str().map(str::to_owned));
        lines
    }

    fn manifest(&self, directory: &str) -> Value {
        parse(&fs::read_to_string(self.directory.join(directory).join("manifest.json")).unwrap())
    }

    /// Runs a command at a terminal, and types an answer.
    fn at_terminal(&self, line: &str, answer: &str) -> (i32, String) {
        let line = self.online(line);
        let (variable, words) = line.split_once(' ').unwrap();
        let mut script = std::process::Command::new("script");
        script.args(["-qec", &format!("{variable} {} {words}", BOOKS.path), "/dev/null"]);

        let typed = self.directory.write("typed", format!("{answer}\n"));
        script.current_dir(&*self.directory).stdin(fs::File::open(typed).unwrap());
        self.spawn_command(script, self.ports[0]).ended()
    }
}

/// These tests have `arbitrary_precision`, so it keeps all digits.
fn parse(text: &str) -> Value {
    serde_json::from_str(text).expect(text)
}

fn line(key: &str, message: Value, idempotency_key: &str) -> Value {
    json!({"key": key, "message": message, "idempotency_key": idempotency_key})
}

fn open(key: &str, cents: i128) -> Value {
    line(key, json!({"Open": {"name": key, "cents": cents, "highest": u64::MAX}}), "open")
}

fn cents_of(line: &Value) -> i128 {
    line["state"]["cents"].to_string().parse().expect("it is an integer")
}

/// Keys and texts that break a careless reader or writer.
const AWKWARD: [&str; 9] = [
    "",
    "007",
    "2027-01-05",
    "a \"quote\", a \\ and 'another'",
    "line\nbreak\r\n\ttab",
    "\u{1}\u{2}\u{1b}[2J\u{85}\u{2028}\u{202e}\u{feff}",
    "\\.",
    "zoë 🦀",
    "'); DROP TABLE lines; --",
];
