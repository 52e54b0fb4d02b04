//! The stored form of one actor.

use crate::actors::context::Output;
use serde::{Deserialize, Serialize, Serializer};
use smol_str::SmolStr;
use std::borrow::Cow;

/// An actor and its timers. They are stored in one allocation, because there may be millions.
#[derive(Default, Serialize, Deserialize)]
pub(in crate::actors) struct Record<'a> {
    /// The version that was active when the state was written.
    pub(in crate::actors) version: u32,
    /// Ordered by due time and name.
    #[serde(borrow)]
    pub(in crate::actors) timers: Vec<Timer<'a>>,
    /// Empty if the actor does not exist.
    #[serde(serialize_with = "as_bytes")]
    pub(in crate::actors) state: &'a [u8],
}

#[derive(Serialize, Deserialize)]
pub(in crate::actors) struct Timer<'a> {
    pub(in crate::actors) due: u64,
    pub(in crate::actors) name: SmolStr,
    /// The size of the message.
    size: u64,
    #[serde(borrow, serialize_with = "as_bytes")]
    pub(in crate::actors) message: Cow<'a, [u8]>,
}

fn as_bytes<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

impl<'a> Record<'a> {
    pub(in crate::actors) fn parse(bytes: &'a [u8]) -> Result<Self, bincode::error::DecodeError> {
        bincode::serde::borrow_decode_from_slice(bytes, bincode::config::standard()).map(|(record, _)| record)
    }

    /// Parses a record of the state.
    pub(in crate::actors) fn of(bytes: &'a [u8]) -> Self {
        Self::parse(bytes).expect("records are checked when they are restored")
    }

    /// Replaces the contents of `into` with this record.
    pub(super) fn write(&self, into: &mut Vec<u8>) {
        into.clear();
        crate::actors::operation::append(self, into);
    }

    pub(in crate::actors) fn exists(&self) -> bool {
        !self.state.is_empty()
    }

    pub(super) fn first_due(&self) -> Option<u64> {
        self.timers.first().map(|timer| timer.due)
    }

    pub(in crate::actors) fn size_of_timers(&self) -> u64 {
        self.timers.iter().map(|timer| timer.size + timer.name.len() as u64).sum()
    }

    pub(in crate::actors) fn change_timers(&mut self, outputs: &[Output]) {
        for output in outputs {
            if let Output::SetTimer { name, .. } | Output::CancelTimer(name) = output {
                self.timers.retain(|timer| timer.name != *name);
            }
            if let Output::SetTimer { name, due, size, message } = output {
                let at = self.timers.partition_point(|timer| (timer.due, &timer.name) < (*due, name));
                let timer =
                    Timer { due: *due, name: name.clone(), size: *size, message: message.to_vec().into() };
                self.timers.insert(at, timer);
            }
        }
    }
}
