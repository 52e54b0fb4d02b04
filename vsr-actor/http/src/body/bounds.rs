//! Checks one value against the bounds of its schema.

use super::{node::Node, schemas::Applicable};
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

pub(super) fn check(node: &Node<'_>, applicable: &Applicable<'_>) -> Result<(), String> {
    match node {
        Node::Number(text) => check_number(text, applicable),
        Node::String(text) => {
            check_count(text.chars().count(), "characters", "minLength", "maxLength", applicable)
        }
        Node::Array(elements) => {
            check_count(elements.len(), "elements", "minItems", "maxItems", applicable)
        }
        Node::Object(_) | Node::Boolean | Node::Null => Ok(()),
    }
}

fn check_number(text: &str, applicable: &Applicable<'_>) -> Result<(), String> {
    let is_single = applicable.values("format").any(|format| format == "float");
    if is_single && text.parse().is_ok_and(f32::is_infinite) {
        return Err("it is too large for a float of 32 bits".into());
    }

    for NumberBound { keyword, words, holds } in NUMBER_BOUNDS {
        let is_broken =
            |bound: &&Value| compare(text, bound, is_single).is_some_and(|order| !holds(order));
        if let Some(bound) = applicable.values(keyword).find(is_broken) {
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
    applicable: &Applicable<'_>,
) -> Result<(), String> {
    let bounds = |keyword| applicable.values(keyword).filter_map(Value::as_u64);
    if let Some(min) = bounds(min_keyword).find(|min| *min > count as u64) {
        return Err(format!("it must have at least {min} {unit}"));
    }
    if let Some(max) = bounds(max_keyword).find(|max| *max < count as u64) {
        return Err(format!("it must have at most {max} {unit}"));
    }
    Ok(())
}
