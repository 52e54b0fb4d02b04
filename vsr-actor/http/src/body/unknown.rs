//! Decides about the fields of a body that its schema does not list, or lists with another type.
//!
//! Such a field may be an alias, or have a lenient parser. It is ignored only if the type still accepts the body when the
//! field is given twice, with nonsense. That also works in flattened structs and tagged enums, in which serde does not
//! report what it skips.

use std::panic::catch_unwind;

/// No list, tuple or struct of an ordinary type reads this.
const NONSENSE: &str = r#"[{"":[]},"",0.5,true]"#;

/// The most bytes that are parsed again to tell aliases from ignored fields, and the most attempts.
const TRIAL_BYTES_MAX: usize = 32 << 20;
const TRIALS_MAX: usize = 512;

/// Shorter names differ by one edit too often, as `id` and `ip` do.
const EDITED_CHARS_MIN: usize = 4;

/// Fields with the same place, as in the elements of an array, share one trial.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// The address of the schema of the field's struct.
    pub(super) owner: Option<usize>,
    pub(super) name: String,
}

pub(super) struct Unlisted<'a> {
    pub(super) path: String,
    pub(super) place: Place,
    /// A part of the body.
    pub(super) value: &'a str,
    /// An absent field with nearly the same name.
    pub(super) meant: Option<&'a str>,
    /// Whether the schema has its name, but not such a value.
    pub(super) has_wrong_type: bool,
}

impl Unlisted<'_> {
    fn name(&self) -> &str {
        &self.place.name
    }
}

fn plain(name: &str) -> String {
    name.replace(['_', '-'], "").to_lowercase()
}

pub(super) fn is_nearly(sent: &str, listed: &str) -> bool {
    let sent = plain(sent);
    let listed = plain(listed);

    let may_be_edited = listed.len() >= EDITED_CHARS_MIN && sent.len().abs_diff(listed.len()) <= 1;
    // `line2` is no misspelling of `line1`.
    let has_same_digits = sent.matches(char::is_numeric).eq(listed.matches(char::is_numeric));
    sent == listed || may_be_edited && has_same_digits && strsim::osa_distance(&sent, &listed) == 1
}

/// Returns the paths of the ignored fields, or why the body is refused.
pub(super) fn check(
    body: &str,
    mut unlisted: Vec<Unlisted<'_>>,
    accepts: fn(&str) -> bool,
    is_strict: bool,
) -> Result<Vec<String>, String> {
    unlisted.sort_by(|left, right| left.place.cmp(&right.place));
    let groups: Vec<_> = unlisted.chunk_by(|left, right| left.place == right.place).collect();

    let bytes_per_trial = body.len() + groups.len() * 2 * NONSENSE.len();
    let trials_max = (TRIAL_BYTES_MAX / bytes_per_trial).clamp(2, TRIALS_MAX);
    let mut trials =
        Trials { body, accepts, left: trials_max, ignored: Vec::new(), untried: Vec::new() };
    trials.sort_out(&groups);

    if let Some((field, meant)) = trials.misspelt(trials_max) {
        return Err(format!("{}: there is no such field: did you mean {meant:?}?", field.path));
    }

    let mut ignored = trials.ignored.iter().chain(&trials.untried).peekable();
    match ignored.peek().filter(|_| is_strict) {
        Some(field) if field.has_wrong_type => {
            Err(format!("{}: it has the wrong type or value: see openapi.json", field.path))
        }
        Some(field) => Err(format!("{}: there is no such field: see openapi.json", field.path)),
        None => Ok(ignored.map(|field| field.path.clone()).collect()),
    }
}

struct Trials<'a> {
    body: &'a str,
    accepts: fn(&str) -> bool,
    left: usize,
    ignored: Vec<&'a Unlisted<'a>>,
    untried: Vec<&'a Unlisted<'a>>,
}

impl<'a> Trials<'a> {
    /// Usually all are ignored, which one trial shows.
    fn sort_out(&mut self, groups: &[&'a [Unlisted<'a>]]) {
        let fields = groups.iter().copied().flatten();
        if groups.is_empty() || self.left == 0 {
            self.untried.extend(fields);
            return;
        }
        self.left -= 1;

        let spoilt = groups
            .iter()
            .map(|group| &group[0])
            .map(|field| (field.value, NONSENSE.to_owned() + &next_field(field.name(), NONSENSE)));
        if self.accepts_with(spoilt.collect()) {
            self.ignored.extend(fields);
        } else if groups.len() > 1 {
            let (first, second) = groups.split_at(groups.len() / 2);
            self.sort_out(first);
            self.sort_out(second);
        }
    }

    /// Returns an ignored field, and the name under which the type would have read it.
    fn misspelt(&self, candidates_max: usize) -> Option<(&'a Unlisted<'a>, &'a str)> {
        let groups = self.ignored.chunk_by(|left, right| left.place == right.place);
        let candidates =
            groups.filter_map(|group| group.iter().find_map(|field| Some((*field, field.meant?))));
        candidates.take(candidates_max).find(|(field, meant)| self.is_misspelling(field, meant))
    }

    fn is_misspelling(&self, field: &Unlisted<'a>, meant: &str) -> bool {
        let accepts_beside =
            |added: String| self.accepts_with(vec![(field.value, field.value.to_owned() + &added)]);

        // Otherwise `meant` belongs to another variant, or the type hides its errors, and so its aliases.
        let is_read = !accepts_beside(next_field(meant, NONSENSE).repeat(2));
        // An object called `data` was not meant for the text `date`.
        let is_scalar = !field.value.starts_with(['{', '[']);
        is_read
            && (is_scalar
                || plain(field.name()) == plain(meant)
                || accepts_beside(next_field(meant, field.value)))
    }

    /// Parses the body with some of its parts replaced.
    fn accepts_with(&self, mut replacements: Vec<(&str, String)>) -> bool {
        replacements.sort_unstable_by_key(|(part, _)| part.as_ptr());

        let mut changed = String::new();
        let mut copied = 0;
        for (part, replacement) in replacements {
            let start = part.as_ptr().addr() - self.body.as_ptr().addr();
            // One part may lie within another.
            if let Some(unchanged) = self.body.get(copied..start) {
                changed += unchanged;
                changed += &replacement;
                copied = start + part.len();
            }
        }
        changed += &self.body[copied..];

        let accepts = self.accepts;
        catch_unwind(|| accepts(&changed)).unwrap_or(false)
    }
}

fn next_field(name: &str, value: &str) -> String {
    format!(",{}:{value}", serde_json::Value::from(name))
}
