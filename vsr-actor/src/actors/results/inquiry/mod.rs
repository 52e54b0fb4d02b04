//! Answers an operator's questions from an archive. **This is not a public API.**
//!
//! It follows the results through the head of the state alone, so it needs no type of the application, and no record
//! but that of the actor in question.

mod departures;
mod history;
mod losses;

pub use departures::{Departure, Departures};
pub use history::{History, Revision};
pub(in crate::actors) use losses::{LossFinder, Losses};

use super::{Cursor, Frame, Header, Step, wire};
use crate::{
    Commit,
    actors::{
        model::{ActorId, Encoded},
        state::{Parts, ResidentState, State, fields::Fields},
    },
    encoding::on_disk::Failed,
};
use std::io::Read;
use vsr_disk::Stream;

/// The state without its records.
#[derive(Default)]
struct Follower {
    head: ResidentState,
    /// The beginning of a result that takes several operations.
    parts: Option<Parts>,
}

/// Sees each step just before it changes the head. A step belongs to the last actor that one has named.
type Visit<'a> = &'a mut dyn FnMut(&ResidentState, &ActorId, &Step<'_>) -> Result<(), String>;

impl Follower {
    /// Takes the state of a base, and returns the record of `wanted` in it.
    fn begin(
        &mut self,
        from: &mut dyn Read,
        wanted: Option<&ActorId>,
    ) -> Result<Option<Encoded>, String> {
        let (state, record) = read_base(from, wanted).map_err(|error| error.to_string())?;
        *self = Self { head: state.head, parts: state.parts };
        Ok(record)
    }

    /// Takes one operation, as [`State::apply`] does.
    fn follow(
        &mut self,
        commit: &Commit,
        operation: &[u8],
        visit: Visit<'_>,
    ) -> Result<(), String> {
        let (&frame, bytes) = operation.split_first().unwrap_or((&0, &[]));
        let is = |wanted: Frame| frame == wanted as u8;

        let mut parts = match self.parts.take() {
            _ if is(Frame::Whole) => return self.follow_whole(commit, bytes, visit),
            _ if is(Frame::FirstPart) => {
                Parts { first: (commit.op.0, commit.timestamp, commit.seed), bytes: Vec::new() }
            }
            Some(parts) if is(Frame::NextPart) || is(Frame::LastPart) => parts,
            _ => return Err(format!("operation {} is no result of format 2", commit.op.0)),
        };
        parts.bytes.push(Encoded(bytes.into()));
        if !is(Frame::LastPart) {
            self.parts = Some(parts);
            return Ok(());
        }

        let (first, whole) = parts.join(commit);
        self.follow_whole(&first, &whole, visit)
    }

    fn follow_whole(
        &mut self,
        commit: &Commit,
        bytes: &[u8],
        visit: Visit<'_>,
    ) -> Result<(), String> {
        let mut fields = Fields(bytes);
        let Header { distance, writer } =
            wire::header(&mut fields).ok_or("a result cannot be decoded: it has no header")?;

        // The replicas have ignored it too.
        if commit.op.0.wrapping_sub(distance) != self.head.history.head().op {
            return Ok(());
        }

        let mut cursor = Cursor::begin(&mut self.head, commit, writer);
        loop {
            let step = wire::step(&mut fields, "")?;
            visit(&self.head, &cursor.actor, &step)?;
            cursor.step(&mut self.head, &step);

            if matches!(step, Step::Reply(_) | Step::Refusal(_)) {
                return Ok(());
            }
        }
    }
}

fn read_base(
    from: &mut dyn Read,
    wanted: Option<&ActorId>,
) -> Result<(State, Option<Encoded>), Failed> {
    let mut start = Vec::new();
    from.take(Stream::MAGIC.len() as u64).read_to_end(&mut start)?;
    let from = &mut start.chain(from);

    if start != Stream::MAGIC {
        let state = State::read(from)?;
        let record = wanted.and_then(|actor| state.store.bytes_of(actor).cloned());
        return Ok((state, record));
    }

    let stream = Stream::read(from)?;
    let state = State::read(&mut &stream.head[..])?;
    let Some(wanted) = wanted else { return Ok((state, None)) };
    for next in State::actors_in(stream) {
        let (actor, record) = next?;
        if actor == *wanted {
            return Ok((state, Some(record)));
        }
    }
    Ok((state, None))
}
