//! Walks through a body along its schema.

use super::{
    bounds,
    node::{Fields, Node},
    schemas::Applicable,
    unknown::{Place, Unlisted, is_nearly},
};
use serde_json::Value;
use std::{collections::HashSet, fmt::Display};

/// `serde_json` gives no type more levels than these.
const DEPTH_MAX: usize = 128;

/// Longer paths are cut off in messages.
const PATH_CHARS_MAX: usize = 120;

pub(super) struct Inspection<'a> {
    root: &'a Value,
    is_strict: bool,
    path: Vec<String>,
    unlisted: Vec<Unlisted<'a>>,
}

impl<'a> Inspection<'a> {
    /// Returns the fields that the schema does not list, in the order of the text, or why the body is refused.
    pub(super) fn run(
        text: &'a str,
        root: &'a Value,
        is_strict: bool,
    ) -> Result<Vec<Unlisted<'a>>, String> {
        let mut inspection = Self { root, is_strict, path: Vec::new(), unlisted: Vec::new() };
        inspection.visit(text, &[root], false)?;
        Ok(inspection.unlisted)
    }

    /// Returns whether the value has the type that its schemas give it.
    fn visit(
        &mut self,
        text: &'a str,
        schemas: &[&'a Value],
        is_guess: bool,
    ) -> Result<bool, String> {
        let Some(node) = Node::parse(text).filter(|_| self.path.len() <= DEPTH_MAX) else {
            return Ok(true);
        };
        let mut applicable = Applicable::to(&node, schemas, self.root);
        applicable.is_guess |= is_guess;

        let mut has_its_type = applicable.allows_type_of(&node);
        if has_its_type && !applicable.is_guess {
            bounds::check(&node, &applicable).map_err(|reason| self.refusal(reason))?;
        }
        has_its_type &= applicable.allows_value(&node);

        match node {
            Node::Object(_) if self.is_strict && applicable.has_unclear_tag => {
                return Err(
                    self.refusal("it must name exactly one of the variants in openapi.json")
                );
            }
            Node::Object(fields) => self.visit_fields(&fields, &applicable)?,
            Node::Array(_) if self.is_strict && !is_guess && applicable.allows_only("object") => {
                return Err(self.refusal("it must be an object with named fields, not an array"));
            }
            Node::Array(elements) => {
                for (index, element) in elements.iter().enumerate() {
                    self.path.push(format!("[{index}]"));
                    has_its_type &= self.visit(
                        element.get(),
                        &applicable.of_element(index),
                        applicable.is_guess,
                    )?;
                    self.path.pop();
                }
            }
            _ => {}
        }
        Ok(has_its_type)
    }

    fn visit_fields(
        &mut self,
        fields: &Fields<'a>,
        applicable: &Applicable<'a>,
    ) -> Result<(), String> {
        let present: HashSet<_> = fields.iter().map(|(name, _)| name.as_str()).collect();
        let mut seen = HashSet::new();
        let owner = applicable.schemas.last().map(|schema| std::ptr::from_ref(*schema).addr());

        for (name, value) in fields {
            self.path.push(format!(".{name}"));
            let schemas = applicable.of_field(name);
            let is_listed = schemas.is_some();
            if is_listed && present.len() < fields.len() && !seen.insert(name) {
                return Err(self.refusal("this key is repeated: give it once"));
            }

            let is_expected = match schemas {
                Some(schemas) => self.visit(value, &schemas, applicable.is_guess)?,
                None => false,
            };
            if !is_expected {
                let mut absent =
                    applicable.field_names().filter(|listed| !present.contains(listed));
                self.unlisted.push(Unlisted {
                    path: self.shown_path(),
                    place: Place { owner, name: name.clone() },
                    value,
                    meant: absent.find(|listed| !is_listed && is_nearly(name, listed)),
                    has_wrong_type: is_listed,
                });
            }
            self.path.pop();
        }
        Ok(())
    }

    fn shown_path(&self) -> String {
        let letters = self.path.iter().flat_map(|part| part.chars());
        letters.skip_while(|letter| *letter == '.').take(PATH_CHARS_MAX).collect()
    }

    fn refusal(&self, reason: impl Display) -> String {
        if self.path.is_empty() {
            reason.to_string()
        } else {
            format!("{}: {reason}", self.shown_path())
        }
    }
}
