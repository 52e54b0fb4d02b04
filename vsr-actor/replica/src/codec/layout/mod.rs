//! Describes how a type reads its unnamed encoding, as a graph with one node per Rust type.
//!
//! Unnamed bytes do not show that a field has moved, so replicas store the layout with the data and [compare]
//! it with that of the running binary. serde has no reflection: a layout is filled in by watching
//! `Deserialize`, either on generated values ([`probe`]) or on stored bytes ([`super::read_trace`]). A part
//! that neither has reached stays [`Part::Unknown`], which never counts as equal.

mod compare;
mod format_1;
pub(super) mod probe;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};

/// What a type asks the decoder for. The names of the variants are part of the stored format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum Kind {
    Bool,
    I8,
    I16,
    I32,
    I64,
    I128,
    U8,
    U16,
    U32,
    U64,
    U128,
    F32,
    F64,
    Char,
    /// A string or a byte string: they have the same encoding.
    Text,
    Option,
    /// A sequence, or a map, which is encoded as a sequence of pairs.
    List,
    Enum,
    /// A struct, a tuple, or a unit: values in a row, without a length.
    Fields,
    /// The first elements of a tuple. Format 1 did not store its length.
    FirstFields,
}

/// A field, a variant, or the content of a list or an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Part {
    Node(usize),
    /// No value has reached it yet.
    Unknown,
    /// There is no such field or variant. serde lists aliases among the names, so there can be more names
    /// than parts.
    Absent,
    /// The type decides at run time what it reads here, so it has no fixed layout.
    Dynamic,
}

/// Identifies a node within one process: the number of the visitor's type, the kind, and the number of parts.
type Key = (u64, Kind, usize);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Node {
    kind: Kind,
    names: Vec<String>,
    parts: Vec<Part>,
    /// The names of the types of a tuple's elements, which have no names of their own to show a move.
    type_names: BTreeMap<usize, String>,
    /// Set only in a layout that this process records.
    #[serde(skip)]
    origin: Option<(Key, Slot)>,
}

impl Node {
    fn new(kind: Kind, names: Vec<String>, len: usize) -> Self {
        Self {
            kind,
            names,
            parts: vec![Part::Unknown; len],
            type_names: BTreeMap::new(),
            origin: None,
        }
    }
}

/// The position of a [`Part`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Slot {
    pub(super) node: usize,
    pub(super) index: usize,
}

impl Slot {
    /// The position of the whole value.
    pub(super) const ROOT: Self = Self { node: 0, index: 0 };
}

/// A longer tuple is not described, because its length may come from the data.
const PARTS_MAX: usize = 4096;

/// The layout of one type.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Layout {
    /// The first node only holds [`Slot::ROOT`].
    nodes: Vec<Node>,
    #[serde(skip)]
    index: HashMap<Key, usize>,
    /// Grows whenever something is recorded.
    #[serde(skip)]
    revision: u64,
    /// Whether probing has met a `HashMap` or a `HashSet`.
    #[serde(skip)]
    pub(crate) has_hash_table: bool,
}

impl Default for Layout {
    fn default() -> Self {
        let root = Node::new(Kind::Fields, Vec::new(), 1);
        Self { nodes: vec![root], index: HashMap::new(), revision: 0, has_hash_table: false }
    }
}

impl Layout {
    /// Records that the value at `slot` is read as a `kind` with `len` parts, by the visitor with the type
    /// number `visitor`. Returns the node, or `None` if the slot has no fixed layout.
    pub(super) fn record(
        &mut self,
        slot: Slot,
        (visitor, kind, len): Key,
        names: &[&str],
    ) -> Option<usize> {
        let key = (if len == 0 { 0 } else { visitor }, kind, len);
        match self.part(slot) {
            Part::Node(node) if self.nodes[node].origin.is_some_and(|(known, _)| known == key) => {
                Some(node)
            }
            Part::Unknown if len <= PARTS_MAX => {
                let node = *self.index.entry(key).or_insert_with(|| {
                    // Format 1 stored names without white space.
                    let names = names.iter().map(|name| name.replace([' ', '\n'], "_")).collect();
                    self.nodes
                        .push(Node { origin: Some((key, slot)), ..Node::new(kind, names, len) });
                    self.nodes.len() - 1
                });
                self.set(slot, Part::Node(node));
                Some(node)
            }
            _ => {
                self.record_dynamic(slot);
                None
            }
        }
    }

    /// Records that the value at `slot` has no fixed layout.
    pub(super) fn record_dynamic(&mut self, slot: Slot) {
        self.set(slot, Part::Dynamic);
    }

    /// Records that the unknown parts of a node, after the first, have no fixed layout.
    pub(super) fn record_dynamic_rest(&mut self, node: usize) {
        for slot in (1..self.nodes[node].parts.len()).map(|index| Slot { node, index }) {
            if self.part(slot) == Part::Unknown {
                self.record_dynamic(slot);
            }
        }
    }

    /// Records the outermost type name of the value at `slot`, if it is a tuple element.
    pub(super) fn record_type_name(&mut self, Slot { node, index }: Slot, name: &str) {
        let node = &mut self.nodes[node];
        if node.names.is_empty() && node.parts.len() > 1 {
            node.type_names.entry(index).or_insert_with(|| name.to_owned());
        }
    }

    /// Returns the layout of a type that has no fixed layout at all.
    pub(crate) fn dynamic() -> Self {
        let mut layout = Self::default();
        layout.record_dynamic(Slot::ROOT);
        layout
    }

    pub(crate) fn is_dynamic(&self) -> bool {
        self.part(Slot::ROOT) == Part::Dynamic
    }

    /// Records that a struct or a tuple was read completely, so the parts that were not read do not exist.
    pub(super) fn record_end(&mut self, node: usize) {
        (0..self.nodes[node].parts.len())
            .for_each(|index| self.record_absent(Slot { node, index }));
    }

    fn record_absent(&mut self, slot: Slot) {
        if self.part(slot) == Part::Unknown {
            self.set(slot, Part::Absent);
        }
    }

    fn part(&self, Slot { node, index }: Slot) -> Part {
        self.nodes[node].parts.get(index).copied().unwrap_or(Part::Absent)
    }

    fn set(&mut self, Slot { node, index }: Slot, part: Part) {
        if let Some(known) = self.nodes[node].parts.get_mut(index).filter(|known| **known != part) {
            *known = part;
            self.revision += 1;
        }
    }

    /// Returns a number that changes whenever something new is recorded.
    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns whether stored values can add nothing more to this layout.
    pub(crate) fn is_complete(&self) -> bool {
        !self.has(Part::Unknown)
    }

    /// Returns whether the layout describes every value of the type.
    pub(crate) fn is_exact(&self) -> bool {
        self.is_complete() && !self.has(Part::Dynamic)
    }

    /// Returns whether a value may contain a list, a set or a map. A text may hold one too, as in JSON.
    pub(crate) fn may_have_collection(&self) -> bool {
        !self.is_exact()
            || self.nodes.iter().any(|node| matches!(node.kind, Kind::List | Kind::Text))
    }

    fn has(&self, part: Part) -> bool {
        self.nodes.iter().any(|node| node.parts.contains(&part))
    }

    /// Returns whether a decoded layout can be used without indexing out of bounds.
    pub(crate) fn is_well_formed(&self) -> bool {
        let exists = |part: &Part| !matches!(part, Part::Node(node) if *node >= self.nodes.len());
        !self.nodes.is_empty() && self.nodes.iter().all(|node| node.parts.iter().all(exists))
    }

    /// Returns the name of a part, or its position if it has none.
    fn name(&self, Slot { node, index }: Slot) -> String {
        let Node { kind, names, .. } = &self.nodes[node];
        match (kind, names.get(index)) {
            (Kind::Option, _) => "some".into(),
            (Kind::List, _) => "each".into(),
            (_, Some(name)) => name.clone(),
            (_, None) => index.to_string(),
        }
    }
}
