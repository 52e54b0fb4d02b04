//! Finds out what a type does with a field, by parsing a changed text.

use super::{contents::Contents, node::Field};
use crate::util::caught;
use serde_json::Value;

/// No list, tuple or struct of an ordinary type reads this.
const NONSENSE: &str = r#"[{"":[]},"",0.5,true]"#;

/// The most bytes that are parsed again for one text, and the most attempts.
const TRIAL_BYTES_MAX: usize = 32 << 20;
const TRIALS_MAX: usize = 1024;

/// Shorter names differ by one edit too often, as `date` and `rate` do.
const EDITED_CHARS_MIN: usize = 5;

/// Returns the contents of the message that a text leads to, unless its type refuses it.
pub(super) type Parse<'a> = &'a dyn Fn(&str) -> Option<Contents>;

/// What a change of the text does to the message.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Effect {
    Nothing,
    Change,
    Refusal,
    /// The text has used up its trials.
    Unknown,
}

pub(super) struct Trials<'a> {
    pub(super) text: &'a str,
    pub(super) contents: &'a Contents,
    parse: Parse<'a>,
    used: usize,
    most: usize,
}

impl<'a> Trials<'a> {
    pub(super) fn new(text: &'a str, contents: &'a Contents, parse: Parse<'a>) -> Self {
        let most = (TRIAL_BYTES_MAX / text.len().max(1)).clamp(16, TRIALS_MAX);
        Self { text, contents, parse, used: 0, most }
    }

    /// Whether a trial can be spared for a field that resembles one which was tried.
    pub(super) fn has_plenty(&self) -> bool {
        self.used < self.most / 2
    }

    pub(super) fn are_used_up(&self) -> bool {
        self.used >= self.most
    }

    /// Gives each field twice, with nonsense. Even a field with a lenient parser cannot take that.
    pub(super) fn spoil<'f>(&mut self, fields: impl IntoIterator<Item = &'f Field<'f>>) -> Effect {
        let spoilt =
            |field: &'f Field<'f>| (field.value, format!("{NONSENSE},{}:{NONSENSE}", field.quoted));
        self.run(fields.into_iter().map(spoilt).collect())
    }

    /// Spoils one field. A route may treat a flag like a missing one, so its opposite is tried too.
    pub(super) fn effect_of(&mut self, field: &Field<'_>) -> Effect {
        match (self.spoil([field]), field.value.parse::<bool>()) {
            (Effect::Nothing, Ok(flag)) if self.contents.body_json.is_none() => {
                self.run(vec![(field.value, (!flag).to_string())])
            }
            (effect, _) => effect,
        }
    }

    /// Whether the type takes the field under the other name too, but not under both.
    pub(super) fn is_alias(&mut self, field: &Field<'_>, of: &str) -> bool {
        self.run(vec![(field.quoted, Value::from(of).to_string())]) == Effect::Nothing
            && self.add_beside(field, &next_field(of, field.value)) != Effect::Nothing
    }

    /// Whether an ignored field was probably meant to have this other name.
    pub(super) fn is_misspelling(&mut self, field: &Field<'_>, of: &str) -> bool {
        if !is_nearly(&field.name, of) {
            return false;
        }

        // Otherwise the name belongs to another variant.
        let is_read =
            self.add_beside(field, &next_field(of, NONSENSE).repeat(2)) == Effect::Refusal;
        // An object called `orders` was not meant for the number `order`.
        let is_scalar = !field.value.starts_with(['{', '[']);
        is_read
            && (is_scalar
                || plain(&field.name) == plain(of)
                || self.add_beside(field, &next_field(of, field.value)) != Effect::Refusal)
    }

    fn add_beside(&mut self, field: &Field<'_>, added: &str) -> Effect {
        self.run(vec![(field.value, field.value.to_owned() + added)])
    }

    /// Parses the text with some of its parts replaced. They must not overlap.
    fn run(&mut self, mut replacements: Vec<(&str, String)>) -> Effect {
        if self.are_used_up() {
            return Effect::Unknown;
        }
        self.used += 1;

        replacements.sort_unstable_by_key(|(part, _)| part.as_ptr());
        let mut changed = String::new();
        let mut copied = 0;
        for (part, replacement) in replacements {
            let start = part.as_ptr().addr() - self.text.as_ptr().addr();
            changed += &self.text[copied..start];
            changed += &replacement;
            copied = start + part.len();
        }
        changed += &self.text[copied..];

        let parse = |text: &str| caught(|| (self.parse)(text)).ok().flatten();
        let Some(other) = parse(&changed) else { return Effect::Refusal };
        match self.contents.changed_field(&other, || parse(self.text)) {
            Some(_) => Effect::Change,
            None => Effect::Nothing,
        }
    }
}

fn next_field(name: &str, value: &str) -> String {
    format!(",{}:{value}", Value::from(name))
}

fn plain(name: &str) -> String {
    name.replace(['_', '-'], "").to_lowercase()
}

fn is_nearly(sent: &str, listed: &str) -> bool {
    let sent = plain(sent);
    let listed = plain(listed);

    let may_be_edited = listed.len() >= EDITED_CHARS_MIN && sent.len().abs_diff(listed.len()) <= 1;
    // `line2` is no misspelling of `line1`.
    let has_same_digits = sent.matches(char::is_numeric).eq(listed.matches(char::is_numeric));
    sent == listed || may_be_edited && has_same_digits && strsim::osa_distance(&sent, &listed) == 1
}
