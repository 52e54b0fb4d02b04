//! Compares the layout that data was written with to the layout of the running binary.

use super::{Kind, Layout, Node, Part, Slot};
use std::collections::{HashMap, HashSet, VecDeque};

/// The result of a comparison that found no difference.
#[derive(Debug, Default)]
pub(crate) struct Comparison {
    /// The first place that the binary reads and the stored layout does not describe.
    pub(crate) undescribed: Option<String>,
    /// Whether the stored layout has a place that the binary's layout lacks, or has not reached yet.
    pub(crate) has_unmatched: bool,
    /// Unknown parts of the binary's layout, each with the stored node for that place.
    inherited: Vec<(Slot, usize)>,
}

impl Layout {
    /// Compares this layout, of a type that is called `name` in messages, with the one that data was written
    /// with.
    ///
    /// # Errors
    /// Describes a place where the data would be read as something else.
    pub(crate) fn compare(&self, stored: &Self, name: &str) -> Result<Comparison, String> {
        let (mut found, mut visited) = (Comparison::default(), HashSet::new());
        // A queue and not recursion, because a stored layout may have any depth.
        let mut queue = VecDeque::from([(Slot::ROOT, Slot::ROOT, name.to_owned())]);
        while let Some((slot_then, slot_now, path)) = queue.pop_front() {
            let (then, now) = match (stored.part(slot_then), self.part(slot_now)) {
                (Part::Node(then), Part::Node(now)) => (then, now),
                (Part::Absent, Part::Absent) | (Part::Unknown, Part::Absent | Part::Unknown) => {
                    continue;
                }
                // Format 1 has no entry for a unit, and a unit has no bytes to misread.
                (Part::Unknown, Part::Node(now)) if self.nodes[now].is_unit() => continue,
                (Part::Node(then), Part::Unknown) => {
                    found.has_unmatched = true;
                    found.inherited.push((slot_now, then));
                    continue;
                }
                (Part::Absent, Part::Unknown) => {
                    found.has_unmatched = true;
                    continue;
                }
                _ => {
                    found.undescribed.get_or_insert(path);
                    continue;
                }
            };
            if !visited.insert((then, now)) {
                continue;
            }
            let slots = |index| (Slot { node: then, index }, Slot { node: now, index });
            let (old, new) = (&stored.nodes[then], &self.nodes[now]);
            // A struct with one field is encoded as that field.
            if old.is_wrapper() && !new.is_wrapper() {
                queue.push_back((slots(0).0, slot_now, path));
            } else if new.is_wrapper() && !old.is_wrapper() && old.kind != Kind::FirstFields {
                queue.push_back((slot_then, slots(0).1, path));
            } else if stored.is_bytes(old) && self.is_bytes(new) {
                // Not all bytes are a string.
                found.has_unmatched |= old.kind != new.kind;
            } else {
                let count = stored.check_parts(old, new, &path)?;
                found.has_unmatched |= old.kind == Kind::Enum && old.len() > new.len();
                if old.kind == Kind::FirstFields && new.len() > count {
                    found.undescribed.get_or_insert_with(|| format!("{path}.{count}"));
                }
                for (then, now) in (0..count).map(slots) {
                    queue.push_back((then, now, below(&path, &self.name(now))));
                }
            }
        }
        Ok(found)
    }

    /// Returns this layout, with its unknown parts taken from the layout that it was compared with.
    pub(crate) fn completed(&self, stored: &Self, comparison: &Comparison) -> Self {
        let mut merged = self.clone();
        let (mut copies, mut pending) = (HashMap::new(), comparison.inherited.clone());
        while let Some((slot, original)) = pending.pop() {
            if merged.part(slot) != Part::Unknown {
                continue;
            }
            let node = *copies.entry(original).or_insert_with(|| {
                let (node, mut copy) = (merged.nodes.len(), stored.nodes[original].clone());
                for (index, part) in copy.parts.iter_mut().enumerate() {
                    if let Part::Node(original) = *part {
                        pending.push((Slot { node, index }, original));
                        *part = Part::Unknown;
                    }
                }
                merged.nodes.push(copy);
                node
            });
            merged.set(slot, Part::Node(node));
        }
        merged
    }

    /// Checks that the parts of the stored node `old` keep their positions in `new`. Returns how many parts
    /// both have.
    fn check_parts(&self, old: &Node, new: &Node, path: &str) -> Result<usize, String> {
        let is_prefix = [old.kind, new.kind].contains(&Kind::FirstFields);
        if old.kind != new.kind && !(old.has_fields() && new.has_fields()) {
            return Err(format!("`{path}` was {} and is {}", old.describe(), new.describe()));
        }
        let mut renamed = Vec::new();
        for (index, name) in old.names.iter().enumerate() {
            match new.names.iter().position(|other| other == name) {
                Some(now) if new.names.get(index) != Some(name) => {
                    return Err(format!(
                        "`{name}` in `{path}` was number {} and is number {}",
                        index + 1,
                        now + 1
                    ));
                }
                None if index < new.names.len() => {
                    renamed.push((name, self.kind_of(old.parts.get(index))))
                }
                _ => {}
            }
        }
        for (at, (name, kind)) in renamed.iter().enumerate() {
            // With aliases, the position of a name is not that of its part, so only the names show that
            // nothing has moved.
            if old.len() < old.names.len() {
                return Err(format!("`{path}` has aliases and has lost the name `{name}`"));
            }
            if let Some((other, _)) = renamed[..at].iter().find(|(_, other)| other == kind) {
                return Err(format!(
                    "`{other}` and `{name}` in `{path}` both have new names, so they may be swapped"
                ));
            }
        }
        if old.aliases().zip(new.aliases()).is_some_and(|(then, now)| then != now) {
            return Err(format!("the aliases of `{path}` have changed, which can hide a move"));
        }
        for (index, name) in &old.type_names {
            let is_new_there = |(at, other): &(&usize, &String)| {
                *other == name && old.type_names.get(at) != Some(name)
            };
            if let Some((now, _)) = new.type_names.iter().find(is_new_there)
                && new.type_names.get(index) != Some(name)
            {
                return Err(format!(
                    "`{name}` in `{path}` was number {} and is number {}",
                    index + 1,
                    now + 1
                ));
            }
        }
        if old.kind == Kind::FirstFields && new.kind == Kind::Fields && old.len() > new.len() {
            return Err(format!(
                "`{path}` had at least {} fields and has {}",
                old.len(),
                new.len()
            ));
        }
        if old.has_fields()
            && !is_prefix
            && old.len() != new.len()
            && old.has_exact_len()
            && new.has_exact_len()
        {
            return Err(format!("`{path}` had {} fields and has {}", old.len(), new.len()));
        }
        // An unknown last field may be the surplus of an alias, so only the names can be counted.
        let (names, names_now) = (old.names.len(), new.names.len());
        if old.has_fields()
            && names.min(names_now) > 0
            && names != names_now
            && old.len() != new.len()
        {
            return Err(format!("`{path}` had {names} fields and has {names_now}"));
        }
        let is_open = is_prefix || old.kind == Kind::Enum;
        Ok(if is_open { old.len().min(new.len()) } else { old.len().max(new.len()) })
    }

    fn kind_of(&self, part: Option<&Part>) -> Option<Kind> {
        match part {
            Some(Part::Node(node)) => Some(self.nodes[*node].kind),
            _ => None,
        }
    }

    /// Strings, byte strings and lists of `u8` have the same encoding.
    fn is_bytes(&self, node: &Node) -> bool {
        node.kind == Kind::Text
            || node.kind == Kind::List && self.kind_of(node.parts.first()) == Some(Kind::U8)
    }
}

/// Appends a name to a path. A very long path is cut, so that a deep layout does not take quadratic time.
fn below(path: &str, name: &str) -> String {
    if path.len() < 500 { format!("{path}.{name}") } else { path.to_owned() }
}

impl Node {
    fn len(&self) -> usize {
        self.parts.iter().rposition(|part| *part != Part::Absent).map_or(0, |last| last + 1)
    }

    /// Returns how many of the names are aliases, if that is known.
    fn aliases(&self) -> Option<usize> {
        let aliases = self.names.len().checked_sub(self.len())?;
        (!self.names.is_empty() && self.has_exact_len()).then_some(aliases)
    }

    fn has_exact_len(&self) -> bool {
        self.names.is_empty() || self.parts[..self.len()].last() != Some(&Part::Unknown)
    }

    fn has_fields(&self) -> bool {
        matches!(self.kind, Kind::Fields | Kind::FirstFields)
    }

    fn is_unit(&self) -> bool {
        self.kind == Kind::Fields && self.len() == 0
    }

    fn is_wrapper(&self) -> bool {
        self.kind == Kind::Fields && self.parts.len() == 1
    }

    fn describe(&self) -> String {
        match self.kind {
            _ if self.is_unit() => "empty".into(),
            Kind::Fields | Kind::FirstFields => format!("{} fields", self.len()),
            kind => format!("{kind:?}").to_lowercase(),
        }
    }
}
