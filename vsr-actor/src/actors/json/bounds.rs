//! Checks one value against the bounds of its schema.

use super::node::Node;
use serde_json::Value;
use std::cmp::Ordering;

struct NumberBound {
    keyword: &'static str,
    /// How an error message names the bound.
    words: &'static str,
    holds: fn(Ordering) -> bool,
}

const NUMBER_BOUNDS: [NumberBound; 4] = [
    NumberBound { keyword: "minimum", words: "at least", holds: Ordering::is_ge },
    NumberBound { keyword: "maximum", words: "at most", holds: Ordering::is_le },
    NumberBound { keyword: "exclusiveMinimum", words: "above", holds: Ordering::is_gt },
    NumberBound { keyword: "exclusiveMaximum", words: "below", holds: Ordering::is_lt },
];

pub(super) fn check(node: &Node<'_>, schema: &Value) -> Result<(), String> {
    match node {
        Node::Number(text) => check_number(text, schema),
        Node::String(text) => {
            // A decimal may be sent as a text.
            check_number(&text.trim().replace('_', ""), schema)?;
            check_count(text.chars().count(), "characters", "minLength", "maxLength", schema)
        }
        Node::Array(elements) => {
            check_count(elements.len(), "elements", "minItems", "maxItems", schema)
        }
        Node::Object(_) | Node::Boolean | Node::Null => Ok(()),
    }
}

fn check_number(text: &str, schema: &Value) -> Result<(), String> {
    let is_single = schema["format"] == "float";
    if is_single && text.parse().is_ok_and(f32::is_infinite) {
        return Err("it is too large for a float of 32 bits".into());
    }

    for NumberBound { keyword, words, holds } in NUMBER_BOUNDS {
        let is_broken =
            |bound: &&Value| compare(text, bound, is_single).is_some_and(|order| !holds(order));
        if let Some(bound) = schema.get(keyword).filter(is_broken) {
            return Err(format!("it must be {words} {bound}"));
        }
    }
    Ok(())
}

/// Compares integers exactly, and floats with the precision that the application will see.
fn compare(text: &str, bound: &Value, is_single: bool) -> Option<Ordering> {
    let bound = bound.as_number()?;
    match (text.parse::<i128>(), bound.as_i128()) {
        (Ok(number), Some(bound)) => Some(number.cmp(&bound)),
        _ if is_single => text.parse::<f32>().ok()?.partial_cmp(&(bound.as_f64()? as f32)),
        _ => text.parse::<f64>().ok()?.partial_cmp(&bound.as_f64()?),
    }
}

fn check_count(
    count: usize,
    unit: &str,
    min_keyword: &'static str,
    max_keyword: &'static str,
    schema: &Value,
) -> Result<(), String> {
    if let Some(min) = schema[min_keyword].as_u64().filter(|min| *min > count as u64) {
        return Err(format!("it must have at least {min} {unit}"));
    }
    if let Some(max) = schema[max_keyword].as_u64().filter(|max| *max < count as u64) {
        return Err(format!("it must have at most {max} {unit}"));
    }
    Ok(())
}
