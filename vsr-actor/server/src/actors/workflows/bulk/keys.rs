//! Reads the file of `--keys-from`.

use crate::actors::{
    input::{self, Entry},
    json,
};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};
use vsr_actor::actors::KEY_BYTES_MAX;

/// The keys of each type. A join may list a key twice.
pub(super) type Keys = BTreeMap<String, BTreeSet<String>>;

/// Further fields are ignored, so that any row of a query or a list can select its workflow.
#[derive(Deserialize)]
struct Row {
    key: Box<RawValue>,
    #[serde(rename = "type")]
    type_name: Option<String>,
}

/// `named` is the type on the command line.
pub(super) fn read(path: &Path, named: Option<&str>) -> Result<Keys, String> {
    let mut keys = Keys::new();
    // The replica checks this name even if the file is empty.
    keys.extend(named.map(|name| (name.to_owned(), BTreeSet::new())));

    let mut is_first = true;
    input::read(path, |entry| {
        let (type_name, key) = parse(&entry, std::mem::take(&mut is_first))?;
        if key.len() > KEY_BYTES_MAX {
            return Err(format!("a key has at most {KEY_BYTES_MAX} bytes, and this is longer"));
        }

        keys.entry(choose_type(type_name, named)?).or_default().insert(key);
        Ok(())
    })?;
    Ok(keys)
}

fn parse(entry: &Entry, is_first: bool) -> Result<(Option<String>, String), String> {
    let text = &entry.text;
    if entry.is_json && text.starts_with('{') {
        let Row { key, type_name } = entry.parse()?;
        return Ok((type_name, input::string_in("key", &key)?));
    }
    if text.starts_with('"') {
        let key = entry.parse().map_err(|reason| format!("this is no JSON string: {reason}"))?;
        return Ok((None, key));
    }

    if is_first && text.trim().eq_ignore_ascii_case("key") {
        return Err(
            r#"this may be a header or a key: remove it, or write "key" in double quotes"#.into()
        );
    }
    if text.trim() != text || text.starts_with('{') {
        return Err("it is unclear what the key is: remove the white space or the braces around it, or write it as a JSON string".into());
    }
    Ok((None, text.clone()))
}

fn choose_type(listed: Option<String>, named: Option<&str>) -> Result<String, String> {
    match (listed, named) {
        (Some(listed), Some(named)) if listed != named => Err(format!(
            "its type is {}, but the command names {}: remove this line",
            json::string(&listed),
            json::string(named)
        )),
        (Some(listed), _) => Ok(listed),
        (None, Some(named)) => Ok(named.into()),
        (None, None) => {
            Err("its type is unknown: name one in the command, or add the field `type`".into())
        }
    }
}
