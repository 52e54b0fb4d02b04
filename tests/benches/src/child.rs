//! Runs this binary as a child process, so that a measurement inherits no heap, threads or open files.

use crate::group::Figures;
use std::{
    path::Path,
    process::{Command, Stdio},
};

fn this(wrapper: &[&str], arguments: &[String]) -> Result<Command, String> {
    let program = std::env::current_exe()
        .map_err(|error| format!("cannot find the current binary: {error}"))?;
    let mut command = Command::new(wrapper.first().map_or(program.as_path(), Path::new));
    if let [_, flags @ ..] = wrapper {
        command.args(flags).arg(program);
    }
    command.args(arguments).stderr(Stdio::inherit());
    Ok(command)
}

/// Runs a hidden subcommand, which prints its figures as JSON in its last line.
pub(crate) fn figures(arguments: &[String]) -> Result<Figures, String> {
    figures_under(&[], arguments)
}

/// Like [`figures`], but starts this binary through the command `wrapper`.
pub(crate) fn figures_under(wrapper: &[&str], arguments: &[String]) -> Result<Figures, String> {
    figures_from(this(wrapper, arguments)?, arguments)
}

/// Like [`figures`], but runs another build of this binary.
pub(crate) fn figures_of(program: &Path, arguments: &[String]) -> Result<Figures, String> {
    let mut command = Command::new(program);
    command.args(arguments).stderr(Stdio::inherit());
    figures_from(command, arguments)
}

fn figures_from(mut command: Command, arguments: &[String]) -> Result<Figures, String> {
    let output = command
        .output()
        .map_err(|error| format!("cannot run {}: {error}", command.get_program().display()))?;
    if !output.status.success() {
        return Err(format!("{} failed: {}", arguments.join(" "), output.status));
    }
    let last_line = output.stdout.trim_ascii_end().rsplit(|byte| *byte == b'\n').next();
    serde_json::from_slice(last_line.unwrap_or_default())
        .map_err(|error| format!("{} printed no figures: {error}", arguments.join(" ")))
}

/// Prints the figures of such a subcommand.
pub(crate) fn tell(figures: &Figures) -> Result<(), String> {
    println!("{}", serde_json::to_string(figures).map_err(|error| error.to_string())?);
    Ok(())
}
