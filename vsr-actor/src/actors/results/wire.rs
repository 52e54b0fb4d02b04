//! Reads the steps of a result. serde defines their format, but three replicas read every step, so the frequent ones are read
//! directly.

use super::{Before, Change, Header, Id, Step};
use crate::actors::{
    model::{Position, command::Command},
    state::{fields::Fields, store::Timers},
};
use serde::Deserialize;
use std::iter;

// The indexes of the frequent variants of `Step`.
const HANDLED: u8 = 0;
const WRITE: u8 = 2;
const SEND: u8 = 3;
const EFFECT: u8 = 4;
const DEQUEUE: u8 = 7;
const KEY: u8 = 9;
const COMMAND: u8 = 11;
const REPLY: u8 = 12;

/// The index of [`Command::FinishEffect`].
const FINISH_EFFECT: u8 = 2;

/// Decodes the value at the start of `bytes`, and moves past it.
#[inline(never)]
pub(in crate::actors) fn take<'a, T: Deserialize<'a>>(bytes: &mut &'a [u8]) -> Result<T, String> {
    let decoded = bincode::serde::borrow_decode_from_slice(bytes, bincode::config::standard());
    let (value, length) =
        decoded.map_err(|error| format!("a result cannot be decoded: {error}"))?;
    *bytes = &bytes[length..];
    Ok(value)
}

#[inline]
pub(super) fn header(fields: &mut Fields<'_>) -> Option<Header> {
    Some(Header { distance: fields.number()?, writer: fields.small_number()? })
}

/// What applying a result will look up.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Lookup<'a> {
    Actor { type_name: &'a [u8], key: &'a str },
    IdempotencyKey(&'a str),
}

/// Returns the first actor of a result, its callees and its idempotency key.
///
/// Each replica does this for each result, so it builds no [`Step`], and ends where a result does more than write actors.
#[inline]
pub(super) fn lookups(result: &[u8]) -> impl Iterator<Item = Lookup<'_>> {
    let mut fields = Fields(result);
    if header(&mut fields).is_none() {
        fields.0 = &[];
    }
    iter::from_fn(move || next_lookup(&mut fields))
}

#[inline]
fn next_lookup<'a>(fields: &mut Fields<'a>) -> Option<Lookup<'a>> {
    loop {
        match fields.byte()? {
            HANDLED => {
                return Some(Lookup::Actor { type_name: fields.bytes()?, key: fields.text()? });
            }
            WRITE => {
                before(fields)?;
                change(fields)?;
            }
            KEY => {
                let key = fields.text()?;
                let _fingerprint = fields.number()?;
                return Some(Lookup::IdempotencyKey(key));
            }
            _ => return None,
        }
    }
}

/// `usual_type` is a name that need not be checked again.
#[inline]
pub(super) fn step<'a>(fields: &mut Fields<'a>, usual_type: &'a str) -> Result<Step<'a>, String> {
    let start = fields.0;
    match frequent_step(fields, usual_type) {
        Some(step) => Ok(step),
        None => {
            fields.0 = start;
            take(&mut fields.0)
        }
    }
}

/// Returns `None` for a step that is rare or damaged, which is left to serde.
#[inline]
fn frequent_step<'a>(fields: &mut Fields<'a>, usual_type: &'a str) -> Option<Step<'a>> {
    Some(match fields.byte()? {
        HANDLED => Step::Handled(Id(fields.text_like(usual_type)?, fields.text()?)),
        WRITE => Step::Write { before: before(fields)?, change: change(fields)? },
        SEND => Step::Send(Id(fields.text_like(usual_type)?, fields.text()?), fields.bytes()?),
        EFFECT => Step::Effect(fields.text()?, fields.bytes()?),
        DEQUEUE => Step::Dequeue,
        KEY => Step::Key(fields.text()?, fields.number()?),
        COMMAND if fields.byte()? == FINISH_EFFECT => {
            let id = Position {
                op: fields.number()?,
                index: fields.small_number()?,
                era: fields.number()?,
            };
            let type_name = fields.text_like(usual_type)?.into();
            Step::Command(Command::FinishEffect { id, type_name }, fields.bytes()?)
        }
        REPLY => Step::Reply(fields.bytes()?),
        _ => return None,
    })
}

#[inline]
fn before(fields: &mut Fields<'_>) -> Option<Before> {
    match fields.byte()? {
        0 => Some(Before::Absent),
        1 => Timers::read(fields).map(Before::Result),
        _ => None,
    }
}

#[inline]
fn change<'a>(fields: &mut Fields<'a>) -> Option<Change<'a>> {
    match fields.byte()? {
        0 => fields.bytes().map(Change::Put),
        1 => fields.bytes().map(Change::Patch),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actors::model::value::append;

    fn encoded(step: &Step<'_>) -> Vec<u8> {
        let mut bytes = Vec::new();
        append(step, &mut bytes);
        bytes
    }

    #[test]
    fn the_lookups_of_a_transaction_are_its_actors_and_its_key() {
        let write = || Step::Write { before: Before::Absent, change: Change::Put(&[7; 300]) };
        let steps = [
            Step::Handled(Id("payment", "rent")),
            write(),
            Step::Handled(Id("account", "ada")),
            write(),
            Step::Key("scoped", u64::MAX),
            Step::Reply(&[5]),
        ];
        let mut result = Vec::new();
        append(&Header { distance: 300, writer: 1 }, &mut result);
        result.extend(steps.iter().flat_map(encoded));

        let expected = [
            Lookup::Actor { type_name: b"payment", key: "rent" },
            Lookup::Actor { type_name: b"account", key: "ada" },
            Lookup::IdempotencyKey("scoped"),
        ];
        assert_eq!(Vec::from_iter(lookups(&result)), expected);

        for length in 0..result.len() {
            assert!(expected.starts_with(&Vec::from_iter(lookups(&result[..length]))));
        }
    }

    #[test]
    fn frequent_steps_are_read_as_serde_has_written_them() {
        let long = [7; 300];
        let id = Position { op: 70_000, index: 251, era: u64::MAX };
        let timers: Timers = take(&mut &[1, 251, 0, 1, 3][..]).unwrap();
        let steps = [
            Step::Handled(Id("account", "jürgen")),
            Step::Write { before: Before::Absent, change: Change::Put(&long) },
            Step::Write { before: Before::Result(timers), change: Change::Patch(&[1, 2]) },
            Step::Write { before: Before::Result(Timers::default()), change: Change::Put(&[]) },
            Step::Send(Id("other", ""), &long),
            Step::Effect("mail", &[3]),
            Step::Dequeue,
            Step::Key("7,3,accountadarent", u64::MAX),
            Step::Command(Command::FinishEffect { id, type_name: "account".into() }, &[4]),
            Step::Reply(&[5]),
        ];

        for bytes in steps.iter().map(encoded) {
            let mut fields = Fields(&bytes);
            assert_eq!(encoded(&frequent_step(&mut fields, "account").unwrap()), bytes);
            assert!(fields.0.is_empty());
            assert!(step(&mut Fields(&bytes[..bytes.len() - 1]), "account").is_err());
        }
    }
}
