//! The value that an observer receives.

use super::{COMMON_FIELDS, Common, Definition, Event, Value};

/// An event together with the common fields, as an observer receives it.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Record<'a> {
    /// The event.
    pub event: &'a Event<'a>,
    /// The state of the replica in which the event occurred.
    pub common: &'a Common,
}

impl Record<'_> {
    /// Returns the event's definition.
    #[must_use]
    pub fn definition(&self) -> &'static Definition {
        self.event.definition()
    }

    /// Returns the event's stable name.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.definition().name
    }

    /// Returns the names and values of all fields: first the common ones, then those of the event.
    pub fn fields(&self) -> impl Iterator<Item = (&'static str, Value<'_>)> {
        COMMON_FIELDS.into_iter().zip(self.common.values()).chain(self.event.fields())
    }
}
