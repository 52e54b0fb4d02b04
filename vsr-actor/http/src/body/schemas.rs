//! Finds the parts of a JSON Schema that apply to one value.
//!
//! A validator cannot do this job, because a type also accepts what its schema does not list, such as an alias.

use super::node::Node;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use std::ops::Range;

/// Ends a cycle of references.
const DEPTH_MAX: u8 = 12;

/// Each level multiplies the work by the number of variants.
const LEVELS_MAX: u8 = 3;

/// The schemas that all hold for one value.
#[derive(Default)]
pub(super) struct Applicable<'s> {
    pub(super) schemas: Vec<&'s Value>,
    /// Whether the value may be another variant of an enum than the one that was chosen.
    pub(super) is_guess: bool,
    /// Whether it is an object that names no variant of a tagged enum, or two.
    pub(super) has_unclear_tag: bool,
    /// How many levels below the value may tell the variants of an untagged enum apart.
    levels: u8,
}

/// How well a value matches a variant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    None,
    /// A required field may be there under an alias.
    LacksField,
    /// That field may have a lenient parser.
    FieldOfOtherType,
    Whole,
}

/// One variant of an enum, tried on a value.
struct Candidate<'s> {
    fit: Fit,
    applicable: Applicable<'s>,
}

impl<'s> Applicable<'s> {
    pub(super) fn to(node: &Node<'_>, schemas: &[&'s Value], root: &'s Value) -> Self {
        let mut applicable = Self { levels: LEVELS_MAX, ..Self::default() };
        for schema in schemas {
            applicable.add(schema, node, root, 0);
        }
        applicable
    }

    fn add(&mut self, schema: &'s Value, node: &Node<'_>, root: &'s Value, depth: u8) -> Fit {
        if depth > DEPTH_MAX {
            return Fit::None;
        }
        self.schemas.push(schema);
        let mut fit = own_fit(schema, node);

        let target = schema["$ref"].as_str().and_then(|reference| resolve(reference, root));
        for part in target.into_iter().chain(list(&schema["allOf"])) {
            fit = fit.min(self.add(part, node, root, depth + 1));
        }
        for (keyword, is_tagged) in [("oneOf", true), ("anyOf", false)] {
            if let Some(variants) = schema[keyword].as_array() {
                fit = fit.min(self.choose(variants, is_tagged, node, root, depth + 1));
            }
        }
        fit
    }

    /// Takes the first variant that fits best, as serde does.
    fn choose(
        &mut self,
        variants: &'s [Value],
        is_tagged: bool,
        node: &Node<'_>,
        root: &'s Value,
        depth: u8,
    ) -> Fit {
        let try_variant = |variant| {
            let mut applicable = Self { levels: self.levels, ..Self::default() };
            let fit = applicable.add(variant, node, root, depth);
            Candidate { fit, applicable }
        };
        let mut candidates: Vec<_> = variants.iter().map(try_variant).collect();
        if !is_tagged {
            break_tie(&mut candidates, node, root);
        }

        let best_fit = candidates.iter().map(|candidate| candidate.fit).max().unwrap_or(Fit::None);
        let mut equals = candidates
            .into_iter()
            .filter(|candidate| candidate.fit == best_fit)
            .map(|candidate| candidate.applicable);
        let best = equals.next().unwrap_or_default();

        let has_rival = equals.any(|rival| !rival.schemas.iter().copied().all(allows_everything));
        let is_unclear = has_rival
            && is_tagged
            && matches!((node, best_fit), (Node::Object(_), Fit::None | Fit::Whole));
        let lacks_tag = is_tagged
            && best_fit == Fit::LacksField
            && best.schemas.first().copied().is_some_and(is_externally_tagged);

        self.schemas.extend(best.schemas);
        self.is_guess |= best.is_guess || has_rival;
        self.has_unclear_tag |= best.has_unclear_tag || is_unclear || lacks_tag;
        best_fit
    }

    fn fits_parts_of(&self, node: &Node<'_>, root: &'s Value) -> bool {
        let Some(levels) = self.levels.checked_sub(1) else { return true };
        let fits = |text: &str, schemas: Vec<&'s Value>| {
            let Some(part) = Node::parse(text).filter(|_| !schemas.is_empty()) else { return true };
            let mut applicable = Self { levels, ..Self::default() };
            schemas.iter().all(|schema| applicable.add(schema, &part, root, 0) == Fit::Whole)
                && applicable.allows_value(&part)
                && applicable.fits_parts_of(&part, root)
        };

        match node {
            Node::Object(fields) => fields
                .iter()
                .all(|(name, value)| fits(value, self.of_field(name).unwrap_or_default())),
            Node::Array(elements) => elements
                .iter()
                .enumerate()
                .all(|(index, element)| fits(element.get(), self.of_element(index))),
            _ => true,
        }
    }

    pub(super) fn values(&self, keyword: &'static str) -> impl Iterator<Item = &'s Value> {
        self.schemas.iter().filter_map(move |schema| schema.get(keyword))
    }

    pub(super) fn field_names(&self) -> impl Iterator<Item = &'s str> {
        self.values("properties")
            .filter_map(Value::as_object)
            .flat_map(|fields| fields.keys().map(String::as_str))
    }

    /// Returns the schemas of a field, or `None` if this is a struct that does not list it.
    pub(super) fn of_field(&self, name: &str) -> Option<Vec<&'s Value>> {
        let listed: Vec<_> =
            self.values("properties").filter_map(|fields| fields.get(name)).collect();
        if !listed.is_empty() {
            return Some(listed);
        }

        let by_pattern = self
            .values("patternProperties")
            .filter_map(Value::as_object)
            .flat_map(|patterns| patterns.values());
        let of_others =
            self.values("additionalProperties").chain(self.values("unevaluatedProperties"));
        let of_map: Vec<_> =
            of_others.chain(by_pattern).filter(|schema| **schema != false).collect();
        (!of_map.is_empty() || !self.allows_only("object")).then_some(of_map)
    }

    pub(super) fn of_element(&self, index: usize) -> Vec<&'s Value> {
        let of = |schema: &&'s Value| schema["prefixItems"].get(index).or(schema.get("items"));
        self.schemas.iter().filter_map(of).collect()
    }

    pub(super) fn allows_type_of(&self, node: &Node<'_>) -> bool {
        self.schemas.iter().all(|schema| allows_type(schema, node))
    }

    /// Whether it is none of the values that serde itself refuses: an unknown variant, or 0 for a `NonZero`.
    pub(super) fn allows_value(&self, node: &Node<'_>) -> bool {
        self.schemas.iter().all(|schema| match node {
            Node::String(text) => allows_name(schema, text),
            Node::Number("0") => schema["minimum"] != 1 && schema["not"]["const"] != 0,
            _ => true,
        })
    }

    /// Whether a value must have this type, unless it is null.
    pub(super) fn allows_only(&self, name: &str) -> bool {
        self.values("type").any(|types| type_names(types).filter(|name| *name != "null").eq([name]))
    }
}

/// Tells untagged variants apart by their nested values. That is expensive, so it is done only if several fit.
fn break_tie<'s>(candidates: &mut [Candidate<'s>], node: &Node<'_>, root: &'s Value) {
    if candidates.iter().filter(|candidate| candidate.fit == Fit::Whole).count() <= 1 {
        return;
    }

    for candidate in candidates {
        if candidate.fit == Fit::Whole && !candidate.applicable.fits_parts_of(node, root) {
            candidate.fit = Fit::FieldOfOtherType;
        }
    }
}

fn resolve<'s>(reference: &str, root: &'s Value) -> Option<&'s Value> {
    root.pointer(&percent_decode_str(reference.strip_prefix('#')?).decode_utf8_lossy())
}

fn allows_everything(schema: &Value) -> bool {
    schema == true || schema.as_object().is_some_and(serde_json::Map::is_empty)
}

/// Such a variant has one field, which is named after it. Any other tag is a field with a constant value.
fn is_externally_tagged(variant: &Value) -> bool {
    let fields = variant["properties"].as_object();
    fields.is_some_and(|fields| {
        fields.len() == 1 && fields.values().all(|field| field["const"].is_null())
    })
}

fn allows_name(schema: &Value, text: &str) -> bool {
    let mut names = list(&schema["enum"]).iter().chain(schema.get("const")).peekable();
    names.peek().is_none() || names.any(|name| name == text)
}

fn allows_type(schema: &Value, node: &Node<'_>) -> bool {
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

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn type_names(types: &Value) -> impl Iterator<Item = &str> {
    list(types).iter().chain([types]).filter_map(Value::as_str)
}

fn own_fit(schema: &Value, node: &Node<'_>) -> Fit {
    if !allows_type(schema, node) {
        return Fit::None;
    }
    if matches!(node, Node::String(text) if !allows_name(schema, text)) {
        return Fit::None;
    }
    let Node::Object(fields) = node else { return Fit::Whole };

    let is_other_tag = |(name, value): &(String, &str)| {
        let tag = schema["properties"][name]["const"].as_str();
        tag.is_some_and(|tag| {
            !serde_json::from_str::<String>(value).is_ok_and(|value| value == tag)
        })
    };
    let has_other_type = |(name, value): &(String, &str)| {
        Node::outline(value).is_some_and(|value| !allows_type(&schema["properties"][name], &value))
    };

    if fields.iter().any(is_other_tag) {
        Fit::None
    } else if fields.iter().any(has_other_type) {
        Fit::FieldOfOtherType
    } else if list(&schema["required"])
        .iter()
        .all(|required| fields.iter().any(|(name, _)| required == name))
    {
        Fit::Whole
    } else {
        Fit::LacksField
    }
}
