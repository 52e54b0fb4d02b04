//! Follows each field of a text into its message.
//!
//! A schema only saves trials, and offers the names that an alias may stand for.

use super::{
    contents::Address,
    node::{DEPTH_MAX, Field, Node},
    outline::Outline,
    paths::{refusal, shown},
    schemas::{Applicable, Listing},
    trials::{Effect, Trials},
};
use foldhash::{HashMap, HashSet};
use serde_json::Value;
use std::{collections::BTreeMap, fmt::Write, mem, rc::Rc};

/// The fields that have not arrived under their own names, by their ids.
#[derive(Default)]
pub(super) struct Arrivals<'a> {
    /// With their paths.
    pub(super) ignored: BTreeMap<usize, String>,
    /// With the names that the schema has for them.
    pub(super) aliases: HashMap<usize, &'a str>,
}

/// Returns why the text is refused, if it is.
pub(super) fn trace<'a>(
    trials: Trials<'a>,
    outline: &'a Outline,
    schema: Option<&'a Value>,
    is_strict: bool,
) -> Result<Arrivals<'a>, String> {
    let text = trials.text;
    let level = Level { depth: 0, is_ambiguous: schema.is_none(), address: trials.contents.root() };
    let root = schema.unwrap_or(&Value::Null);
    let mut tracer = Tracer {
        trials,
        outline,
        root,
        is_strict,
        path: String::new(),
        missing: Vec::new(),
        arrivals: Arrivals::default(),
    };
    tracer.visit(text, &[root], level)?;

    // Each round looks into the fields that the last one has shown to be read.
    while !tracer.missing.is_empty() {
        let mut missing = mem::take(&mut tracer.missing);
        missing.sort_by(|left, right| left.place().cmp(&right.place()));
        let groups: Vec<_> =
            missing.chunk_by(|left, right| left.place() == right.place()).collect();

        let (unlisted, listed) =
            groups.split_at(groups.partition_point(|group| group[0].listing == Listing::Unlisted));
        tracer.sort_out(unlisted)?;
        for group in listed {
            tracer.try_each(group)?;
        }
    }
    Ok(tracer.arrivals)
}

#[derive(Clone, Copy)]
struct Level {
    depth: usize,
    /// Whether the schema leaves open which type has read the value.
    is_ambiguous: bool,
    /// Where the message should have the value.
    address: Address,
}

struct Object<'a> {
    applicable: Applicable<'a>,
    fields: Vec<Field<'a>>,
    /// That of its fields, with its own address.
    level: Level,
}

impl<'a> Object<'a> {
    fn level_of(&self, name: &str) -> Level {
        Level { address: self.level.address.field(name), ..self.level }
    }

    fn absent_names(&self) -> Vec<&'a str> {
        let mut names: Vec<_> = self.applicable.field_names().collect();
        names.retain(|name| self.fields.binary_search_by_key(name, |field| &field.name).is_err());
        names.sort_unstable();
        names.dedup();
        names
    }
}

/// A field that was not found in the message. It may still have been read.
struct Missing<'a> {
    field: Field<'a>,
    listing: Listing,
    path: String,
    owner: Rc<Object<'a>>,
}

impl Missing<'_> {
    /// The fields of one place, as in the elements of a list, usually fare alike.
    fn place(&self) -> (Listing, usize, &str) {
        (self.listing, self.owner.applicable.id(), &self.field.name)
    }
}

struct Tracer<'a> {
    trials: Trials<'a>,
    outline: &'a Outline,
    root: &'a Value,
    is_strict: bool,
    path: String,
    missing: Vec<Missing<'a>>,
    arrivals: Arrivals<'a>,
}

impl<'a> Tracer<'a> {
    fn visit(&mut self, text: &'a str, schemas: &[&'a Value], level: Level) -> Result<(), String> {
        let has_parts = text.starts_with(['{', '[']) && level.depth <= DEPTH_MAX;
        let Some(node) = has_parts.then(|| Node::parse(text, self.outline)).flatten() else {
            return Ok(());
        };
        let applicable = Applicable::to(&node, schemas, self.root);
        let must_fit = self.is_strict && !level.is_ambiguous;
        let level = Level {
            depth: level.depth + 1,
            is_ambiguous: level.is_ambiguous || applicable.is_ambiguous,
            ..level
        };

        match node {
            Node::Object(_) if must_fit && applicable.has_unknown_tag => {
                Err(refusal(&self.path, "it must name exactly one of the variants in openapi.json"))
            }
            Node::Object(mut fields) => {
                fields.sort_by(|left, right| left.name.cmp(&right.name));
                self.visit_fields(&Rc::new(Object { applicable, fields, level }))
            }
            Node::Array(_) if must_fit && applicable.is_only_for_objects() => {
                Err(refusal(&self.path, "it must be an object with named fields, not an array"))
            }
            Node::Array(elements) => {
                let length = self.path.len();
                for (index, element) in elements.iter().enumerate() {
                    _ = write!(self.path, "[{index}]");
                    let level = Level { address: level.address.element(index), ..level };
                    self.visit(element, &applicable.of_element(index), level)?;
                    self.path.truncate(length);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn visit_fields(&mut self, object: &Rc<Object<'a>>) -> Result<(), String> {
        let length = self.path.len();
        for (index, field) in object.fields.iter().enumerate() {
            self.path.extend([".", &field.name]);
            let listing = object.applicable.listing(&field.name);
            let is_repeated = index > 0 && object.fields[index - 1].name == field.name;
            if is_repeated && listing != Listing::Unlisted {
                return Err(refusal(&self.path, "this key is repeated: give it once"));
            }

            if self.needs_trial(field, listing, object) {
                let path = shown(&self.path);
                self.missing.push(Missing {
                    field: field.clone(),
                    listing,
                    path,
                    owner: object.clone(),
                });
            } else {
                self.visit(
                    field.value,
                    &object.applicable.of_field(&field.name),
                    object.level_of(&field.name),
                )?;
            }
            self.path.truncate(length);
        }
        Ok(())
    }

    fn has_arrived_as(&self, owner: &Object<'_>, field: &Field<'_>, name: &str) -> bool {
        self.trials.contents.has_at(owner.level_of(name).address, field.value)
    }

    fn needs_trial(&self, field: &Field<'_>, listing: Listing, object: &Object<'_>) -> bool {
        let has_arrived_as = |name| self.has_arrived_as(object, field, name);
        match (listing, object.level.is_ambiguous) {
            (Listing::Required, false) => false,
            (Listing::Unlisted, false) => true,
            // A flattened map takes all other names, apart from the aliases.
            (Listing::Entry, false) => {
                object.absent_names().into_iter().any(has_arrived_as)
                    && !has_arrived_as(&field.name)
            }
            // Clients send `null` for the listed fields that they do not set.
            _ if field.value == "null" && listing != Listing::Unlisted => false,
            _ => !has_arrived_as(&field.name),
        }
    }

    /// Usually all unlisted fields are ignored, which one trial shows.
    fn sort_out(&mut self, groups: &[&[Missing<'a>]]) -> Result<(), String> {
        let fields = groups.iter().copied().flatten().map(|missing| &missing.field);
        if groups.is_empty() || self.trials.spoil(fields) == Effect::Nothing {
            return groups.iter().try_for_each(|group| self.note_ignored(group));
        }
        if let [group] = groups {
            return self.try_each(group);
        }

        let (first, second) = groups.split_at(groups.len() / 2);
        self.sort_out(first)?;
        self.sort_out(second)
    }

    /// Decides about the fields of one place.
    fn try_each(&mut self, group: &[Missing<'a>]) -> Result<(), String> {
        let mut effect = Effect::Unknown;
        let mut alias = None;
        for missing in group {
            // Where the type reports errors, it reads the field in each of its values.
            let is_certain = effect == Effect::Refusal && !missing.owner.level.is_ambiguous;
            let has_arrived = alias
                .flatten()
                .is_some_and(|name| self.has_arrived_as(&missing.owner, &missing.field, name));
            if effect == Effect::Unknown || !is_certain && !has_arrived && self.trials.has_plenty()
            {
                effect = self.trials.effect_of(&missing.field);
            }

            if effect == Effect::Nothing && !has_arrived {
                self.note_ignored(std::slice::from_ref(missing))?;
                continue;
            }
            let alias = *alias.get_or_insert_with(|| self.find_alias(missing));
            if alias.is_none() && missing.listing == Listing::Unlisted && self.trials.are_used_up()
            {
                self.note_ignored(std::slice::from_ref(missing))?;
            } else {
                self.enter(missing, alias)?;
            }
        }
        Ok(())
    }

    fn find_alias(
        &mut self,
        Missing { field, listing, owner, .. }: &Missing<'a>,
    ) -> Option<&'a str> {
        let (mut names, unlikely): (Vec<_>, Vec<_>) = owner
            .absent_names()
            .into_iter()
            .partition(|name| self.has_arrived_as(owner, field, name));
        if *listing == Listing::Unlisted {
            names.extend(unlikely);
        }
        names.into_iter().find(|name| self.trials.is_alias(field, name))
    }

    fn enter(
        &mut self,
        Missing { field, path, owner, .. }: &Missing<'a>,
        alias: Option<&'a str>,
    ) -> Result<(), String> {
        self.arrivals.aliases.extend(alias.map(|name| (field.id(), name)));
        self.path.clone_from(path);
        let name = alias.unwrap_or(&field.name);
        self.visit(field.value, &owner.applicable.of_field(name), owner.level_of(name))
    }

    fn note_ignored(&mut self, group: &[Missing<'a>]) -> Result<(), String> {
        let mut tried = HashSet::default();
        for Missing { field, listing, path, owner } in group {
            let is_meant =
                |name: &&'a str| tried.insert(*name) && self.trials.is_misspelling(field, name);
            if *listing == Listing::Unlisted
                && let Some(meant) = owner.absent_names().into_iter().find(is_meant)
            {
                return Err(refusal(
                    path,
                    &format!("there is no such field: did you mean {meant:?}?"),
                ));
            }

            if self.is_strict {
                return Err(refusal(path, why_ignored(*listing)));
            }
            self.arrivals.ignored.insert(field.id(), path.clone());
        }
        Ok(())
    }
}

fn why_ignored(listing: Listing) -> &'static str {
    match listing {
        Listing::Unlisted => "there is no such field: see openapi.json",
        Listing::Entry => {
            "the type would drop this field: check its name, its value and the fields beside it"
        }
        Listing::Optional | Listing::Required => {
            "it would be dropped, because it or a field beside it is missing, or has the wrong type or value: see openapi.json"
        }
    }
}
