//! Knows where each array and object of a JSON text ends. Without that, a walk would scan each byte once for every
//! level above it.

use serde::de::IgnoredAny;
use std::iter;

pub(super) struct Outline {
    /// The address and the length of each array and object, by address. An invalid text has none.
    compounds: Vec<(usize, usize)>,
}

impl Outline {
    pub(super) fn of(text: &str) -> Self {
        let mut compounds = Vec::new();
        if serde_json::from_str::<IgnoredAny>(text).is_err() {
            return Self { compounds };
        }

        let mut open = Vec::new();
        let mut rest = text.as_bytes();
        while let [first, ..] = *rest {
            let address = rest.as_ptr().addr();
            if matches!(first, b'[' | b'{') {
                open.push(compounds.len());
                compounds.push((address, 0));
            } else if matches!(first, b']' | b'}') {
                let (start, length) = &mut compounds[open.pop().expect("the text is valid")];
                *length = address + 1 - *start;
            }
            rest = &rest[if first == b'"' { string_length(rest) } else { 1 }..];
        }
        Self { compounds }
    }

    /// Returns the elements of an array, or the names and values of an object in turn. `compound` is a part of the text.
    pub(super) fn parts<'a>(&self, compound: &'a str) -> Option<impl Iterator<Item = &'a str>> {
        let mut rest = &compound[1..self.compound_length(compound)? - 1];
        Some(iter::from_fn(move || {
            rest = &rest[rest.bytes().position(|byte| !is_separator(byte))?..];
            let length = match rest.as_bytes()[0] {
                b'[' | b'{' => self.compound_length(rest)?,
                b'"' => string_length(rest.as_bytes()),
                _ => rest.bytes().position(is_separator).unwrap_or(rest.len()),
            };

            let (part, behind) = rest.split_at(length);
            rest = behind;
            Some(part)
        }))
    }

    fn compound_length(&self, start: &str) -> Option<usize> {
        let found =
            self.compounds.binary_search_by_key(&start.as_ptr().addr(), |(address, _)| *address);
        let (_, length) = self.compounds[found.ok()?];
        Some(length)
    }
}

fn is_separator(byte: u8) -> bool {
    matches!(byte, b',' | b':') || byte.is_ascii_whitespace()
}

/// Measures the valid string at the start of `text`, with its quotes.
fn string_length(text: &[u8]) -> usize {
    let mut end = 1;
    while text[end] != b'"' {
        end += if text[end] == b'\\' { 2 } else { 1 };
    }
    end + 1
}

#[cfg(test)]
mod tests {
    use super::Outline;

    #[test]
    fn parts_are_found_among_spaces_escapes_and_quoted_brackets() {
        let text = r#"{ "é]\"" : [ -1e3,{},"\\" , [[]],null] ,"":true}"#;
        let outline = Outline::of(text);
        let parts = |compound| Vec::from_iter(outline.parts(compound).expect(compound));

        let fields = parts(text);
        assert_eq!([fields[0], fields[2], fields[3]], [r#""é]\"""#, r#""""#, "true"]);
        let elements = parts(fields[1]);
        assert_eq!(elements, ["-1e3", "{}", r#""\\""#, "[[]]", "null"]);
        assert!(parts(elements[1]).is_empty());
    }

    #[test]
    fn an_invalid_text_has_no_parts() {
        for text in ["[", "[]]", r#"["\"]"#] {
            assert!(Outline::of(text).parts(text).is_none());
        }
    }
}
