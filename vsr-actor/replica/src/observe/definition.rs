//! Describes an event and its fields.

use tracing::Level;

/// The definition of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Definition {
    /// The stable name. The segment after `vsr.` is the topic.
    pub name: &'static str,
    /// The target of the tracing event.
    pub target: &'static str,
    /// INFO and above is for operators, DEBUG for troubleshooting, and TRACE for every operation.
    pub level: Level,
    /// The description of the event.
    pub meaning: &'static str,
    /// The corresponding event of the Elixir library `vsr`, if there is one.
    pub original: Option<&'static str>,
    /// The event's specific fields.
    pub fields: &'static [FieldDefinition],
    /// The names of the metrics that the event updates.
    pub metrics: &'static [&'static str],
}

impl Definition {
    /// Returns whether the level is INFO or above. No such event occurs with every operation.
    #[must_use]
    pub fn is_for_operators(&self) -> bool {
        self.level <= Level::INFO
    }
}

/// A field of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FieldDefinition {
    /// The field's name.
    pub name: &'static str,
    /// The kind of value, or its unit.
    pub what: &'static str,
}
