//! One run of a benchmark, and its block of the page.

use super::{plan::Bench, tables};
use crate::findings;
use std::{
    fs,
    io::{self, BufRead, BufReader},
    path::Path,
    process::{Command, ExitStatus, Stdio},
};
use vsr_benches::{
    deployment::Fallible,
    results::{Measured, Results},
};

/// A benchmark prints one of these words if a system is missing, or if the disk was throttled.
const WARNINGS: [&str; 2] = ["skipped", "INVALID"];

pub(super) struct Run {
    pub(super) status: ExitStatus,
    arguments: Vec<String>,
    output: String,
    measured: Vec<Measured>,
}

impl Run {
    /// Runs a benchmark, and stores its output and its JSON in `directory`.
    pub(super) fn of(bench: &Bench, arguments: Vec<String>, directory: &Path) -> Fallible<Self> {
        // Old results must not pass for those of a run that has failed.
        let json = directory.join(format!("{}.json", bench.name));
        if json.exists() {
            fs::remove_file(&json)?;
        }

        let mut command = Command::new(std::env::current_exe()?);
        command.args(&arguments);
        if !bench.tables.is_empty() {
            command.arg("--json").arg(&json);
        }
        let (status, output) = show_and_capture(command)?;
        fs::write(json.with_extension("txt"), &output)?;

        let mut measured = Vec::new();
        if json.exists() {
            measured = serde_json::from_slice::<Results>(&fs::read(&json)?)?.measured;
        }
        Ok(Self { status, arguments, output, measured })
    }

    pub(super) fn warnings(&self) -> Vec<&str> {
        self.output.lines().filter(|line| WARNINGS.iter().any(|word| line.contains(word))).collect()
    }

    /// Returns the command and the tables. A failed run has no tables, because its checks may not have passed.
    pub(super) fn paragraphs(&self, bench: &Bench) -> Vec<String> {
        let mut paragraphs = vec![format!("`benches {}`", self.arguments.join(" "))];
        if !self.status.success() {
            paragraphs.push(format!(
                "**Failed** ({}). Run `benches all --only {}`.",
                self.status, bench.name
            ));
            return paragraphs;
        }

        paragraphs
            .extend(self.warnings().iter().map(|warning| format!("**Incomplete:** {warning}.")));
        if !self.measured.is_empty() {
            paragraphs
                .extend(bench.tables.iter().map(|layout| tables::render(layout, &self.measured)));
        }

        let rows = findings::rows_in(&self.output);
        if !rows.is_empty() {
            paragraphs.push(format!("| measurement | result |\n|---|---|\n{}", rows.join("\n")));
        }
        paragraphs
    }
}

fn show_and_capture(mut command: Command) -> io::Result<(ExitStatus, String)> {
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let stdout = child.stdout.take().expect("stdout is piped");

    let mut output = String::new();
    for line in BufReader::new(stdout).lines() {
        let line = line? + "\n";
        print!("{line}");
        output += &line;
    }
    Ok((child.wait()?, output))
}
