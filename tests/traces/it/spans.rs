//! Exported spans, as `collector.py` prints them.

use serde::Deserialize;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Span {
    pub(crate) name: String,
    pub(crate) kind: String,
    pub(crate) trace: String,
    pub(crate) id: String,
    pub(crate) parent: String,
    /// The traces that it links to.
    pub(crate) links: Vec<String>,
    pub(crate) has_failed: bool,
    pub(crate) attributes: BTreeMap<String, String>,
    /// All that was exported, as text.
    pub(crate) whole: String,
}

#[derive(Debug)]
pub(crate) struct Spans(pub(crate) Vec<Span>);

impl Spans {
    pub(crate) fn named(&self, name: &str) -> Vec<&Span> {
        self.0.iter().filter(|span| span.name == name).collect()
    }

    /// Draws a whole trace, with siblings in the order of their names. It panics unless the trace is connected.
    #[track_caller]
    pub(crate) fn tree(&self, root: &Span) -> Vec<String> {
        let lines = self.subtree(root);
        let all: Vec<_> = self.0.iter().filter(|span| span.trace == root.trace).collect();
        assert_eq!(lines.len(), all.len(), "{lines:#?} lacks some of {all:#?}");
        lines
    }

    fn subtree(&self, root: &Span) -> Vec<String> {
        let mut line = root.name.clone();
        if root.kind != "internal" {
            line += &format!(" ({})", root.kind);
        }
        if root.has_failed {
            line += &format!(": {}", root.attributes["error.type"]);
        }

        let children =
            self.0.iter().filter(|span| span.parent == root.id && span.trace == root.trace);
        let mut subtrees: Vec<_> = children.map(|child| self.subtree(child)).collect();
        subtrees.sort();
        let indented = subtrees.iter().flatten().map(|line| format!("  {line}"));
        [line].into_iter().chain(indented).collect()
    }

    #[track_caller]
    pub(crate) fn assert_none_has(&self, text: &str) {
        let found = self.0.iter().find(|span| span.whole.contains(text));
        assert!(found.is_none(), "{found:#?}");
    }
}
