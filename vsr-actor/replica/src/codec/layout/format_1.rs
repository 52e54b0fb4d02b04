//! Reads format 1 of the `types` file, which release `ba03735` wrote.
//!
//! It has one line per place, such as `Operation.Pay struct to cents`: a path, a kind, and names. Tuples and
//! units have no line, and neither has a place that was not reached.

use super::{Kind, Layout, Node, PARTS_MAX, Part, Slot};
use serde::{
    Deserialize,
    de::value::{Error, StrDeserializer},
};
use std::collections::BTreeMap;

impl Layout {
    /// Returns the layout of the type that the lines call `root`, or `None` if they do not describe it.
    pub(crate) fn from_format_1(text: &str, root: &str) -> Option<Self> {
        let lines: BTreeMap<&str, &str> =
            text.lines().filter_map(|line| line.split_once(' ')).collect();
        let mut layout = Self::default();
        let mut pending = vec![(Slot::ROOT, root.to_owned())];
        // Repeated names and high positions could describe more places than there are bytes. Those beyond
        // that stay unknown.
        let mut places_left = text.len();
        while let Some((slot, path)) = pending.pop() {
            let Some(node) = node_at(&lines, &path) else { continue };
            let (id, len) = (layout.nodes.len(), node.parts.len());
            let Some(left) = places_left.checked_sub(len) else { break };
            places_left = left;
            layout.nodes.push(node);
            layout.set(slot, Part::Node(id));
            let slots = (0..len).map(|index| Slot { node: id, index });
            pending.extend(slots.map(|slot| (slot, format!("{path}.{}", layout.name(slot)))));
        }
        (layout.nodes.len() > 1).then_some(layout)
    }
}

fn node_at(lines: &BTreeMap<&str, &str>, path: &str) -> Option<Node> {
    let node = |kind, names, len| Some(Node::new(kind, names, len));
    let Some(line) = lines.get(path) else {
        let prefix = format!("{path}.");
        let below =
            lines.range(prefix.as_str()..).map_while(|(path, _)| path.strip_prefix(&prefix));
        let last = below.filter_map(|rest| rest.split('.').next()?.parse::<usize>().ok()).max()?;
        return node(Kind::FirstFields, Vec::new(), last.min(PARTS_MAX - 1) + 1);
    };
    let mut words = line.split(' ');
    let (kind, names): (_, Vec<_>) = (words.next()?, words.map(str::to_owned).collect());
    let len = names.len();
    match kind {
        "struct" => node(Kind::Fields, names, len),
        "enum" => node(Kind::Enum, names, len),
        "option" => node(Kind::Option, Vec::new(), 1),
        "list" => node(Kind::List, Vec::new(), 1),
        leaf => {
            let (first, rest) = leaf.split_at_checked(1)?;
            let kind =
                Kind::deserialize(StrDeserializer::<Error>::new(&(first.to_uppercase() + rest)));
            node(kind.ok()?, Vec::new(), 0)
        }
    }
}
