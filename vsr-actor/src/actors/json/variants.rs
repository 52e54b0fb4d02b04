//! Finds the schema of each value that has arrived, and checks its bounds.
//!
//! A validator cannot do this job. It knows no aliases, and lets a value outside of its bounds pass as any other untagged
//! variant that ignores the field.

use super::{
    bounds,
    contents::Contents,
    fields::Arrivals,
    node::{DEPTH_MAX, Field, Node},
    outline::Outline,
    paths::refusal,
    schemas::{
        REFERENCES_MAX, allows_everything, allows_name, allows_type, enums, list, of_element,
        of_entries, parts, possible,
    },
};
use foldhash::HashMap;
use serde_json::Value;

pub(super) fn check_bounds(
    text: &str,
    outline: &Outline,
    root: &Value,
    arrivals: &Arrivals<'_>,
    contents: &Contents,
) -> Result<(), String> {
    Matcher::new(outline, root, arrivals, contents).check(text)
}

/// Checks what a body has become, in which an alias, a lenient parser or a set can no longer hide anything.
pub(super) fn check_result(json: &str, root: &Value, contents: &Contents) -> Result<(), String> {
    let outline = Outline::of(json);
    Matcher { has_defaults: true, ..Matcher::new(&outline, root, &Arrivals::default(), contents) }
        .check(json)
}

/// How well a schema describes a value.
#[derive(Clone, Default)]
struct Fit {
    /// The value's own fields that the schema describes.
    described: usize,
    /// At any depth, the required fields that have not arrived, and the unlisted ones that have.
    wrong_fields: usize,
    /// The values of another type, which only a lenient parser can have read.
    wrong_values: usize,
    /// The path of the first value outside of its bounds, and the reason.
    violation: Option<(String, String)>,
}

impl Fit {
    fn add(&mut self, part: Self, step: impl FnOnce() -> String) {
        self.described += part.described;
        self.wrong_fields += part.wrong_fields;
        self.wrong_values += part.wrong_values;
        if self.violation.is_none() {
            self.violation = part.violation.map(|(path, reason)| (step() + &path, reason));
        }
    }
}

struct Matcher<'a> {
    outline: &'a Outline,
    root: &'a Value,
    arrivals: &'a Arrivals<'a>,
    contents: &'a Contents,
    /// Whether the text has the fields that were not sent. Their defaults need not be within the bounds.
    has_defaults: bool,
    depth: usize,
    open_choices: usize,
    /// By the addresses of a text and a schema. Nested enums would otherwise take exponential time.
    known: HashMap<(*const u8, *const Value), Fit>,
}

/// A value without its ignored fields.
struct Arrived<'a> {
    node: Node<'a>,
    /// Whether the message has it as it was sent, or as the number that it spells.
    is_unchanged: &'a dyn Fn() -> bool,
}

impl<'a> Matcher<'a> {
    fn new(
        outline: &'a Outline,
        root: &'a Value,
        arrivals: &'a Arrivals<'a>,
        contents: &'a Contents,
    ) -> Self {
        Self {
            outline,
            root,
            arrivals,
            contents,
            has_defaults: false,
            depth: 0,
            open_choices: 0,
            known: HashMap::default(),
        }
    }

    fn check(mut self, text: &str) -> Result<(), String> {
        let violation = self.value("", text, self.root).violation;
        violation.map_or(Ok(()), |(path, reason)| Err(refusal(&path, &reason)))
    }

    fn value(&mut self, name: &str, text: &str, schema: &Value) -> Fit {
        let key = (text.as_ptr(), std::ptr::from_ref(schema));
        if let Some(fit) = self.known.get(&key) {
            return fit.clone();
        }
        let Some(mut node) = Node::parse(text, self.outline).filter(|_| self.depth <= DEPTH_MAX)
        else {
            return Fit::default();
        };

        let mut count = 0;
        if let Node::Object(fields) = &mut node {
            fields.retain(|field| !self.arrivals.ignored.contains_key(&field.id()));
            count = fields.iter().filter(|field| field.value != "null").count();
        }

        let contents = self.contents;
        let is_unchanged = &|| contents.has_anywhere(name, text);
        self.depth += 1;
        let mut fit = self.fit(&Arrived { node, is_unchanged }, schema, REFERENCES_MAX);
        self.depth -= 1;
        fit.violation.take_if(|_| self.has_defaults && schema.get("default").is_some());

        fit.wrong_fields += count.saturating_sub(std::mem::take(&mut fit.described));
        if self.open_choices > 0 && text.starts_with(['{', '[']) {
            self.known.insert(key, fit.clone());
        }
        fit
    }

    fn fit(&mut self, value: &Arrived<'_>, schema: &Value, references: u8) -> Fit {
        let mut fit = self.own_fit(value, schema);
        let Some(references) = references.checked_sub(1) else { return fit };

        for part in parts(schema, self.root) {
            fit.add(self.fit(value, part, references), String::new);
        }
        for variants in enums(schema) {
            fit.add(
                self.best_fit(value, &possible(variants, &value.node), references),
                String::new,
            );
        }
        fit
    }

    /// The fields that have arrived show which variant serde has taken. Among equals, the bounds of any one suffice.
    fn best_fit(&mut self, value: &Arrived<'_>, variants: &[&Value], references: u8) -> Fit {
        let choices = usize::from(variants.len() > 1);
        self.open_choices += choices;
        let fits = variants
            .iter()
            .map(|variant| (self.fit(value, variant, references), allows_everything(variant)));
        let best = fits.min_by_key(|(fit, is_fallback)| {
            let wrong_fields = fit.wrong_fields as isize - fit.described as isize;
            (wrong_fields, fit.wrong_values, *is_fallback, fit.violation.is_some())
        });
        self.open_choices -= choices;
        best.map(|(fit, _)| fit).unwrap_or_default()
    }

    fn own_fit(&mut self, Arrived { node, is_unchanged }: &Arrived<'_>, schema: &Value) -> Fit {
        let has_type = allows_type(schema, node);
        let is_other_name = matches!(node, Node::String(text) if !allows_name(schema, text));
        let mut fit =
            Fit { wrong_values: usize::from(!has_type || is_other_name), ..Fit::default() };

        // A parser that converts a value may give it another unit.
        if has_type || is_unchanged() {
            fit.violation = bounds::check(node, schema).err().map(|reason| (String::new(), reason));
        }

        match node {
            Node::Object(fields) => self.add_fields(&mut fit, fields, schema),
            Node::Array(elements) => {
                for (index, element) in elements.iter().enumerate() {
                    let Some(schema) = of_element(schema, index) else { break };
                    fit.add(self.value("", element, schema), || format!("[{index}]"));
                }
            }
            _ => {}
        }
        fit
    }

    fn add_fields(&mut self, fit: &mut Fit, fields: &[Field<'_>], schema: &Value) {
        let required = list(&schema["required"]);
        let mut absent = required.len();
        for field in fields {
            let name = self.arrivals.aliases.get(&field.id()).copied().unwrap_or(&field.name);
            absent =
                absent.saturating_sub(required.iter().filter(|listed| *listed == name).count());

            if let Some(schema) = schema["properties"].get(name).or_else(|| of_entries(schema)) {
                fit.add(self.value(name, field.value, schema), || format!(".{}", field.name));
                fit.described += usize::from(field.value != "null");
            } else if schema == true {
                fit.described += usize::from(field.value != "null");
            }
        }
        fit.wrong_fields += absent;
    }
}
