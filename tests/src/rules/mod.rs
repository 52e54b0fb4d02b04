//! The rules of the protocol and the tests that cover them. This module generates docs/internals/rules.md.
//!
//! The first line of a scenario lists the rules that it covers: `# Rules: C6, P4, X8.`

mod catalogue;

pub use catalogue::RULES;

use crate::{mutants::trials, scenario};
use std::{collections::BTreeMap, fmt::Write as _, fs, io};

/// A rule of the protocol, and the tests other than scenarios that cover it.
#[derive(Clone, Copy, Debug)]
pub struct Rule {
    /// The id that comments and scenarios use.
    pub id: &'static str,
    /// The statement of the rule.
    pub says: &'static str,
    /// The Rust tests that cover the rule, each as `path: name`.
    pub also: &'static [&'static str],
    /// The reason why no test covers the rule, or `None` if one does.
    pub later: Option<&'static str>,
}

impl Rule {
    const fn also(mut self, tests: &'static [&'static str]) -> Self {
        self.also = tests;
        self
    }
}

const fn rule(id: &'static str, says: &'static str) -> Rule {
    Rule { id, says, also: &[], later: None }
}

const fn later(id: &'static str, says: &'static str, why: &'static str) -> Rule {
    Rule { id, says, also: &[], later: Some(why) }
}

/// Returns the ids of the rules listed in the first line of a scenario.
#[must_use]
pub fn of_scenario(text: &str) -> Vec<&str> {
    let line = text.lines().next().and_then(|line| line.strip_prefix("# Rules: "));
    line.map_or_else(Vec::new, |line| line.trim_end_matches('.').split(", ").collect())
}

/// Returns the names of the scenarios that cover each rule, by rule id.
///
/// # Errors
/// Fails if a scenario cannot be read.
pub fn scenarios() -> io::Result<BTreeMap<String, Vec<String>>> {
    let directory = scenario::directory();
    let mut by_rule: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for name in scenario::names(&directory)? {
        let text = fs::read_to_string(directory.join(&name).with_extension("txt"))?;
        for rule in of_scenario(&text) {
            by_rule.entry(rule.into()).or_default().push(name.clone());
        }
    }
    Ok(by_rule)
}

/// Returns the contents of docs/internals/rules.md.
///
/// # Errors
/// Fails if a scenario cannot be read.
pub fn page() -> io::Result<String> {
    let scenarios = scenarios()?;
    let mut text = String::from(
        "# Protocol rules and their tests\n\n\
         Code comments cite rules by these ids. See also the [protocol](protocol.md) and [glossary](../reference/glossary.md). The\n\
         letter is the topic: A identity, B normal operation, C view change, D state transfer, E snapshots, F recovery,\n\
         G reads, H clients, R reconfiguration, L results in the log, W windows, P design choices, X bugs of the Elixir\n\
         original that must not recur.\n\n\
         A scenario is a scripted test in `tests/scenarios`. A switch disables a rule, which must make a scenario in\n\
         its row fail (see `vsr-test mutants`). `UPDATE_EXPECT=1 cargo test -p vsr-integration-tests` generates this page.\n\n\
         | rule | statement | scenarios and tests | switches |\n|---|---|---|---|\n",
    );
    for rule in RULES {
        let named = scenarios.get(rule.id).map_or(&[][..], Vec::as_slice);
        let links = named.iter().map(|name| format!("[{name}](../../tests/scenarios/{name}.txt)"));
        let tests = rule.also.iter().filter_map(|test| test.split_once(": "));
        let tests = tests.map(|(path, name)| format!("[{name}](../../{path})"));
        let mut proofs: Vec<String> = links.chain(tests).collect();
        if proofs.is_empty() {
            proofs.extend(rule.later.map(|why| format!("none: {why}")));
        }
        let switches = trials().filter(|it| named.iter().any(|name| name == it.scenario));
        let switches = switches.map(|it| format!("`{}`", it.switch));
        let mut switches: Vec<String> = switches.collect();
        switches.sort();
        switches.dedup();
        let _ = writeln!(
            text,
            "| {} | {} | {} | {} |",
            rule.id,
            rule.says,
            proofs.join(", "),
            switches.join(", ")
        );
    }
    Ok(text)
}
