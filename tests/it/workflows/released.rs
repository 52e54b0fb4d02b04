//! Journals of release 0.1.4 that were cut off while they undo, and what that release does next.
//!
//! Each replay works out again what to undo. If today's code decides differently, stored workflows
//! get stuck or refund with other keys. So never write these fixtures again to make the test pass.

use crate::{
    bank::Bank,
    clock::Clock,
    code::function,
    group::{PROGRAMS, Trouble, TroubledGroup},
    program::{Program, Style},
};
use serde::{Deserialize, Serialize};
use std::fs;
use vsr_actor::actors::inject::{TurnJournal, WorkflowCode, with_turn_journals};

const JOURNALS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/undo_a2346846.bin");
const DECISIONS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/undo_a2346846.txt");

#[derive(Serialize, Deserialize)]
struct Fixture {
    seed: u64,
    program: Program,
    journal: TurnJournal,
    /// The journal's length at each turn after the function's failure.
    cuts: Vec<usize>,
}

fn code_of(program: &Program) -> WorkflowCode {
    let programs = vec![program.clone(); PROGRAMS];
    WorkflowCode::new(function(programs.into(), 0, Bank::default()), 0)
}

impl Fixture {
    /// Describes the next operations and their keys at each cut.
    fn decisions(&self) -> String {
        let code = code_of(&self.program);
        let mut lines = vec![format!("seed {}, order {}", self.seed, self.journal.workflow.key())];

        for &cut in &self.cuts {
            let mut journal = self.journal.clone();
            journal.bytes.truncate(cut);

            let next = match code.next_undo(&journal) {
                Ok(Some(operations)) if operations.is_empty() => "waits".into(),
                Ok(Some(operations)) => operations.join("; "),
                Ok(None) => "has not failed".into(),
                Err(reason) => format!("is stuck: {reason}"),
            };
            lines.push(format!("  at {cut}: {next}"));
        }
        lines.join("\n")
    }
}

#[test]
fn journals_of_0_1_4_continue_to_undo_with_the_same_operations_and_keys() {
    let bytes = fs::read(JOURNALS).unwrap();
    let (fixtures, _): (Vec<Fixture>, _) =
        bincode::serde::decode_from_slice(&bytes, bincode::config::standard()).unwrap();
    // Only this advice has changed, because a deletion frees the key for a second payment.
    let text = fs::read_to_string(DECISIONS).unwrap().replace("or delete it", "or resolve it");
    let released: Vec<_> = text.trim_end().split("\n\n").collect();
    assert_eq!(fixtures.len(), released.len());

    for (fixture, released) in fixtures.iter().zip(released) {
        let current = fixture.decisions();
        assert!(current == released, "0.1.4: {released}\nnow: {current}\n{:?}", fixture.program);
    }
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn fixtures_of(seed: u64) -> Vec<Fixture> {
    let style = [Style::Plain, Style::Steered, Style::Entangled][seed as usize % 3];
    let (group, journals) =
        with_turn_journals(TroubledGroup::run(seed, style, Clock::Paused)).await;
    let programs = group.programs.clone();
    let has_changed_code = group.had(Trouble::Deploy);
    group.stop().await;
    if has_changed_code {
        return Vec::new();
    }

    let mut fixtures = Vec::new();
    for (index, program) in programs.iter().enumerate() {
        let code = code_of(program);
        let undoing: Vec<_> = journals
            .iter()
            .filter(|journal| journal.workflow.key() == index.to_string())
            .filter(|journal| code.next_undo(journal).unwrap().is_some())
            .collect();
        let Some(&last) = undoing.last() else { continue };

        // A restored group may have taken another path than the lost one.
        let prefixes = undoing.iter().filter(|journal| last.bytes.starts_with(&journal.bytes));
        let mut cuts: Vec<_> = prefixes.map(|journal| journal.bytes.len()).collect();
        cuts.dedup();
        fixtures.push(Fixture { seed, program: program.clone(), journal: last.clone(), cuts });
    }
    fixtures
}

#[test]
#[ignore = "only for the undo logic of the release that names the files"]
fn write_the_fixtures() {
    let mut ordinary = Vec::new();
    let mut with_operator = Vec::new();
    for fixture in (0..600).flat_map(fixtures_of) {
        if fixture.cuts.len() < 2 || fixture.journal.bytes.len() > 2500 {
            continue;
        }
        // These are rare, and involve most of the rules.
        if fixture.decisions().contains("an operator") {
            with_operator.push(fixture);
        } else {
            ordinary.push(fixture);
        }
    }

    let fixtures: Vec<_> = with_operator.into_iter().take(200).chain(ordinary).take(400).collect();
    let decisions: Vec<_> = fixtures.iter().map(Fixture::decisions).collect();
    let bytes = bincode::serde::encode_to_vec(&fixtures, bincode::config::standard()).unwrap();
    fs::write(JOURNALS, bytes).unwrap();
    fs::write(DECISIONS, decisions.join("\n\n") + "\n").unwrap();
}
