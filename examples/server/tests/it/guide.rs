//! Runs the commands of the guide's last chapter, and compares their output with the page.

use crate::process::{BANK, BANK_CLIENT, Ports, Process, Site, until};
use std::{
    collections::BTreeMap,
    fs,
    io::{self, Read, Write},
    net::TcpStream,
};

const CHAPTER: &str = include_str!("../../../../docs/guide/11-a-service.md");

/// The part of a shell that the chapter uses.
struct Shell {
    site: Site,
    variables: Vec<String>,
    jobs: BTreeMap<String, Process>,
}

impl Shell {
    fn execute(&mut self, line: &str, expected: &[&str]) {
        if let Some((first, second)) = line.split_once(" && ") {
            self.execute(first, &[]);
            return self.execute(second, expected);
        }
        let (program, arguments) = line.split_once(' ').expect("every command has arguments");
        let words = arguments.split(' ');
        match program {
            "export" => self.variables.extend(words.map(str::to_owned)),
            "unset" => {
                self.variables.retain(|it| words.clone().all(|name| !it.starts_with(&format!("{name}="))))
            }
            "rm" => {
                words.skip(1).for_each(|name| fs::remove_dir_all(self.site.directory.join(name)).expect(name))
            }
            "kill" => {
                for name in words.filter_map(|word| word.strip_prefix('$')) {
                    let job = self.jobs.remove(name).expect(name);
                    if arguments.starts_with("-9") { drop(job) } else { job.stop() }
                }
            }
            "until" => {
                let condition = arguments.strip_suffix("; do sleep 1; done").expect(line);
                until(|| match condition.strip_prefix("curl -fs ") {
                    Some(url) => match get(url) {
                        Ok(answer) if answer.contains("200 OK") => Ok(answer),
                        other => Err(format!("{url}: {other:?}\n{}", self.logs())),
                    },
                    None => self.output(condition),
                });
            }
            _ => self.run(line, expected),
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
        let (program, arguments) = line.split_once(' ').expect(line);
        let binary = [BANK, BANK_CLIENT].into_iter().find(|binary| binary.name == program).expect(program);
        self.site.spawn(binary, &format!("{} {arguments}", self.variables.join(" ")), self.site.ports[0])
    }

    fn output(&self, line: &str) -> Result<String, String> {
        match self.spawn(line).ended() {
            (0, output) => Ok(output),
            ended => Err(format!("{line}: {ended:?}\n{}", self.logs())),
        }
    }

    fn logs(&self) -> String {
        self.jobs.values().map(Process::output).collect()
    }
}

/// Stands in for curl, which may not be installed.
fn get(url: &str) -> io::Result<String> {
    let (address, path) = url.split_once('/').expect(url);
    let (mut stream, mut answer) = (TcpStream::connect(address)?, String::new());
    stream.set_read_timeout(Some(std::time::Duration::from_secs(10)))?;
    stream.write_all(
        format!("GET /{path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").as_bytes(),
    )?;
    stream.read_to_string(&mut answer)?;
    Ok(answer)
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

#[test]
fn the_bank_goes_from_one_process_through_a_lost_disk_to_a_restore() {
    let site = Site::new(BANK);
    let mut free = BTreeMap::from([(7600, Ports::free().0), (8600, Ports::free().0)]);
    for (id, Ports(first)) in (0..).zip(site.ports) {
        free.extend([(7400 + id, first), (7500 + id, first + 1), (8400 + id, first + 2)]);
    }
    let in_free_ports = |word: &str| {
        let digits = word.trim_end_matches(|it: char| !it.is_ascii_digit());
        let port = digits.parse().ok().and_then(|port: u16| free.get(&port));
        port.map_or(word.to_owned(), |port| word.replace(digits, &port.to_string()))
    };
    let chapter: String =
        CHAPTER.split_inclusive(|it: char| !it.is_ascii_digit()).map(in_free_ports).collect();
    let mut shell = Shell { site, variables: Vec::new(), jobs: BTreeMap::new() };
    let mut balances = Vec::new();
    for block in chapter.split("```console").skip(1).filter_map(|rest| rest.split("\n```").next()) {
        for step in block.split("\n$ ").skip(1) {
            let lines: Vec<_> = step.lines().collect();
            shell.execute(lines[0], &lines[1..]);
            balances.extend(lines.iter().filter_map(|line| line.strip_prefix("Ada has ")));
        }
    }
    assert_eq!(balances, ["500", "500", "520", "521", "520", "525"], "all steps were run");
    assert!(shell.jobs.is_empty(), "the chapter leaves no process behind");
}
