//! The state machine: a map of registers whose keys and values are any JSON.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use vsr_actor::{Commit, StateMachine};

/// A JSON value as canonical text: no spaces, sorted object keys, and numbers exactly as they were received.
/// Values are compared by this text, so `1` and `1.0` differ.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Json(String);

/// Rejects decoded text that is not JSON.
impl TryFrom<String> for Json {
    type Error = serde_json::Error;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        serde_json::from_str::<Value>(&text).map(Self::from)
    }
}

impl From<Value> for Json {
    fn from(value: Value) -> Self {
        Self(value.to_string())
    }
}

impl Json {
    /// Parses the text.
    pub(super) fn value(&self) -> Value {
        serde_json::from_str(&self.0).expect("all ways to make one begin with a value")
    }
}

/// A write to one register. Reads are not operations, because they bypass the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Operation {
    /// Sets a register.
    Write {
        /// The register's key.
        key: Json,
        /// The new value.
        value: Json,
    },
    /// Sets a register if it has the expected value.
    Cas {
        /// The register's key.
        key: Json,
        /// The expected value.
        from: Json,
        /// The new value.
        to: Json,
        /// Whether to create a missing register.
        create: bool,
    },
}

/// The result of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Reply {
    /// The register is set.
    Done,
    /// There is no such register.
    Missing,
    /// The register has a different value.
    Differs,
}

/// All registers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Registers {
    values: BTreeMap<Json, Json>,
}

impl Registers {
    /// Returns the value of a register, if it exists.
    pub(super) fn get(&self, key: &Json) -> Option<&Json> {
        self.values.get(key)
    }
}

impl StateMachine for Registers {
    type Operation = Operation;
    type Reply = Reply;

    fn handle_commit(&mut self, _commit: &Commit, operation: Operation) -> Reply {
        let (key, value) = match operation {
            Operation::Write { key, value } => (key, value),
            Operation::Cas { key, from, to, create } => match self.values.get(&key) {
                Some(there) if *there != from => return Reply::Differs,
                None if !create => return Reply::Missing,
                _ => (key, to),
            },
        };
        self.values.insert(key, value);
        Reply::Done
    }
}
