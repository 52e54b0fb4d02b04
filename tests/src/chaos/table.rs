//! The replicated state machine: a map of strings, with the Redis commands that the workload uses.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use vsr_actor::{Commit, Query, StateMachine};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Table(BTreeMap<String, String>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Write {
    Set { key: String, value: String },
    CompareAndSet { key: String, old: String, new: String },
    Increment { key: String },
    Append { key: String, text: String },
}

/// Reads several keys at once.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Read(pub(super) Vec<String>);

/// The result of one write, or of reading one key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Value {
    Ok,
    Nil,
    Number(u64),
    Text(String),
}

impl Write {
    pub(super) fn key(&self) -> &str {
        match self {
            Self::Set { key, .. }
            | Self::CompareAndSet { key, .. }
            | Self::Increment { key }
            | Self::Append { key, .. } => key,
        }
    }
}

impl Table {
    pub(super) fn write(&mut self, write: Write) -> Value {
        match write {
            Write::Set { key, value } => {
                self.0.insert(key, value);
                Value::Ok
            }
            Write::CompareAndSet { key, old, new } => match self.0.get_mut(&key) {
                None => Value::Nil,
                Some(value) if *value == old => {
                    *value = new;
                    Value::Number(1)
                }
                Some(_) => Value::Number(0),
            },
            Write::Increment { key } => {
                let value = self.0.entry(key).or_default();
                let number = value.parse().unwrap_or(0) + 1;
                *value = number.to_string();
                Value::Number(number)
            }
            Write::Append { key, text } => {
                let value = self.0.entry(key).or_default();
                value.push_str(&text);
                Value::Number(value.len() as u64)
            }
        }
    }
}

impl StateMachine for Table {
    type Operation = Vec<Write>;
    type Reply = Vec<Value>;

    fn handle_commit(&mut self, _: &Commit, writes: Vec<Write>) -> Vec<Value> {
        writes.into_iter().map(|write| self.write(write)).collect()
    }
}

impl Query<Read> for Table {
    type Answer = Vec<Value>;
    const NAME: &str = "read";

    fn query(&self, Read(keys): Read) -> Vec<Value> {
        keys.iter().map(|key| self.0.get(key).cloned().map_or(Value::Nil, Value::Text)).collect()
    }
}
