//! The stored form of one actor.

use super::fields::Fields;
use crate::TraceContext;
use crate::actors::model::{
    outputs::{Output, Outputs},
    value::{Encoded, append, as_bytes},
};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::borrow::Cow;

/// An actor and its timers. They are stored in one allocation, because there may be millions.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(in crate::actors) struct ActorRecord<'a> {
    /// The version that was active when the state was written.
    pub(in crate::actors) version: u32,
    /// Ordered by due time and name.
    #[serde(borrow)]
    pub(in crate::actors) timers: Vec<Timer<'a>>,
    /// Empty if the actor does not exist.
    #[serde(serialize_with = "as_bytes")]
    pub(in crate::actors) state: &'a [u8],
    /// The version of the binary that wrote the state. It follows the other fields, except in format 1.
    #[serde(skip)]
    pub(in crate::actors) written_by: Option<u32>,
    /// The version that wrote the fields which the last writer did not know, and has kept. It follows, with the
    /// periods and traces of the timers, if there is one of these or an entry.
    #[serde(skip)]
    pub(in crate::actors) carried_from: Option<u32>,
    /// Its entries in the [indexes](super::indexes), which take the rest of the record.
    #[serde(skip)]
    pub(in crate::actors) entries: &'a [u8],
}

#[derive(Clone, Serialize, Deserialize)]
pub(in crate::actors) struct Timer<'a> {
    pub(in crate::actors) due: u64,
    pub(in crate::actors) name: SmolStr,
    /// The version of the binary that wrote the message, or in a record of format 1 the message's size.
    pub(in crate::actors) note: u64,
    #[serde(borrow, serialize_with = "as_bytes")]
    pub(in crate::actors) message: Cow<'a, [u8]>,
    /// In nanoseconds, or 0 if it fires once.
    #[serde(skip)]
    pub(in crate::actors) period: u64,
    /// The trace that has set it, if that is sampled.
    #[serde(skip)]
    pub(in crate::actors) trace: Option<TraceContext>,
}

/// The optional part of a record between its writer and its entries.
#[derive(Serialize, Deserialize)]
struct Extension {
    carried_from: Option<u32>,
    /// The period of each timer. If any has a trace, [`trace_numbers`] for each follow, which earlier releases skip.
    numbers: Vec<u64>,
}

impl Extension {
    fn of(record: &ActorRecord<'_>) -> Self {
        let timers = &record.timers;
        let mut numbers: Vec<_> = timers.iter().map(|timer| timer.period).collect();
        if timers.iter().any(|timer| timer.trace.is_some()) {
            numbers.extend(timers.iter().flat_map(|timer| trace_numbers(timer.trace)));
        }
        Self { carried_from: record.carried_from, numbers }
    }

    fn add_to(self, record: &mut ActorRecord<'_>) {
        record.carried_from = self.carried_from;
        for (timer, period) in record.timers.iter_mut().zip(&self.numbers) {
            timer.period = *period;
        }

        let (traces, _) = self.numbers.get(record.timers.len()..).unwrap_or_default().as_chunks();
        for (timer, &[high, low, span_id]) in record.timers.iter_mut().zip(traces) {
            let trace_id = u128::from(high) << 64 | u128::from(low);
            timer.trace = TraceContext::new(trace_id, span_id, TraceContext::SAMPLED);
        }
    }
}

/// Returns the halves of the trace's id and the span's id, or zeros.
fn trace_numbers(trace: Option<TraceContext>) -> [u64; 3] {
    let Some(trace) = trace else { return [0; 3] };
    [(trace.trace_id() >> 64) as u64, trace.trace_id() as u64, trace.span_id()]
}

impl<'a> ActorRecord<'a> {
    #[inline]
    pub(in crate::actors) fn parse(bytes: &'a [u8]) -> Result<Self, bincode::error::DecodeError> {
        Self::parse_plain(Fields(bytes)).map_or_else(|| Self::parse_any(bytes), Ok)
    }

    /// Reads a record of format 2 without timers or carried fields, which most are.
    #[inline]
    fn parse_plain(mut fields: Fields<'a>) -> Option<Self> {
        let version = fields.small_number()?;
        let timer_count = fields.byte()?;
        if timer_count != 0 {
            return None;
        }

        let state = fields.bytes()?;
        let written_by = Some(fields.small_number()?);
        let entries = match fields.0 {
            empty @ [] => empty,
            // The zeros are an extension without a version and without periods.
            [0, 0, entries @ ..] => entries,
            _ => return None,
        };
        Some(Self { version, timers: Vec::new(), state, written_by, carried_from: None, entries })
    }

    fn parse_any(bytes: &'a [u8]) -> Result<Self, bincode::error::DecodeError> {
        let config = bincode::config::standard();
        let (mut record, mut length): (Self, _) =
            bincode::serde::borrow_decode_from_slice(bytes, config)?;
        if length < bytes.len() {
            let (writer, size) = bincode::decode_from_slice(&bytes[length..], config)?;
            record.written_by = Some(writer);
            length += size;
        }

        if length < bytes.len() {
            let (extension, size): (Extension, _) =
                bincode::serde::decode_from_slice(&bytes[length..], config)?;
            extension.add_to(&mut record);
            record.entries = &bytes[length + size..];
        }
        Ok(record)
    }

    /// Parses a record of the state.
    pub(in crate::actors) fn of(bytes: &'a [u8]) -> Self {
        Self::parse(bytes).expect("records are checked when they are restored")
    }

    /// Replaces the contents of `into` with this record.
    pub(in crate::actors) fn write(&self, into: &mut Vec<u8>) {
        into.clear();
        append(self, into);
        if let Some(version) = &self.written_by {
            append(version, into);
        }

        if self.carried_from.is_some()
            || !self.entries.is_empty()
            || self.timers.iter().any(|timer| timer.period > 0 || timer.trace.is_some())
        {
            append(&Extension::of(self), into);
            into.extend_from_slice(self.entries);
        }
    }

    pub(in crate::actors) fn encoded(&self) -> Encoded {
        let mut bytes = Vec::with_capacity(self.state.len() + self.entries.len() + 16);
        self.write(&mut bytes);
        Encoded(bytes.into())
    }

    /// Returns this record with the state that a handler has left, or `None` if that has deleted its actor.
    #[inline]
    pub(in crate::actors) fn after(self, outputs: &'a Outputs, version: u32) -> Option<Self> {
        let record = Self { version, state: &outputs.bytes, entries: &outputs.entries, ..self };
        (!outputs.deletes).then_some(record)
    }

    /// Returns the version of the binary that wrote the state. In format 1, all binaries wrote it as the
    /// active version did.
    pub(in crate::actors) fn writer(&self) -> u32 {
        self.written_by.unwrap_or(self.version)
    }

    /// Like [`writer`](Self::writer), for one of the record's timers.
    pub(in crate::actors) fn writer_of(&self, timer: &Timer<'_>) -> u32 {
        if self.written_by.is_some() { timer.note as u32 } else { self.version }
    }

    /// Makes this a record of format 2.
    pub(in crate::actors) fn set_writer(&mut self, writer: u32) {
        if self.written_by.replace(writer).is_none() {
            for timer in &mut self.timers {
                timer.note = self.version.into();
            }
        }
    }

    pub(in crate::actors) fn exists(&self) -> bool {
        !self.state.is_empty()
    }

    pub(in crate::actors) fn first_due(&self) -> Option<u64> {
        self.timers.first().map(|timer| timer.due)
    }

    /// Returns the size of the state and of the timers' names and messages.
    pub(in crate::actors) fn bytes(&self) -> u64 {
        let timers = self.timers.iter().map(|timer| timer.name.len() + timer.message.len());
        (self.state.len() + timers.sum::<usize>()) as u64
    }

    /// Removes the first timer, which is due at `now`, and returns it with the number of rounds that it has
    /// missed. A repeating timer stays for its next round after `now`.
    pub(in crate::actors) fn take_timer(&mut self, now: u64) -> (Timer<'a>, u64) {
        let timer = self.timers.remove(0);
        if timer.period == 0 {
            return (timer, 0);
        }

        let missed = now.saturating_sub(timer.due) / timer.period;
        let due = timer.due.saturating_add((missed + 1).saturating_mul(timer.period));
        self.insert_timer(Timer { due, ..timer.clone() });
        (timer, missed)
    }

    fn insert_timer(&mut self, timer: Timer<'a>) {
        let at = self
            .timers
            .partition_point(|other| (other.due, &other.name) < (timer.due, &timer.name));
        self.timers.insert(at, timer);
    }

    pub(in crate::actors) fn change_timers(
        &mut self,
        outputs: &[Output],
        trace: Option<&TraceContext>,
    ) {
        for output in outputs {
            if let Output::SetTimer { name, .. } | Output::CancelTimer(name) = output {
                self.timers.retain(|timer| timer.name != *name);
            }
            if let &Output::SetTimer { ref name, due, period, note, ref message } = output {
                self.insert_timer(Timer {
                    due,
                    name: name.clone(),
                    note,
                    message: message.to_vec().into(),
                    period,
                    trace: trace.copied().filter(|trace| trace.is_sampled()),
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_traces_of_timers_follow_their_periods_in_the_same_list() {
        let head: &[u8] = &[0, 2, 5, 1, b'a', 0, 1, 0xc0, 6, 1, b'b', 0, 1, 0xc0, 1, 0x80, 0];
        let extension = [0, 8, 0, 60, 0, 0, 0, 1, 2, 3];
        let bytes = [head, &extension, b"entries"].concat();

        let record = ActorRecord::of(&bytes);
        let timers: Vec<_> =
            record.timers.iter().map(|timer| (timer.period, timer.trace)).collect();
        assert_eq!(timers, [(0, None), (60, TraceContext::new(1 << 64 | 2, 3, 1))]);
        assert_eq!(record.entries, b"entries");
        assert_eq!(record.encoded()[..], bytes);
    }
}
