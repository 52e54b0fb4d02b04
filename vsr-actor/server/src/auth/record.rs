//! The record in the log of who changes what through the admin port. It never has a message, a reply or a note.
//!
//! It is written before the change, because the group may commit that although this replica crashes.

use super::Operator;
use crate::actors::word;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const RECORD_TARGET: &str = "vsr::operators";

/// More keys continue on another line, because collectors of logs cut or split long ones.
const KEY_BYTES_PER_LINE: usize = 4 << 10;

/// Describes a request that may change something.
#[derive(Debug)]
pub(crate) struct Change {
    /// Completes "an operator is changing".
    pub(crate) subject: &'static str,
    /// As an operator would type it, without keys and payloads.
    pub(crate) command: String,
    /// Whether it changes only the actors that are [announced](Record::announce), and so needs no line of its own.
    pub(crate) has_actors: bool,
}

/// One request of an operator. The end of a change is logged when this is dropped, and so also after a timeout.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) operator: Operator,
    change: Option<Change>,
    progress: Mutex<Progress>,
}

#[derive(Debug, Default)]
struct Progress {
    is_announced: bool,
    has_succeeded: bool,
    outcome: Option<String>,
}

impl Record {
    pub(crate) fn begin(operator: Operator, change: Option<Change>) -> Self {
        let record = Self { operator, change, progress: Mutex::default() };
        if record.change.as_ref().is_some_and(|change| !change.has_actors) {
            record.log(None);
        }
        record
    }

    /// Logs the types and keys of the actors that are about to be changed.
    pub(crate) fn announce<'a>(&self, actors: impl IntoIterator<Item = (&'a str, &'a str)>) {
        for line in lines(actors) {
            self.log(Some(&line));
        }
    }

    pub(crate) fn announce_type(&self, type_name: &str) {
        self.log(Some(&format!("{}: all", word(type_name))));
    }

    /// Adds what the operator was told. It must have no payload.
    pub(crate) fn set_outcome(&self, outcome: &str) {
        self.progress.lock().outcome = Some(outcome.into());
    }

    pub(crate) fn succeed(&self) {
        self.progress.lock().has_succeeded = true;
    }

    fn log(&self, actors: Option<&str>) {
        let Some(Change { subject, command, .. }) = &self.change else { return };
        let operator = self.operator.to_string();
        tracing::info!(target: RECORD_TARGET, command, actors, operator, "an operator is changing {subject}");
        self.progress.lock().is_announced = true;
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        let Some(Change { subject, command, .. }) = &self.change else { return };
        let Progress { is_announced, has_succeeded, outcome } = self.progress.get_mut();
        if !*is_announced && outcome.is_none() {
            return;
        }

        let operator = self.operator.to_string();
        if *has_succeeded {
            tracing::info!(target: RECORD_TARGET, command, outcome, operator, "an operator has changed {subject}");
        } else {
            tracing::info!(target: RECORD_TARGET, command, operator, "an operator's change has failed, or its outcome is unknown");
        }
    }
}

/// Returns the field `actors` of each line, such as `account: [ada bob]`.
fn lines<'a>(actors: impl IntoIterator<Item = (&'a str, &'a str)>) -> Vec<String> {
    let mut by_type = BTreeMap::<_, BTreeSet<_>>::new();
    for (type_name, key) in actors {
        by_type.entry(type_name).or_default().insert(key);
    }

    let mut lines = Vec::new();
    for (name, keys) in by_type {
        lines.extend(groups(keys).iter().map(|group| format!("{}: [{group}]", word(name))));
    }
    lines
}

fn groups(keys: BTreeSet<&str>) -> Vec<String> {
    let mut groups: Vec<String> = Vec::new();
    for key in keys.into_iter().map(word) {
        match groups.last_mut() {
            Some(group) if group.len() < KEY_BYTES_PER_LINE => *group += &format!(" {key}"),
            _ => groups.push(key),
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_type_has_its_line_and_each_key_is_one_word() {
        let actors = [("order", "7"), ("account", "two words"), ("account", "ada"), ("order", "7")];
        assert_eq!(lines(actors), [r#"account: [ada "two words"]"#, "order: [7]"]);
    }

    #[test]
    fn many_keys_take_several_short_lines() {
        let keys = Vec::from_iter((0..1000).map(|number| format!("order-{number:010}")));
        let lines = lines(keys.iter().map(|key| ("order", key.as_str())));

        assert!(lines.iter().all(|line| line.len() < KEY_BYTES_PER_LINE + 100));
        assert_eq!(lines.concat().matches("order-").count(), 1000);
    }
}
