//! Draws the JSON results of earlier runs as SVG.

mod catalogue;
mod chart;

use std::{
    fs,
    path::{Path, PathBuf},
};
use vsr_benches::{report::Table, results::Results};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The directory that holds the results and receives the plots.
    #[arg(long, default_value = "../../docs/reference/benchmarks")]
    directory: PathBuf,
}

pub(crate) fn run(options: &Options) -> Result<(), String> {
    draw_all(&options.directory)
}

/// Draws the plots of every benchmark that has results.
pub(crate) fn draw_all(directory: &Path) -> Result<(), String> {
    let cannot_read = |error| format!("cannot read {}: {error}", directory.display());
    let mut files: Vec<PathBuf> = fs::read_dir(directory)
        .map_err(cannot_read)?
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.extension().is_some_and(|it| it == "json"))
        .collect();
    files.sort();
    for file in &files {
        let text = fs::read_to_string(file)
            .map_err(|error| format!("cannot read {}: {error}", file.display()))?;
        let results: Results = serde_json::from_str(&text)
            .map_err(|error| format!("{} holds no results: {error}", file.display()))?;
        draw(&results, directory)?;
    }
    if files.is_empty() {
        println!("{} holds no results: run a bench with --json first", directory.display());
    }
    Ok(())
}

fn draw(results: &Results, directory: &Path) -> Result<(), String> {
    let Some(bench) = results.measured.first().map(|it| it.bench.as_str()) else { return Ok(()) };
    let mut table = Table::new(&results.measured, |_| String::new());
    if bench == "durable" {
        table = table.without_throttled().0;
    }
    let rounds = results.measured.iter().map(|it| it.round).max().unwrap_or(0);
    for (name, title, mut charts) in catalogue::pictures(bench, table.measured()) {
        charts.retain(|chart| !chart.data.is_empty());
        let Some(first) = charts.first() else { continue };
        let marks = match first.parameter {
            Some(_) => "Points are medians, and bars span the lowest to the highest round",
            None => "Each dot is one round, and labels give the median",
        };
        let path = directory.join(format!("{name}.svg"));
        chart::draw(&path, title, &format!("{marks}. Rounds: {rounds}"), &charts)
            .map_err(|error| format!("cannot draw {}: {error}", path.display()))?;
        println!("{}", path.display());
    }
    Ok(())
}
