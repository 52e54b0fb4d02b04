//! The record in the log of who has changed what through the admin port. It never has a message, a reply or a note.

use super::Operator;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};

/// More keys continue on another line, because collectors of logs cut or split long ones.
const KEY_BYTES_PER_LINE: usize = 4 << 10;

/// Describes a request that may change something.
#[derive(Debug)]
pub(crate) struct Change {
    /// Completes "an operator has changed".
    pub(crate) subject: &'static str,
    /// As an operator would type it, without keys and payloads.
    pub(crate) command: String,
}

/// One request of an operator. If that is a change, it is logged when this is dropped, and so also after a timeout.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) operator: Operator,
    change: Option<Change>,
    progress: Mutex<Progress>,
}

#[derive(Debug, Default)]
struct Progress {
    /// How many changes each actor may have had, by its type and its key.
    actors: BTreeMap<String, BTreeMap<String, usize>>,
    whole_types: BTreeSet<String>,
    needs_actors: bool,
    has_succeeded: bool,
}

impl Record {
    pub(crate) fn new(operator: Operator, change: Option<Change>) -> Self {
        Self { operator, change, progress: Mutex::default() }
    }

    /// Names an actor. Call it before the change, whose outcome may never become known.
    pub(crate) fn add(&self, type_name: &str, key: &str) {
        let actors = &mut self.progress.lock().actors;
        *actors.entry(type_name.into()).or_default().entry(key.into()).or_default() += 1;
    }

    /// Takes back one [`add`](Self::add), because that change is known to have had no effect.
    pub(crate) fn remove(&self, type_name: &str, key: &str) {
        let actors = &mut self.progress.lock().actors;
        if let Some(count) = actors.get_mut(type_name).and_then(|keys| keys.get_mut(key)) {
            *count = count.saturating_sub(1);
        }
    }

    pub(crate) fn add_whole_type(&self, type_name: &str) {
        self.progress.lock().whole_types.insert(type_name.into());
    }

    /// Says that the request changes only the actors that it names, so that it needs no line without any.
    pub(crate) fn skip_if_empty(&self) {
        self.progress.lock().needs_actors = true;
    }

    pub(crate) fn succeed(&self) {
        self.progress.lock().has_succeeded = true;
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        let Some(Change { subject, command }) = &self.change else { return };
        let progress = self.progress.get_mut();
        let operator = self.operator.to_string();
        let verb = if progress.has_succeeded { "has changed" } else { "has tried to change" };

        for actors in progress.lines() {
            tracing::info!(command, actors, operator, "an operator {verb} {subject}");
        }
    }
}

impl Progress {
    /// Returns the field `actors` of each line, such as `account: [ada bob]`.
    fn lines(&self) -> Vec<Option<String>> {
        let mut lines = Vec::from_iter(self.whole_types.iter().map(|name| format!("{name}: all")));
        for (name, keys) in &self.actors {
            let keys = keys.iter().filter(|(_, count)| **count > 0).map(|(key, _)| key);
            lines.extend(groups(keys).into_iter().map(|group| format!("{name}: [{group}]")));
        }

        if lines.is_empty() && !self.needs_actors {
            return vec![None];
        }
        lines.into_iter().map(Some).collect()
    }
}

fn groups<'a>(keys: impl Iterator<Item = &'a String>) -> Vec<String> {
    let mut groups: Vec<String> = Vec::new();
    for key in keys.map(|key| crate::actors::word(key)) {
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

    fn record() -> Record {
        Record::new(Operator::new(None, [127, 0, 0, 1].into(), None), None)
    }

    #[test]
    fn an_actor_stays_while_any_of_its_changes_may_have_happened() {
        let record = record();
        for key in ["ada", "ada", "bob", "two words"] {
            record.add("account", key);
        }
        record.remove("account", "ada");
        record.remove("account", "bob");

        let lines = record.progress.lock().lines();
        assert_eq!(lines, [Some(r#"account: [ada "two words"]"#.to_owned())]);
    }

    #[test]
    fn many_keys_take_several_short_lines() {
        let record = record();
        (0..1000).for_each(|number| record.add("order", &format!("order-{number:010}")));

        let lines = Vec::from_iter(record.progress.lock().lines().into_iter().flatten());
        assert!(lines.iter().all(|line| line.len() < KEY_BYTES_PER_LINE + 100));
        assert_eq!(lines.concat().matches("order-").count(), 1000);
    }
}
