//! Reads a JSON Schema: which of its parts may describe a value, and which fields they list.

use super::node::{Field, Node};
use percent_encoding::percent_decode_str;
use serde_json::Value;
use std::ops::Range;

/// Ends a cycle of references.
pub(super) const REFERENCES_MAX: u8 = 12;

/// The schemas that may describe one value.
#[derive(Default)]
pub(super) struct Applicable<'s> {
    schemas: Vec<&'s Value>,
    /// Whether they belong to several variants of an enum, of which serde has chosen one.
    pub(super) is_ambiguous: bool,
    /// Whether it is an object whose tag no variant has.
    pub(super) has_unknown_tag: bool,
}

/// What the schemas of an object say about one name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Listing {
    Unlisted,
    Optional,
    Required,
    /// The object is a map, or may be any value.
    Entry,
}

impl<'s> Applicable<'s> {
    pub(super) fn to(node: &Node<'_>, schemas: &[&'s Value], root: &'s Value) -> Self {
        let mut applicable = Self::default();
        for schema in schemas {
            applicable.has_unknown_tag |= applicable.add(schema, node, root);
        }
        applicable
    }

    /// Returns whether the value has a tag that the schema does not know.
    fn add(&mut self, schema: &'s Value, node: &Node<'_>, root: &'s Value) -> bool {
        if self.schemas.iter().any(|added| std::ptr::eq(*added, schema)) {
            return false;
        }
        self.schemas.push(schema);

        let mut is_unknown = false;
        for part in parts(schema, root) {
            is_unknown |= self.add(part, node, root);
        }
        for variants in enums(schema) {
            let possible = possible(variants, node);
            self.is_ambiguous |= possible.len() > 1;

            let mut is_unknown_to_all = true;
            for variant in possible {
                is_unknown_to_all &= self.add(variant, node, root) || has_other_tag(variant, node);
            }
            is_unknown |= is_unknown_to_all;
        }
        is_unknown
    }

    /// Returns a number that the objects of one type and variant share.
    pub(super) fn id(&self) -> usize {
        self.schemas
            .iter()
            .map(|schema| std::ptr::from_ref(*schema).addr())
            .fold(0, usize::wrapping_add)
    }

    pub(super) fn field_names(&self) -> impl Iterator<Item = &'s str> {
        let structs = self.schemas.iter().filter_map(|schema| schema["properties"].as_object());
        structs.flat_map(|fields| fields.keys().map(String::as_str))
    }

    pub(super) fn listing(&self, name: &str) -> Listing {
        let schemas = || self.schemas.iter();
        if schemas().any(|schema| list(&schema["required"]).iter().any(|required| required == name))
        {
            Listing::Required
        } else if schemas().any(|schema| schema["properties"].get(name).is_some()) {
            Listing::Optional
        } else if self.has_type("object") && schemas().all(|schema| of_entries(schema).is_none()) {
            Listing::Unlisted
        } else {
            Listing::Entry
        }
    }

    pub(super) fn of_field(&self, name: &str) -> Vec<&'s Value> {
        let of = |schema: &&'s Value| schema["properties"].get(name).or_else(|| of_entries(schema));
        self.schemas.iter().filter_map(of).collect()
    }

    pub(super) fn of_element(&self, index: usize) -> Vec<&'s Value> {
        self.schemas.iter().filter_map(|schema| of_element(schema, index)).collect()
    }

    pub(super) fn is_only_for_objects(&self) -> bool {
        self.has_type("object")
            && !self.has_type("array")
            && !self.schemas.iter().copied().any(allows_everything)
    }

    fn has_type(&self, name: &str) -> bool {
        self.schemas.iter().any(|schema| type_names(&schema["type"]).any(|listed| listed == name))
    }
}

/// Returns the schemas that hold together with this one.
pub(super) fn parts<'s>(schema: &'s Value, root: &'s Value) -> impl Iterator<Item = &'s Value> {
    let target = schema["$ref"].as_str().and_then(|reference| resolve(reference, root));
    target.into_iter().chain(list(&schema["allOf"]))
}

/// Returns the lists of variants of which one each holds.
pub(super) fn enums(schema: &Value) -> impl Iterator<Item = &Vec<Value>> {
    ["oneOf", "anyOf"].into_iter().filter_map(|keyword| schema[keyword].as_array())
}

/// Leaves out the variants with another tag or type, unless none would remain. serde has accepted one of them.
pub(super) fn possible<'s>(variants: &'s [Value], node: &Node<'_>) -> Vec<&'s Value> {
    let mut possible = Vec::from_iter(variants);
    let mut narrow = |fits: &dyn Fn(&&Value) -> bool| {
        if possible.iter().any(fits) {
            possible.retain(fits);
        }
    };

    narrow(&|variant| (variant["type"] == "null") == matches!(node, Node::Null));
    narrow(&|variant| allows_type(variant, node));
    narrow(&|variant| !has_other_tag(variant, node));
    narrow(&|variant| !lacks_external_tag(variant, node));
    possible
}

fn has_other_tag(variant: &Value, node: &Node<'_>) -> bool {
    let differs = |field: &Field<'_>| {
        let tag = variant["properties"][field.name.as_str()]["const"].as_str();
        tag.is_some_and(|tag| {
            !serde_json::from_str::<String>(field.value).is_ok_and(|sent| sent == tag)
        })
    };
    matches!(node, Node::Object(fields) if fields.iter().any(differs))
}

/// An externally tagged variant allows only one field, which is named after it.
fn lacks_external_tag(variant: &Value, node: &Node<'_>) -> bool {
    let (Node::Object(fields), [tag]) = (node, list(&variant["required"])) else { return false };
    variant["additionalProperties"] == false
        && fields.iter().all(|field| tag != field.name.as_str())
}

/// Returns the schema of the values of a map.
pub(super) fn of_entries(schema: &Value) -> Option<&Value> {
    let by_pattern =
        schema["patternProperties"].as_object().and_then(|patterns| patterns.values().next());
    let of_others = || schema.get("additionalProperties").or(schema.get("unevaluatedProperties"));
    by_pattern.or_else(of_others).filter(|values| **values != false)
}

pub(super) fn of_element(schema: &Value, index: usize) -> Option<&Value> {
    schema["prefixItems"].get(index).or(schema.get("items")).or_else(|| of_position(schema, index))
}

/// serde also reads a struct from an array. A schema has the order of the fields only if all are required.
fn of_position(schema: &Value, index: usize) -> Option<&Value> {
    let fields = schema["properties"].as_object()?;
    match list(&schema["required"]) {
        required if required.len() == fields.len() => fields.get(required.get(index)?.as_str()?),
        _ => fields.values().next().filter(|_| fields.len() == 1),
    }
}

fn resolve<'s>(reference: &str, root: &'s Value) -> Option<&'s Value> {
    root.pointer(&percent_decode_str(reference.strip_prefix('#')?).decode_utf8_lossy())
}

pub(super) fn allows_everything(schema: &Value) -> bool {
    let constraints = ["type", "$ref", "allOf", "oneOf", "anyOf", "enum", "const"];
    schema != false && constraints.iter().all(|keyword| schema.get(keyword).is_none())
}

pub(super) fn allows_name(schema: &Value, text: &str) -> bool {
    let mut names = list(&schema["enum"]).iter().chain(schema.get("const")).peekable();
    names.peek().is_none() || names.any(|name| name == text)
}

pub(super) fn allows_type(schema: &Value, node: &Node<'_>) -> bool {
    let found = node.type_name();
    let allows = |name| name == found || name == "number" && found == "integer";
    let is_out_of_range = match (node, schema["format"].as_str().and_then(range_of)) {
        (Node::Number(text), Some(range)) => {
            text.parse().is_ok_and(|number| !range.contains(&number))
        }
        _ => false,
    };

    schema.get("type").is_none_or(|types| type_names(types).any(allows)) && !is_out_of_range
}

/// Returns the values of an integer type, such as `uint8`, unless it has 128 bits.
fn range_of(format: &str) -> Option<Range<i128>> {
    let (sign, bits) = format.split_once("int")?;
    let bits = bits.parse().unwrap_or(usize::BITS);
    if bits > 64 {
        return None;
    }

    let count = 1 << bits;
    Some(if sign == "u" { 0..count } else { -count / 2..count / 2 })
}

pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn type_names(types: &Value) -> impl Iterator<Item = &str> {
    list(types).iter().chain([types]).filter_map(Value::as_str)
}
