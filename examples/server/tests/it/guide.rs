//! Runs the commands of the guide's last chapter, and compares their output with the page.

use crate::process::{BANK, BANK_CLIENT, Ports, Process, Site, until};
use std::{collections::BTreeMap, fs};

const CHAPTER: &str = include_str!("../../../../docs/guide/11-a-service.md");

/// The part of a shell that the chapter uses.
struct Shell {
    site: Site,
    variables: Vec<String>,
    jobs: BTreeMap<String, Process>,
}

impl Shell {
    fn execute(&mut self, line: &str, expected: &[&str]) {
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
            _ => self.run(program, arguments, expected),
        }
    }

    fn run(&mut self, program: &str, arguments: &str, expected: &[&str]) {
        let binary = [BANK, BANK_CLIENT].into_iter().find(|binary| binary.name == program).expect(program);
        let spawn = |arguments| {
            self.site.spawn(binary, &format!("{} {arguments}", self.variables.join(" ")), self.site.ports[0])
        };
        if let Some((arguments, job)) = arguments.split_once(" & ") {
            self.jobs.insert(job.trim_end_matches("=$!").to_owned(), spawn(arguments));
            return;
        }
        // A reader types more slowly than replicas start. A deposit that is made twice never matches.
        until(|| match spawn(arguments).ended() {
            (0, output) if matches(expected, &output) => Ok(()),
            ended => {
                let logs: String = self.jobs.values().map(Process::output).collect();
                Err(format!("{program} {arguments}: expected {expected:?}, got {ended:?}\n{logs}"))
            }
        });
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
