//! Splits an operator's file into its entries, each with its line: JSON objects one after another, the items of one JSON
//! array, or else plain lines. It holds only one entry in memory.

#[cfg(test)]
mod tests;
mod text;

use super::{json, table::at_most};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::value::RawValue;
use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};
use text::Text;

/// The longest entry, as UTF-8.
const ENTRY_BYTES_MAX: usize = 4 << 20;

/// The most faults that one error lists.
const FAULTS_MAX: usize = 20;

/// A reason may quote a whole entry.
const REASON_CHARS_MAX: usize = 500;

/// Files that were joined may have one at the start of each part.
const BYTE_ORDER_MARK: char = '\u{feff}';

const CUT_OFF: &str = "the file ends inside its JSON array, so it may be incomplete";

pub(super) struct Entry {
    /// The line on which it starts.
    pub(super) line: u64,
    pub(super) text: String,
    /// Whether the file is JSON. Otherwise this is a whole line, with its white space.
    pub(super) is_json: bool,
}

impl Entry {
    pub(super) fn parse<T: DeserializeOwned>(&self) -> Result<T, String> {
        serde_json::from_str(&self.text).map_err(|error| without_position(&error.to_string()))
    }
}

/// serde counts the lines within one value, which would contradict those of the file.
pub(super) fn without_position(error: &str) -> String {
    let is_position =
        |rest: &str| rest.replace(" column ", "").bytes().all(|byte| byte.is_ascii_digit());
    match error.rsplit_once(" at line ") {
        Some((reason, position)) if is_position(position) => reason.into(),
        _ => error.into(),
    }
}

/// Returns the text of a field. A number is refused, because a tool may have dropped its leading zeros or its last digits.
pub(super) fn string_in(field: &str, value: &RawValue) -> Result<String, String> {
    serde_json::from_str(value.get()).map_err(|_| {
        format!(
            "`{field}` is no valid JSON string: put it in double quotes, in SQL by a cast to text"
        )
    })
}

/// Passes each entry of a file to `check`. `-` is standard input.
///
/// # Errors
/// Lists the first faults with their lines.
pub(super) fn read(
    path: &Path,
    check: impl FnMut(Entry) -> Result<(), String>,
) -> Result<(), String> {
    let (name, from): (_, Box<dyn Read>) = if path == Path::new("-") {
        ("standard input".into(), Box::new(io::stdin()))
    } else {
        let file = File::open(path);
        let file = file.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        (path.display().to_string(), Box::new(file))
    };

    let text = Text::new(from).map_err(|error| format!("cannot read {name}: {error}"))?;
    match &faults(text, check)[..] {
        [] => Ok(()),
        faults => Err(format!("nothing was changed, because of {name}:\n{}", faults.join("\n"))),
    }
}

fn faults(text: Text, mut check: impl FnMut(Entry) -> Result<(), String>) -> Vec<String> {
    let mut entries = Entries { text, place: Place::Start, indent: String::new(), line: 1 };
    let mut faults = Vec::new();
    let describe = |line, reason: String| {
        format!("line {line}: {}", json::harmless(&at_most(&reason, REASON_CHARS_MAX)))
    };

    while faults.len() < FAULTS_MAX {
        match entries.next() {
            Ok(None) => return faults,
            Ok(Some(entry)) => {
                let line = entry.line;
                faults.extend(check(entry).err().map(|reason| describe(line, reason)));
            }
            // It is unknown where the next entry starts.
            Err(reason) => {
                faults.push(describe(entries.line, reason));
                break;
            }
        }
    }
    faults.push("The rest was not checked.".into());
    faults
}

#[derive(Clone, Copy, PartialEq)]
enum Place {
    Start,
    Lines,
    Objects,
    /// Behind an item of the array.
    Array,
}

struct Entries {
    text: Text,
    place: Place,
    /// The white space between the start of the line and the next character.
    indent: String,
    /// The line of the current entry, or else of the next character.
    line: u64,
}

impl Entries {
    fn next(&mut self) -> Result<Option<Entry>, String> {
        let text = match (self.place, self.skip_space()?) {
            (Place::Array, None) => return Err(CUT_OFF.into()),
            (_, None) => None,

            (Place::Start, Some('[')) => self.first_item()?,
            (Place::Array, Some(',')) => self.next_item()?,
            (Place::Array, Some(']')) => self.end_of_array()?,
            (Place::Array, Some(_)) => return Err("a comma or `]` is missing before this".into()),

            (Place::Start | Place::Objects, Some('{')) => {
                self.place = Place::Objects;
                Some(self.value()?)
            }
            (Place::Objects, Some(other)) => {
                return Err(format!("a JSON object must start here, but there is {other:?}"));
            }
            (Place::Start | Place::Lines, Some(_)) => {
                self.place = Place::Lines;
                Some(self.rest_of_line()?)
            }
        };

        let is_json = self.place != Place::Lines;
        Ok(text.map(|text| Entry { line: self.line, text, is_json }))
    }

    /// Returns the next character without taking it.
    fn skip_space(&mut self) -> Result<Option<char>, String> {
        loop {
            self.line = self.text.line;
            match self.text.peek()? {
                Some('\n') => self.indent.clear(),
                Some(space @ (' ' | '\t')) if self.indent.is_empty() => self.indent.push(space),
                Some(' ' | '\t' | BYTE_ORDER_MARK) => {}
                next => return Ok(next),
            }
            self.text.take()?;
        }
    }

    fn first_item(&mut self) -> Result<Option<String>, String> {
        self.place = Place::Array;
        self.text.take()?;
        if self.skip_space()? == Some(']') { self.end_of_array() } else { self.value().map(Some) }
    }

    fn next_item(&mut self) -> Result<Option<String>, String> {
        self.text.take()?;
        self.skip_space()?;
        self.value().map(Some)
    }

    fn end_of_array(&mut self) -> Result<Option<String>, String> {
        self.text.take()?;
        match self.skip_space()? {
            None => Ok(None),
            Some(_) => {
                Err("more follows the JSON array: use one array, or one object on each line".into())
            }
        }
    }

    fn rest_of_line(&mut self) -> Result<String, String> {
        let mut line = std::mem::take(&mut self.indent);
        while let Some(letter) = self.text.take()?.filter(|letter| *letter != '\n') {
            line.push(letter);
            check_length(&line)?;
        }
        Ok(line)
    }

    /// Takes one JSON object or string.
    fn value(&mut self) -> Result<String, String> {
        match self.text.peek()? {
            Some('{' | '"') => {}
            Some(other) => {
                return Err(format!(
                    "a JSON object or string must start here, but there is {other:?}. A file that starts with `[` is one \
                     JSON array, so put a key that starts like that in double quotes"
                ));
            }
            None => return Err(CUT_OFF.into()),
        }

        let mut value = String::new();
        let mut nesting = Nesting::default();
        while value.len() <= ENTRY_BYTES_MAX
            && let Some(letter) = self.take_within_value()?
        {
            value.push(letter);
            if nesting.ends_with(letter) {
                break;
            }
        }

        // An entry that lacks its end has swallowed the next ones, so a fault of its syntax comes before its length.
        match serde_json::from_str::<IgnoredAny>(&value) {
            Ok(_) => check_length(&value).map(|()| value),
            Err(error) if error.is_eof() => {
                check_length(&value)?;
                Err("the file ends inside this entry, so it may be incomplete".into())
            }
            Err(error) => {
                Err(format!("this is not JSON: {}", without_position(&error.to_string())))
            }
        }
    }

    /// A character that cannot be decoded may be on a later line than the start of its entry.
    fn take_within_value(&mut self) -> Result<Option<char>, String> {
        self.text.take().inspect_err(|_| self.line = self.text.line)
    }
}

fn check_length(entry: &str) -> Result<(), String> {
    if entry.len() > ENTRY_BYTES_MAX {
        return Err(format!("an entry may have {} MiB, and this is longer", ENTRY_BYTES_MAX >> 20));
    }
    Ok(())
}

/// Finds the end of a JSON object or string.
#[derive(Default)]
struct Nesting {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Nesting {
    fn ends_with(&mut self, letter: char) -> bool {
        match letter {
            _ if self.is_escaped => self.is_escaped = false,
            '"' => self.is_in_string = !self.is_in_string,
            '\\' if self.is_in_string => self.is_escaped = true,
            // No string may contain this, so the entry is invalid already.
            '\n' if self.is_in_string => return true,
            _ if self.is_in_string => {}
            '{' | '[' => self.depth += 1,
            '}' | ']' => self.depth -= 1,
            _ => {}
        }
        self.depth == 0 && !self.is_in_string
    }
}
