//! The part of a shell that the guide's transcripts use.

use crate::process::{Binary, Ports, Process, Site, await_output};
use std::{collections::BTreeMap, fs, process::Command};
use vsr_test_support::until;

pub(crate) struct Shell {
    site: Site,
    /// The binary that `cargo build` makes.
    next: Binary,
    /// A free port for each port of the pages.
    ports: BTreeMap<u16, u16>,
    variables: Vec<String>,
    /// The output of each `NAME=$(…)`, by `$NAME`.
    captured: BTreeMap<String, String>,
    jobs: BTreeMap<String, Process>,
    /// What `cargo run -- dev` has started in the reader's first terminal.
    pub(crate) dev: Option<Process>,
}

impl Shell {
    pub(crate) fn new(binary: Binary, next: Binary) -> Self {
        let site = Site::new(binary);
        let mut ports = BTreeMap::new();
        for (id, free) in (0..).zip(&site.ports) {
            ports.insert(7400 + id, free.peers);
            ports.insert(7500 + id, free.clients);
            ports.insert(8400 + id, free.admin);
            ports.insert(8080 + id, Ports::free().peers);
        }

        // The bank calls its provider on this machine, whatever proxy that has.
        let variables = vec!["NO_PROXY=127.0.0.1".into()];
        Self {
            site,
            next,
            ports,
            variables,
            captured: BTreeMap::new(),
            jobs: BTreeMap::new(),
            dev: None,
        }
    }

    /// Runs the transcripts of a page, and returns the output that they show.
    pub(crate) fn follow(&mut self, page: &str) -> Vec<String> {
        let mut shown = Vec::new();
        let blocks = page.split("```console").skip(1).filter_map(|rest| rest.split("\n```").next());

        for step in blocks.flat_map(|block| block.split("\n$ ").skip(1)) {
            // An indented line continues its command.
            let step = self.with_free_ports(step).replace("\n    ", " ");
            let mut lines = step.lines();
            let command = lines.next().expect("a step has a command");
            let expected: Vec<_> = lines.collect();

            self.execute(command, &expected);
            shown.extend(expected.into_iter().map(str::to_owned));
        }
        shown
    }

    pub(crate) fn has_jobs(&self) -> bool {
        !self.jobs.is_empty()
    }

    fn with_free_ports(&self, text: &str) -> String {
        let replace = |text: String, (shown, free): (&u16, &u16)| {
            text.replace(&format!("127.0.0.1:{shown}"), &format!("127.0.0.1\0{free}"))
        };
        // Without the mark, a free port that starts with 7400 would be replaced again.
        self.ports.iter().fold(text.to_owned(), replace).replace('\0', ":")
    }

    fn execute(&mut self, line: &str, expected: &[&str]) {
        if let Some((first, second)) = line.split_once(" && ") {
            self.execute(first, &[]);
            return self.execute(second, expected);
        }

        if let Some((name, script)) = line.split_once("=$(") {
            let output = self.script(script.strip_suffix(')').expect(line));
            self.captured.insert(format!("${name}"), output);
            return;
        }

        let (program, arguments) = line.split_once(' ').unwrap_or((line, ""));
        let words = arguments.split(' ');
        match program {
            "cargo" => self.cargo(arguments, expected),
            // `kill` has waited already.
            "wait" => {}
            "sleep" => _ = self.script(line),
            "export" => words.for_each(|assignment| self.export(assignment)),
            "unset" => {
                for name in words {
                    self.variables.retain(|variable| !variable.starts_with(&format!("{name}=")));
                }
            }
            "rm" => {
                for name in words.skip(1) {
                    fs::remove_dir_all(self.site.directory.join(name)).expect(name);
                }
            }
            "kill" => {
                for name in words.filter_map(|word| word.strip_prefix('$')) {
                    let job = self.jobs.remove(name).expect(name);
                    if arguments.starts_with("-9") { drop(job) } else { job.stop() }
                }
            }
            "until" => {
                let condition = arguments.strip_suffix("; do sleep 1; done").expect(line);
                until(|| self.output(condition));
            }
            _ => self.run(line, expected),
        }
    }

    fn export(&mut self, assignment: &str) {
        let expand = |text: String, (name, value): (&String, &String)| text.replace(name, value);
        self.variables.push(self.captured.iter().fold(assignment.replace('\'', ""), expand));
    }

    /// Runs a line in a real shell, and returns its output.
    fn script(&self, line: &str) -> String {
        let mut shell = Command::new("sh");
        let output = shell.args(["-c", line]).current_dir(&*self.site.directory).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
    }

    /// The pages leave `dev` and its commands at their default ports, which may be in use here.
    fn cargo(&mut self, arguments: &str, expected: &[&str]) {
        let http = self.ports[&8080];
        let admin = self.ports[&8400];

        match arguments.strip_prefix("run -- ") {
            Some(dev) if dev.starts_with("dev") => {
                let ports = format!("--port 0 --admin-port {admin} --http-listen 127.0.0.1:{http}");
                let process = self.spawn(&format!("bank {dev} {ports}"));
                await_output(&[&process], "Ctrl-C");
                self.dev = Some(process);
            }
            Some(command) => {
                self.run(&format!("bank {command} --admin 127.0.0.1:{admin}"), expected);
            }
            None => {
                assert_eq!(arguments, "build");
                self.site.binary = self.next;
            }
        }
    }

    /// Runs a command that must succeed at the first attempt, as it must when the page is pasted.
    fn run(&mut self, line: &str, expected: &[&str]) {
        if let Some((command, job)) = line.split_once(" & ") {
            self.jobs.insert(job.trim_end_matches("=$!").to_owned(), self.spawn(command));
            return;
        }

        until(|| {
            let output = self.output(line).unwrap_or_else(|error| panic!("{error}"));
            if matches(expected, &output) {
                return Ok(());
            }

            let error = format!("{line}: expected {expected:?}, got {output:?}\n{}", self.logs());
            // The page shows the table once every member has been heard, which may take a moment longer.
            assert!(line.starts_with("bank members list"), "{error}");
            Err(error)
        });
    }

    fn spawn(&self, line: &str) -> Process {
        let ports = self.site.ports[0];
        if let Some(arguments) = line.strip_prefix("curl ") {
            let mut curl = Command::new("sh");
            curl.args(["-c", &format!("curl --no-progress-meter --noproxy '*' {arguments}")]);
            return self.site.spawn_command(curl, ports);
        }

        let arguments = line.strip_prefix("bank ").expect(line).replace('\'', "");
        let line = format!("{} {arguments}", self.variables.join(" "));
        self.site.spawn(self.site.binary, &line, ports)
    }

    fn output(&self, line: &str) -> Result<String, String> {
        match self.spawn(line).ended() {
            (0, output) => Ok(output),
            ended => Err(format!("{line}: {ended:?}\n{}", self.logs())),
        }
    }

    fn logs(&self) -> String {
        self.jobs.values().chain(&self.dev).map(Process::output).collect()
    }
}

/// Returns whether the output starts with the expected lines and words. `…` stands for any word.
fn matches(expected: &[&str], output: &str) -> bool {
    let mut lines = output.lines();
    expected.iter().all(|expected| {
        let mut words = lines.next().unwrap_or_default().split_whitespace();
        expected
            .split_whitespace()
            .all(|wanted| words.next().is_some_and(|word| wanted == word || wanted == "…"))
    })
}
