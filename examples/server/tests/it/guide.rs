//! Runs the programs and commands of the guide, and compares their output with the pages.

use crate::{
    process::{Binary, await_output},
    shell::Shell,
};
use std::{collections::BTreeMap, ffi::OsString, fs, path::Path, process::Command};

/// The bank after chapter 7, whose code is that of chapter 6.
pub(crate) const BANK: Binary = Binary { name: "bank", path: env!("CARGO_BIN_EXE_bank") };
const BANK_5: Binary = Binary { name: "bank", path: env!("CARGO_BIN_EXE_bank-5") };
const BANK_8: Binary = Binary { name: "bank", path: env!("CARGO_BIN_EXE_bank-8") };

fn page(name: &str) -> String {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    fs::read_to_string(docs.join(name)).expect(name)
}

/// Returns what a page says that its program prints.
fn printed(page: &str) -> &str {
    let (_before, rest) = page.split_once("```text\n").expect("the page shows an output");
    rest.split_once("```").expect("the block has an end").0
}

/// Keeps the lines of a transcript that are balances, so that a test notices if it has skipped commands.
fn balances(shown: Vec<String>) -> Vec<u32> {
    shown.iter().filter_map(|line| line.parse().ok()).collect()
}

fn sources(directory: &Path) -> BTreeMap<OsString, String> {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    entries.map(|entry| (entry.file_name(), fs::read_to_string(entry.path()).unwrap())).collect()
}

#[test]
fn the_example_has_the_files_that_the_reader_has_typed() {
    let typed = Path::new(env!("OUT_DIR")).join("chapter-7");
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../guide");

    let advice = format!("copy the files of {} to examples/guide", typed.display());
    assert_eq!(sources(&example), sources(&typed), "{advice}");
}

#[test]
fn the_first_programs_print_what_their_chapters_show() {
    for (program, chapter) in [
        (env!("CARGO_BIN_EXE_bank-1"), "guide/1-an-actor.md"),
        (env!("CARGO_BIN_EXE_bank-2"), "guide/2-transactions-and-errors.md"),
        (env!("CARGO_BIN_EXE_bank-3"), "guide/3-a-saga.md"),
    ] {
        let output = Command::new(program).output().unwrap();
        assert!(output.status.success(), "{chapter}: {output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stdout), printed(&page(chapter)), "{chapter}");
    }
}

#[test]
fn the_bank_takes_a_deposit_and_a_payout_over_http() {
    let mut shell = Shell::new(BANK_5, BANK_5);
    assert_eq!(balances(shell.follow(&page("guide/5-http.md"))), [5000, 5000, 2975]);
}

#[test]
fn a_planned_transfer_is_paid_and_mailed() {
    let chapter = page("guide/6-timers-and-effects.md");
    let mut shell = Shell::new(BANK, BANK);
    assert_eq!(balances(shell.follow(&chapter)), [500]);

    let server = shell.dev.expect("the chapter starts it");
    await_output(&[&server], printed(&chapter));
    assert!(server.output().contains("connection reset"), "{}", server.output());
}

#[test]
fn three_servers_survive_a_kill_and_get_a_new_fee_and_method_while_they_serve() {
    let mut shell = Shell::new(BANK, BANK_8);
    assert_eq!(balances(shell.follow(&page("guide/7-three-servers.md"))), [500, 500, 500]);

    let shown = shell.follow(&page("guide/8-a-deploy.md"));
    assert_eq!(shown.last().unwrap(), "\"Frozen\"");
    assert_eq!(balances(shown), [5000, 5000], "the payout has paid the old fee back");
    assert!(!shell.has_jobs(), "the guide leaves no process behind");
}

#[test]
fn the_drill_goes_through_a_mistake_a_disaster_and_a_lost_disk() {
    let mut shell = Shell::new(BANK, BANK);
    assert_eq!(balances(shell.follow(&page("drill.md"))), [500, 520, 521, 521]);
    assert!(!shell.has_jobs(), "the drill leaves no process behind");
}
