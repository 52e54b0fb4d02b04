//! The sagas that the judge runs.

use Part::*;
use serde::{Deserialize, Serialize};
use vsr_actor::actors::workflows::saga::Role::{self, Independent, Irreversible, Undoable};
use vsr_test_support::Random;

pub(super) type Program = Vec<Part>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Part {
    /// An undoable step without a deadline.
    Charge,
    /// An undoable step with a deadline and a void.
    Authorise,
    /// An undoable call.
    Debit,
    /// An irreversible step with a deadline.
    Wire,
    /// An irreversible call that is never refused.
    Book,
    /// An independent step.
    Mail,
    /// An undoable child is undone by another child.
    Child(Role, Program),
    /// One of the above, and what follows its failure.
    Catch(Box<Part>, Program),
    /// Aborts unless a signal approves in time.
    Approval,
    /// A charge, an authorisation and a debit at once.
    Split,
    /// Joins a mail and an independent child, and aborts if they are slow.
    Race(Program),
    /// Ignores an abort.
    Swallow(Program),
    /// Drops a wire.
    Mistake,
}

const OPERATIONS: [Part; 6] = [Charge, Authorise, Debit, Wire, Book, Mail];
const ROLES: [Role; 3] = [Undoable, Irreversible, Independent];

pub(super) fn catch(operation: Part, fallback: &[Part]) -> Part {
    Catch(Box::new(operation), fallback.into())
}

pub(super) fn single_parts() -> Vec<Part> {
    [&OPERATIONS[..], &[Approval, Split]].concat()
}

pub(super) fn pairs() -> Vec<Program> {
    let mut programs = Vec::new();
    for second in single_parts() {
        let alone = vec![second.clone()];
        programs.extend(single_parts().into_iter().map(|first| vec![first, second.clone()]));
        programs.extend(OPERATIONS.map(|first| vec![catch(first, &alone)]));
        programs.extend(ROLES.map(|role| vec![Child(role, alone.clone())]));
        programs.extend([vec![Race(alone.clone())], vec![Swallow(alone)]]);
    }
    programs
}

pub(super) fn realistic() -> Vec<Program> {
    let month = catch(Child(Independent, vec![Debit, Wire]), &[]);
    vec![
        vec![Debit, Approval, Wire],
        vec![Debit, Charge, Approval, Wire, Book, catch(Mail, &[])],
        vec![month.clone(), Approval, month],
        vec![catch(Authorise, &[Charge]), Wire],
        vec![Debit, catch(Wire, &[Wire])],
        vec![Child(Undoable, vec![Charge, Approval]), Child(Irreversible, vec![Wire])],
    ]
}

pub(super) fn draw(random: &mut Random, depth: u64) -> Program {
    (0..=random.below(2 + depth)).map(|_| draw_part(random, depth)).collect()
}

/// Draws a saga that begins with an independent child, and goes on if that fails.
pub(super) fn draw_batch(random: &mut Random) -> Program {
    let first = catch(Child(Independent, draw(random, 1)), &[]);
    [vec![first], draw(random, 1)].concat()
}

fn draw_part(random: &mut Random, depth: u64) -> Part {
    match random.below(if depth == 0 { 8 } else { 13 }) {
        0 => Approval,
        1 => Split,
        8..11 => catch(draw_operation(random, depth), &draw(random, depth - 1)[1..]),
        11 => Race(draw(random, depth - 1)),
        12 => Swallow(draw(random, depth - 1)),
        _ => draw_operation(random, depth),
    }
}

fn draw_operation(random: &mut Random, depth: u64) -> Part {
    match OPERATIONS.get(random.below(if depth == 0 { 6 } else { 9 }) as usize) {
        Some(operation) => operation.clone(),
        None => Child(random.pick(&ROLES), draw(random, depth - 1)),
    }
}

/// Whether nothing that can fail follows a commit.
pub(super) fn is_well_formed(program: &[Part]) -> bool {
    let mut after_commit = program.iter().skip_while(|part| !part.may_commit()).skip(1);
    !after_commit.any(Part::can_fail)
        && program.iter().all(|part| match part {
            Child(_, body) | Race(body) | Swallow(body) => is_well_formed(body),
            Catch(first, fallback) => {
                is_well_formed(std::slice::from_ref(first)) && is_well_formed(fallback)
            }
            _ => true,
        })
}

impl Part {
    fn may_commit(&self) -> bool {
        match self {
            Wire | Book | Child(Irreversible, _) => true,
            Catch(first, fallback) => first.may_commit() || fallback.iter().any(Self::may_commit),
            Swallow(body) => body.iter().any(Self::may_commit),
            _ => false,
        }
    }

    fn can_fail(&self) -> bool {
        match self {
            Book => false,
            Catch(_, rest) | Swallow(rest) => rest.iter().any(Self::can_fail),
            _ => true,
        }
    }
}
