//! Describes an event and its fields.

use tracing::Level;

/// One row of the table of events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Definition {
    /// Its stable name; what follows `vsr.` is its topic.
    pub name: &'static str,
    /// The target of the tracing event.
    pub target: &'static str,
    /// INFO and above is for operators, DEBUG for troubleshooting, and TRACE for every operation.
    pub level: Level,
    /// What it says.
    pub meaning: &'static str,
    /// The event of the Elixir library that it stands for.
    pub original: Option<&'static str>,
    /// The fields that only this event has.
    pub fields: &'static [FieldDefinition],
    /// The metrics it changes.
    pub metrics: &'static [&'static str],
}

impl Definition {
    /// Whether it is at INFO or above: nothing that happens with every operation is.
    ///
    /// ```
    /// let heard = vsr_actor::observe::EVENTS.iter().filter(|definition| definition.is_for_operators());
    /// assert!(heard.clone().any(|definition| definition.name == "vsr.leadership.start"));
    /// assert!(!heard.clone().any(|definition| definition.name == "vsr.protocol.prepare.sent"));
    /// ```
    #[must_use]
    pub fn is_for_operators(&self) -> bool {
        self.level <= Level::INFO
    }
}

/// A field of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FieldDefinition {
    /// Its name.
    pub name: &'static str,
    /// What it is, and in which unit.
    pub what: &'static str,
}
