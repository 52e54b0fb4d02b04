//! Shows the application's values as JSON, without knowing their types.
//!
//! `serde_json::Value` would reject bytes and map keys that are not strings, and would reorder fields. Only
//! the decoder recurses here, and it has the stack for the deepest value that an actor can store.

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use std::fmt::{self, Write};
use vsr_actor::actors::Encoded;

/// Returns a stored value as JSON on one line.
pub(super) fn value(encoded: &Encoded) -> String {
    encoded
        .decode()
        .map_or_else(|error| string(&format!("cannot be shown: {error}")), |Json(text)| text)
}

/// Returns a JSON string that is safe to print to a terminal.
pub(super) fn string(text: &str) -> String {
    let mut quoted = String::from('"');
    for letter in text.chars() {
        match letter {
            '"' | '\\' | '\n' | '\t' => quoted.extend(letter.escape_default()),
            // Writing to a String cannot fail.
            _ if is_hidden(letter) => _ = write!(quoted, "\\u{:04x}", u32::from(letter)),
            _ => quoted.push(letter),
        }
    }
    quoted + "\""
}

/// Makes JSON safe to print to a terminal. Hidden characters can occur only in its strings.
pub(super) fn harmless(json: &str) -> String {
    let escape = |letter| {
        if is_hidden(letter) { format!("\\u{:04x}", u32::from(letter)) } else { letter.into() }
    };
    json.chars().map(escape).collect()
}

/// Returns a key as it is, or as a JSON string if it could be misread or has to be quoted in a shell anyway.
pub(crate) fn word(text: &str) -> String {
    let is_plain = |letter: char| !is_hidden(letter) && !letter.is_whitespace() && letter != '"';
    if !text.is_empty() && text.chars().all(is_plain) { text.to_owned() } else { string(text) }
}

/// Returns whether a character is invisible, or changes how a terminal shows the text around it.
fn is_hidden(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}')
        || matches!(letter, '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// Returns an object. The values are JSON already.
pub(super) fn object(fields: &[(&str, String)]) -> String {
    joined('{', fields.iter().map(|(name, value)| format!("{}:{value}", string(name))), '}')
}

pub(super) fn array(items: impl IntoIterator<Item = String>) -> String {
    joined('[', items, ']')
}

fn joined(open: char, items: impl IntoIterator<Item = String>, close: char) -> String {
    format!("{open}{}{close}", items.into_iter().collect::<Vec<_>>().join(","))
}

/// Spreads JSON without white space over indented lines.
///
/// `serde_json` would have to parse the text first. It refuses more than 128 levels, where an actor may have 1000, and
/// would undo the escapes that keep a terminal safe.
pub(super) fn indented(json: &str) -> String {
    let mut text = String::new();
    let mut depth = 0_usize;
    let mut is_in_string = false;
    let line = |depth| format!("\n{}", "  ".repeat(depth));

    let mut letters = json.chars().peekable();
    while let Some(letter) = letters.next() {
        if !is_in_string && matches!(letter, '}' | ']') {
            depth = depth.saturating_sub(1);
            text += &line(depth);
        }

        text.push(letter);
        match letter {
            '"' => is_in_string = !is_in_string,
            '\\' => text.extend(letters.next()),
            _ if is_in_string => {}
            '{' | '[' if matches!(letters.peek(), Some('}' | ']')) => text.extend(letters.next()),
            '{' | '[' => {
                depth += 1;
                text += &line(depth);
            }
            ',' => text += &line(depth),
            ':' => text.push(' '),
            _ => {}
        }
    }
    text
}

/// The JSON text of any value.
struct Json(String);

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ToJson).map(Self)
    }
}

struct ToJson;

/// JSON has no numbers for NaN and the infinities.
fn float(value: impl fmt::Debug, is_finite: bool) -> String {
    if is_finite { format!("{value:?}") } else { format!("\"{value:?}\"") }
}

macro_rules! scalars {
    ($($method:ident($value:ident: $type:ty) => $text:expr;)*) => {$(
        fn $method<E>(self, $value: $type) -> Result<String, E> {
            Ok($text)
        }
    )*};
}

impl<'de> Visitor<'de> for ToJson {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value that JSON can show")
    }

    scalars! {
        visit_bool(value: bool) => value.to_string();
        visit_i64(value: i64) => value.to_string();
        visit_u64(value: u64) => value.to_string();
        visit_f32(value: f32) => float(value, value.is_finite());
        visit_f64(value: f64) => float(value, value.is_finite());
        visit_str(value: &str) => string(value);
        visit_bytes(value: &[u8]) => {
            format!("\"0x{}\"", value.iter().map(|byte| format!("{byte:02x}")).collect::<String>())
        };
    }

    fn visit_unit<E>(self) -> Result<String, E> {
        Ok("null".into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<String, A::Error> {
        let mut items = Vec::new();
        while let Some(Json(item)) = elements.next_element()? {
            items.push(item);
        }
        Ok(array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<String, A::Error> {
        let mut entries = Vec::new();
        while let Some((Json(key), Json(value))) = map.next_entry()? {
            entries.push((key, value));
        }

        // The keys of a JSON object are strings, so a map with compound keys becomes a list of pairs.
        if entries.iter().any(|(key, _)| key.starts_with(['[', '{'])) {
            return Ok(array(entries.into_iter().map(|(key, value)| array([key, value]))));
        }

        let name = |key: String| if key.starts_with('"') { key } else { string(&key) };
        Ok(joined(
            '{',
            entries.into_iter().map(|(key, value)| format!("{}:{value}", name(key))),
            '}',
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::{Deserialize, Serialize};
    use std::collections::BTreeMap;
    use vsr_actor::actors::prelude::{Actor, ActorContext, ActorSystem, Actors, Cluster};

    #[derive(Default, Serialize, Deserialize)]
    struct Odd {
        numbers: BTreeMap<i8, (f32, f64)>,
        pairs: BTreeMap<(u8, bool), Option<u64>>,
        wide: u128,
        deep: Option<Box<Link>>,
    }

    #[derive(Serialize, Deserialize)]
    struct Link(Option<Box<Link>>, ());

    impl Actor for Odd {
        const NAME: &str = "odd";
        type Message = usize;
        type Reply = ();

        fn handle_commit(&mut self, _: &mut ActorContext<Self>, depth: usize) {
            self.numbers = [(-1, (0.1, f64::NAN))].into();
            self.pairs = [((1, true), None), ((2, false), Some(u64::MAX))].into();
            self.wide = 255;
            self.deep = (0..depth).fold(None, |next, _| Some(Box::new(Link(next, ()))));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn values_that_json_lacks_and_deep_ones_are_shown() {
        let cluster = Cluster::in_process(1, Actors::<Odd>::default).await.expect("it starts");
        let system = ActorSystem::new(cluster.client());
        system.actor::<Odd>("a").request(450).await.expect("it is within the limits");
        let stored = system.inspect("odd", "a").await.expect("it answers").expect("it exists");
        let flat = r#"{"numbers":{"-1":[0.1,"NaN"]},"pairs":[[[1,true],null],[[2,false],18446744073709551615]],"#;
        let deep = format!("{}null{}", "[".repeat(450), ",null]".repeat(450));
        assert_eq!(
            value(&stored.state),
            format!(r#"{flat}"wide":"0x{:032x}","deep":{deep}}}"#, 255)
        );
    }

    #[test]
    fn text_is_escaped_and_reads_back() {
        let text = "a\"\\\n\t\0\u{1b}[2J\u{7f}\u{9b}\u{202e}é🦀";
        assert_eq!(string(text), r#""a\"\\\n\t\u0000\u001b[2J\u007f\u009b\u202eé🦀""#);
        assert_eq!(serde_json::from_str::<String>(&string(text)).expect("JSON"), text);
        assert_eq!(
            ["a/%é", "", "a b", "\"a\""].map(word),
            ["a/%é", r#""""#, r#""a b""#, r#""\"a\"""#]
        );
    }

    #[test]
    fn indenting_matches_serde_json() {
        let value = serde_json::json!({ "a": [], "b\\": [{}, { "c": "\",:{[]}" }, 1] });
        assert_eq!(indented(&value.to_string()), format!("{value:#}"));
    }

    #[test]
    fn indenting_keeps_what_serde_json_would_refuse_or_change() {
        let deep = format!(r#"{}{{"z":"\u202e","a":1e21}}{}"#, "[".repeat(1000), "]".repeat(1000));
        assert_eq!(indented(&deep).replace([' ', '\n'], ""), deep);
    }
}
