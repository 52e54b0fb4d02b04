//! The content that an account must have, derived only from the calls that were acknowledged.

use super::values::{Call, Value};
use crate::account::Route;
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};

/// Returns whether `text` has one of `names` as a whole word.
pub(super) fn mentions(text: &str, names: &[&str]) -> bool {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
        .any(|word| names.contains(&word))
}

/// The entries of an account that has no wrong value.
pub(super) struct Checked {
    pub(super) key: String,
    pub(super) arrived: u64,
    pub(super) missing: Vec<u64>,
}

#[derive(Default)]
pub(super) struct Expected {
    euros: u64,
    deposits: u64,
    /// The last value of each top-level field, by its pointer in release 1.
    fields: BTreeMap<&'static str, Value>,
    pub(super) entries: BTreeMap<u64, (Route, Value)>,
    names: BTreeSet<&'static str>,
}

impl Expected {
    pub(super) fn acknowledge(&mut self, call: Call) {
        self.names.extend(call.names());

        match call {
            Call::Deposit(euros) => {
                self.euros += euros;
                self.deposits += 1;
            }
            Call::Set(value) => {
                self.fields.insert(value.in_release(1).0, value);
            }
            Call::Enter(number, route, value) => {
                self.entries.insert(number, (route, value));
            }
        }
    }

    /// Returns whether an error names a value that this account has received.
    pub(super) fn is_named_in(&self, error: &str) -> bool {
        self.names.iter().any(|name| mentions(error, &[name]))
    }

    /// Checks an account that the active `release` has read.
    pub(super) fn check(&self, key: &str, account: &Json, release: u32) -> Checked {
        let balance = if release < 2 { ("euros", self.euros) } else { ("cents", self.euros * 100) };
        let bonus =
            if release < 3 { ("stamps", self.deposits) } else { ("miles", self.deposits * 10) };
        for (field, amount) in [balance, bonus] {
            assert!(
                account[field] == amount,
                "{key} has {} {field} instead of {amount}",
                account[field]
            );
        }

        for value in self.fields.values() {
            check_value(key, account, *value, release);
        }

        let entries = account["entries"].as_object().expect("the entries are a map");
        for (number, entry) in entries {
            self.check_entry(key, number.parse().unwrap(), entry, release);
        }

        let arrived = entries.values().filter(|entry| entry.get("Ok").is_some()).count() as u64;
        let missing = self
            .entries
            .keys()
            .copied()
            .filter(|number| !entries.contains_key(&number.to_string()));
        Checked { key: key.to_owned(), arrived, missing: missing.collect() }
    }

    fn check_entry(&self, key: &str, number: u64, entry: &Json, release: u32) {
        let place = format!("entry {number} of {key}");
        let Some(&(route, value)) = self.entries.get(&number) else {
            panic!("{place} exists, although its call has failed");
        };

        // The manual lets a stored message lose a removed field as soon as the new binary handles it.
        let may_be_dropped = matches!(value, Value::Voucher(_)) && route != Route::Call;
        if let Some(failure) = entry["Err"].as_str() {
            assert!(
                mentions(failure, value.names()),
                "{place} has a failure that does not name {value:?}: {failure}"
            );
        } else if !may_be_dropped {
            check_value(&place, &entry["Ok"], value, release);
        }
    }
}

fn check_value(place: &str, fields: &Json, value: Value, release: u32) {
    // Release 4 drops this field on purpose.
    if matches!(value, Value::Voucher(_)) && !value.exists_in(release) {
        return;
    }

    let (pointer, expected) = value.in_release(release);
    let found = fields.pointer(pointer).unwrap_or(&Json::Null);
    assert!(*found == expected, "{place} has {found} instead of {value:?}");
}
