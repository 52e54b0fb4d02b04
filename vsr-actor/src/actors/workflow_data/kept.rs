//! What is left of a workflow that has expired or was deleted, and its compact form: format 5.

use super::{
    kept_end::KeptEnd,
    stored::{Progress, Safeguards, Stored},
};
use crate::actors::model::{
    ActorId, Encoded,
    value::{decode, encode},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

pub(super) const FORMAT: u8 = 5;

/// The fields that a [`Stored`] can have without a workflow.
#[derive(Serialize, Deserialize)]
pub(super) struct Remains {
    input_fingerprint: [u8; 8],
    wake_at: Option<u64>,
    key_kept_since: Option<u64>,
    deletions: u64,
    end: Option<Box<KeptEnd>>,
    family: Option<Family>,
}

/// What only a child has.
#[derive(Default, PartialEq, Serialize, Deserialize)]
struct Family {
    parent: Option<ActorId>,
    children: Vec<ActorId>,
    undone_by: Option<u64>,
    turned_away: BTreeSet<u64>,
}

impl From<&Stored> for Remains {
    fn from(Stored { progress, safeguards, .. }: &Stored) -> Self {
        let family = Family {
            parent: safeguards.parent.clone(),
            children: safeguards.children.clone(),
            undone_by: safeguards.undone_by,
            turned_away: safeguards.turned_away.clone(),
        };
        Self {
            input_fingerprint: progress.input_fingerprint.to_le_bytes(),
            wake_at: progress.wake_at,
            key_kept_since: safeguards.key_kept_since,
            deletions: safeguards.deletions,
            end: safeguards.kept_end.clone(),
            family: (family != Family::default()).then_some(family),
        }
    }
}

impl From<Remains> for Stored {
    fn from(remains: Remains) -> Self {
        let Remains { input_fingerprint, wake_at, key_kept_since, deletions, end, family } =
            remains;
        let Family { parent, children, undone_by, turned_away } = family.unwrap_or_default();

        let input_fingerprint = u64::from_le_bytes(input_fingerprint);
        let mut safeguards = Safeguards {
            key_kept_since,
            deletions,
            parent,
            children,
            undone_by,
            turned_away,
            ..Safeguards::default()
        };
        safeguards.declared.is_saga = end.is_some();
        safeguards.kept_end = end;

        let progress = Progress { input_fingerprint, wake_at, ..Progress::default() };
        Self { progress, safeguards, journal: Vec::new(), is_compact: true }
    }
}

/// Whether the state of a workflow has format 5, and so belongs into the [table of keys](crate::actors::state::key_tables).
pub(in crate::actors) fn is_compact(state: &[u8]) -> bool {
    // MessagePack: an array of three values, the first of which is the format.
    state.starts_with(&[0x93, FORMAT])
}

/// Returns a state in format 5, or `None` if it still has its workflow or a lost run.
pub(in crate::actors) fn compacted(state: &[u8]) -> Option<Encoded> {
    let stored = without_workflow(state).filter(|stored| stored.safeguards.lost.is_none())?;
    encoded(&Stored { is_compact: true, ..stored })
}

/// Returns a state in a format that the clients of earlier releases can read, or `None` if it still has its workflow.
///
/// A key without an outcome does not know whether it was that of a saga, so `is_of_saga` says that for its type.
pub(in crate::actors) fn expanded(state: &[u8], is_of_saga: bool) -> Option<Encoded> {
    let mut stored = Stored { is_compact: false, ..without_workflow(state)? };
    stored.safeguards.declared.is_saga |= is_of_saga;
    encoded(&stored)
}

fn without_workflow(state: &[u8]) -> Option<Stored> {
    // MessagePack: the journal follows the format, and is empty only then.
    let has_no_journal = matches!(state, [0x93, _, 0xc4, 0, ..]);
    let stored: Stored = has_no_journal.then(|| decode(state).ok())??;
    (stored.progress.run == 0).then_some(stored)
}

fn encoded(stored: &Stored) -> Option<Encoded> {
    let mut bytes = Vec::new();
    encode(stored, &mut bytes).ok()?;
    Some(Encoded(bytes.into()))
}
