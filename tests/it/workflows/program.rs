//! Draws the code of a workflow, and what a careless deploy makes of it.
//!
//! The fixtures of `released.rs` store these types, so add a new variant last.

use serde::{Deserialize, Serialize};
use vsr_test_support::Random;

/// The features that programs and their callers use.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Style {
    Plain,
    /// Also state, updates, typed failures, signals with a start, and resolutions.
    Steered,
    /// Also payments that write to the state, and refunds that read it. The judge has no rules for
    /// these, so they only serve `released.rs`.
    Entangled,
}

impl Style {
    pub(crate) fn is_steered(self) -> bool {
        self != Self::Plain
    }
}

/// How a payment reaches the bank.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Via {
    Step,
    StepWith,
    Call,
    Send,
    Child,
}

/// Where the code registers the refund.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Undo {
    After,
    /// Likewise, and the action then sends a mail, which may fail.
    AfterWithMail,
    Before,
    Tied,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Payment {
    /// Identifies it within its program.
    pub(crate) item: usize,
    /// The first item of its loop, whose plain steps share a name.
    pub(crate) name: usize,
    pub(crate) via: Via,
    pub(crate) undo: Undo,
    pub(crate) seconds: u64,
    pub(crate) receipt_bytes: usize,
    pub(crate) is_declined: bool,
    pub(crate) loses_first_answer: bool,
}

impl Payment {
    pub(crate) fn is_step(self) -> bool {
        matches!(self.via, Via::Step | Via::StepWith)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Node {
    Pay(Payment),
    /// `select!` of a payment and a sleep of this many seconds, which fails the workflow.
    Timeout(Payment, u64),
    Sleep(u64),
    Signal(u64),
    /// Waits this many seconds for an update, and sends the state to the bank.
    AwaitWish(u64),
    /// Awaits the child that all workflows of a group share.
    Truck,
    Fail,
    Loop(Vec<Node>),
    Join(Box<[Node; 2]>),
    TryJoin(Box<[Node; 2]>),
    /// `buffer_unordered`, whose loop sleeps for this many seconds after each result.
    Buffered(Vec<Node>, u64),
    /// A step that cannot be undone, and `commit`.
    Ship,
}

impl Node {
    pub(crate) fn flatten(&self) -> Vec<&Self> {
        match self {
            Self::Loop(nodes) | Self::Buffered(nodes, _) => {
                nodes.iter().flat_map(Self::flatten).collect()
            }
            Self::Join(pair) | Self::TryJoin(pair) => pair.iter().flat_map(Self::flatten).collect(),
            leaf => vec![leaf],
        }
    }

    pub(crate) fn payment(&self) -> Option<Payment> {
        if let Self::Pay(payment) | Self::Timeout(payment, _) = self {
            Some(*payment)
        } else {
            None
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Program {
    /// The statements of the first release, and of the second.
    pub(crate) releases: [Vec<Node>; 2],
    /// Whether it ends with a message that it does not await.
    pub(crate) tips: bool,
    pub(crate) style: Style,
}

impl Program {
    pub(crate) fn draw(random: &mut Random, style: Style) -> Self {
        let mut author = Author { random, items: 0, style };
        let mut first = author.several(|author| author.node(2));
        if author.random.below(4) == 0 {
            first.insert(author.index(first.len() + 1), Node::Ship);
        }
        if author.random.below(5) == 0 {
            first.push(Node::Fail);
        }

        let mut second = first.clone();
        let index = author.index(first.len());
        match author.random.below(4) {
            _ if first.contains(&Node::Ship) => {}
            0 => second.insert(index, Node::Pay(author.payment())),
            1 => _ = second.remove(index),
            2 => second.swap(index, index.saturating_sub(1)),
            _ => {}
        }
        Self { releases: [first, second], tips: author.random.below(3) == 0, style }
    }

    pub(crate) fn leaves(&self, release: usize) -> Vec<&Node> {
        self.releases[release].iter().flat_map(Node::flatten).collect()
    }
}

struct Author<'a> {
    random: &'a mut Random,
    items: usize,
    style: Style,
}

impl Author<'_> {
    fn index(&mut self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    fn several(&mut self, mut draw: impl FnMut(&mut Self) -> Node) -> Vec<Node> {
        (0..2 + self.index(3)).map(|_| draw(self)).collect()
    }

    fn node(&mut self, depth: u32) -> Node {
        // The branches of `Buffered` are polled late, when the state may have changed again.
        if self.style.is_steered() && depth > 0 && self.index(4) == 0 {
            return Node::AwaitWish(self.random.pick(&[0, 1, 5]));
        }

        match self.index(if depth == 0 { 9 } else { 13 }) {
            0..4 => Node::Pay(self.payment()),
            4 | 5 => Node::Timeout(self.payment(), self.random.pick(&[2, 8, 8])),
            6 => Node::Sleep(self.random.below(4)),
            7 => Node::Signal(self.random.below(4)),
            8 => Node::Truck,
            9 => {
                let first = self.payment();
                Node::Loop(
                    self.several(|author| {
                        Node::Pay(Payment { item: author.payment().item, ..first })
                    }),
                )
            }
            10 => Node::Join(Box::new([self.node(depth - 1), self.node(depth - 1)])),
            11 => Node::TryJoin(Box::new([self.node(depth - 1), self.node(depth - 1)])),
            _ => {
                Node::Buffered(self.several(|author| author.node(0)), self.random.pick(&[0, 1, 10]))
            }
        }
    }

    fn payment(&mut self) -> Payment {
        self.items += 1;
        let via = self.random.pick(&[
            Via::Step,
            Via::StepWith,
            Via::Call,
            Via::Call,
            Via::Send,
            Via::Child,
        ]);
        let is_step = matches!(via, Via::Step | Via::StepWith);
        // Only the bank tolerates a refund of what it has not charged.
        let undo = self.random.pick(&[
            Undo::After,
            Undo::AfterWithMail,
            Undo::Tied,
            if is_step { Undo::Before } else { Undo::After },
        ]);
        Payment {
            item: self.items,
            name: self.items,
            via,
            undo,
            seconds: self.random.pick(&[0, 1, 3]),
            receipt_bytes: self.random.pick(&[0, 0, 0, 900, if is_step { 3000 } else { 0 }]),
            is_declined: via != Via::Send && self.index(20) == 0,
            loses_first_answer: matches!(undo, Undo::Before | Undo::Tied) && self.index(4) == 0,
        }
    }
}
