//! The value that an observer receives.

use super::{COMMON_FIELDS, Common, Definition, Event, Value};

/// What an observer is told: what happened, and what all events have in common.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Record<'a> {
    /// What happened.
    pub event: &'a Event<'a>,
    /// The replica it happened to.
    pub common: &'a Common,
}

impl Record<'_> {
    /// The event's row in the table.
    #[must_use]
    pub fn definition(&self) -> &'static Definition {
        self.event.definition()
    }

    /// The event's stable name.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.definition().name
    }

    /// All fields by name: the common ones, then those of the event.
    pub fn fields(&self) -> impl Iterator<Item = (&'static str, Value<'_>)> {
        COMMON_FIELDS.into_iter().zip(self.common.values()).chain(self.event.fields())
    }
}
