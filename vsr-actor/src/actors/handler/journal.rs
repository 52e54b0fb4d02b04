//! Records for the simulator which handlers ran and what they emitted, and makes some of them panic.
#![allow(missing_debug_implementations, reason = "the simulator never prints these records")]

use super::{
    failed::Failed,
    scope::{Invoked, Scope},
};
use crate::{
    actors::{
        model::{
            ActorId, Encoded, Position,
            outputs::{Output, Outputs},
        },
        state::record::ActorRecord,
    },
    guard::Fault,
    util::mix,
};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::{
    cell::RefCell,
    collections::{BTreeMap, VecDeque},
    mem,
    panic::resume_unwind,
};

const SIMULATED: &str = "a panic that the simulation has drawn";

/// One run of a handler.
#[derive(Clone, Serialize, Deserialize)]
pub struct Handling {
    pub to: ActorId,
    pub from: Option<ActorId>,
    pub source: Source,
    /// `None` if the handler failed.
    pub emitted: Option<Vec<Emitted>>,
    /// What the sender receives in place of a dead letter, if it has asked.
    pub refusal: Option<Encoded>,
    /// The text of a panic that was not simulated.
    pub panic: Option<String>,
    /// A stored field that this binary has dropped, or has refused to drop.
    pub lost_field: Option<String>,
    /// In format 2, the checksums of the state that a successful handler has read and written. That of a
    /// missing actor is `None`.
    pub states: Option<[Option<u64>; 2]>,
}

/// The origin of a message.
#[derive(Clone, Default, Serialize, Deserialize)]
pub enum Source {
    #[default]
    Request,
    Timer(Encoded),
    Queue(Encoded),
    /// No message: the pass has stored the actor in the shape of the active version.
    Migration,
    /// A transaction, whose own handling comes before those of its callees. A callee that was rolled back has none.
    Invocation,
}

/// One output of a handler.
#[derive(Clone, Serialize, Deserialize)]
pub enum Emitted {
    Send(ActorId, Encoded),
    SetTimer {
        name: SmolStr,
        due: u64,
        period: u64,
        message: Encoded,
    },
    CancelTimer(SmolStr),
    Effect(Position, SmolStr),
    CancelEffect(Position),
    Event(Position, Encoded),
    Delete,
    /// The notice of a deletion, which feeds read among the events.
    Deletion(Position),
}

#[derive(Default)]
struct Journal {
    seed: u64,
    panics_per_mille: u64,
    source: Source,
    handlings: Vec<Handling>,
}

thread_local! {
    static JOURNAL: RefCell<Option<Journal>> = const { RefCell::new(None) };
}

/// Runs one operation or tick, and returns its handlings. `seed` decides which handlers panic.
pub fn observed<R>(
    seed: u64,
    panics_per_mille: u64,
    code: impl FnOnce() -> R,
) -> (R, Vec<Handling>) {
    JOURNAL.set(Some(Journal { seed, panics_per_mille, ..Journal::default() }));
    let output = code();
    let journal = JOURNAL.take().unwrap_or_default();
    (output, journal.handlings)
}

fn with_journal<R>(change: impl FnOnce(&mut Journal) -> R) -> Option<R> {
    JOURNAL.with_borrow_mut(|journal| journal.as_mut().map(change))
}

/// Notes the message of the next handling.
pub(in crate::actors) fn delivers(message: &Encoded, is_timer: bool) {
    with_journal(|journal| {
        let message = message.clone();
        journal.source = if is_timer { Source::Timer(message) } else { Source::Queue(message) };
    });
}

/// Notes the answer to the last handling, which has failed.
pub(in crate::actors) fn answers(answer: &Encoded) {
    with_journal(|journal| {
        if let Some(last) = journal.handlings.last_mut() {
            last.refusal = Some(answer.clone());
        }
    });
}

/// Notes that feeds learn of the deletion in the last handling at this position.
pub(in crate::actors) fn announces_deletion(position: Position) {
    with_journal(|journal| {
        if let Some(emitted) = journal.handlings.last_mut().and_then(|last| last.emitted.as_mut()) {
            emitted.push(Emitted::Deletion(position));
        }
    });
}

/// Notes an actor's states before and after its migration, or how that has failed.
pub(in crate::actors) fn migrated(
    to: &ActorId,
    states: [&[u8]; 2],
    outcome: &Result<Option<String>, Failed>,
) {
    with_journal(|journal| {
        journal.handlings.push(Handling {
            to: to.clone(),
            from: None,
            source: Source::Migration,
            emitted: None,
            refusal: None,
            panic: outcome.as_ref().err().and_then(panic_of),
            lost_field: outcome.as_ref().ok().cloned().flatten(),
            states: outcome.is_ok().then(|| states.map(|state| Some(vsr_core::checksum(state)))),
        });
    });
}

fn panic_of(failed: &Failed) -> Option<String> {
    match &failed.fault {
        Some(Fault::Panicked(text)) if text != SIMULATED => Some(text.clone()),
        _ => None,
    }
}

/// Unwinds without calling the panic hook, which would flood the output of a test. `depth` is that of a callee.
pub(in crate::actors) fn may_panic(depth: usize) {
    let draw = |journal: &mut Journal| {
        let handler = journal.handlings.len() as u64 | (depth as u64) << 32;
        mix(journal.seed ^ handler) % 1000 < journal.panics_per_mille
    };
    if with_journal(draw) == Some(true) {
        resume_unwind(Box::new(SIMULATED));
    }
}

/// Notes the outputs of a handler and of its callees, before they are committed behind the position `last`. `stored`
/// is the state that the handler has read in format 2.
pub(in crate::actors) fn handled(
    to: &ActorId,
    from: Option<&ActorId>,
    outputs: &Outputs,
    scope: &Scope,
    failed: Option<&Failed>,
    last: Position,
    stored: Option<&[u8]>,
) {
    with_journal(|journal| {
        let outer = Handling {
            to: to.clone(),
            from: from.cloned(),
            source: mem::take(&mut journal.source),
            emitted: None,
            refusal: None,
            panic: failed.and_then(panic_of),
            lost_field: outputs.dropped_field.clone(),
            states: None,
        };
        if failed.is_some() {
            return journal.handlings.push(outer);
        }

        let mut positions = positions_by_actor(scope.all_outputs(to, outputs), last);
        journal.handlings.push(Handling {
            emitted: Some(emitted(outputs, positions.entry(to).or_default())),
            states: stored.map(|read| checksums(read, outputs)),
            ..outer
        });
        for callee in &scope.invoked {
            let positions = positions.entry(&callee.actor).or_default();
            journal.handlings.push(handling_of(callee, positions));
        }
    });
}

fn positions_by_actor<'a>(
    outputs: impl Iterator<Item = (&'a ActorId, &'a Output)>,
    mut last: Position,
) -> BTreeMap<&'a ActorId, VecDeque<Position>> {
    let mut positions = BTreeMap::<_, VecDeque<_>>::new();
    for (actor, _) in outputs.filter(|(_, output)| output.has_position()) {
        last.index += 1;
        positions.entry(actor).or_default().push_back(last);
    }
    positions
}

fn handling_of(callee: &Invoked, positions: &mut VecDeque<Position>) -> Handling {
    let old = callee.old.as_deref().map_or_else(ActorRecord::default, ActorRecord::of);
    Handling {
        to: callee.actor.clone(),
        from: None,
        source: Source::Invocation,
        emitted: Some(emitted(&callee.outputs, positions)),
        refusal: None,
        panic: None,
        lost_field: callee.outputs.dropped_field.clone(),
        states: Some(checksums(old.state, &callee.outputs)),
    }
}

fn checksums(read: &[u8], outputs: &Outputs) -> [Option<u64>; 2] {
    let before = (!read.is_empty()).then(|| vsr_core::checksum(read));
    let after = (!outputs.deletes).then(|| vsr_core::checksum(&outputs.bytes));
    [before, if outputs.is_rolled_back { before } else { after }]
}

fn emitted(outputs: &Outputs, positions: &mut VecDeque<Position>) -> Vec<Emitted> {
    let mut next_position = || positions.pop_front().expect("each effect and event has one");
    let copy = |output: &Output| {
        Some(match output {
            // The effect stays pending, and ends like any other.
            Output::WithdrawEffect(_) => return None,
            Output::Send(to, message) => Emitted::Send(to.clone(), message.clone()),
            Output::SetTimer { name, due, period, message, .. } => Emitted::SetTimer {
                name: name.clone(),
                due: *due,
                period: *period,
                message: message.clone(),
            },
            Output::CancelTimer(name) => Emitted::CancelTimer(name.clone()),
            Output::Effect(name, _) => Emitted::Effect(next_position(), name.clone()),
            Output::CancelEffect(id) => Emitted::CancelEffect(*id),
            Output::Event(event) => Emitted::Event(next_position(), event.clone()),
        })
    };

    let deleted = outputs.deletes.then_some(Emitted::Delete);
    outputs.list.iter().filter_map(copy).chain(deleted).collect()
}
