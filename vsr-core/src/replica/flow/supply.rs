//! How a peer gets its entries: the states of a lane, and the transitions between them.
//!
//! | state | new entries | leaves it when |
//! |---|---|---|
//! | `Replicating` | leave at once, as `Prepare` | the window is full, an entry is lost, or the peer asks for much or wants nothing |
//! | `Waiting` | stay in the log | a receipt or a request shows where the peer's log ends |
//! | `Feeding` | follow the older ones in the feed | the peer has caught up, or the feed is given up |
//! | `Serving` | leave at once, beside the feed | the feed has arrived, or is given up |
//!
//! Only a primary has new entries, so the lanes of any other replica are `Replicating` or `Serving`. Entries are
//! withheld for one view. In a later view, `Waiting` therefore acts as `Replicating`, and `Feeding` as `Serving`.

use crate::{
    id::{Hash, Nonce, OpNumber, ViewNumber},
    message::Message,
    snapshot::Snapshot,
};
use alloc::{boxed::Box, sync::Arc};
use core::mem;

#[derive(Clone, Debug, Default)]
pub(super) enum Supply {
    /// The peer is not known to lack anything.
    #[default]
    Replicating,
    /// The peer lacks entries of this view, and nothing is on its way. A mark asks it at each heartbeat.
    Waiting(ViewNumber),
    /// The peer lacks entries of this view, and the feed brings them.
    Feeding(ViewNumber, Box<Feed>),
    /// The feed holds no entry back: it is not a primary's, or only its last parts are still in flight.
    Serving(Box<Feed>),
}

/// A snapshot or a log that is sent part by part, as the window has room.
#[derive(Clone, Debug)]
pub(super) struct Feed {
    /// The first `NewState`, without its data.
    pub(super) answer: Message,
    pub(super) view: ViewNumber,
    pub(super) nonce: Nonce,
    /// Kept until the peer has all of it.
    pub(super) snapshot: Option<Arc<Snapshot>>,
    pub(super) next: Next,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Next {
    Chunk { offset: u64 },
    Entries { after: OpNumber, hash: Hash },
    Nothing,
}

impl Supply {
    /// Whether the peer gets no `Prepare` in this view, because it lacks earlier entries.
    #[inline]
    pub(super) fn lags_in(&self, view: ViewNumber) -> bool {
        matches!(self, Self::Waiting(lagging) | Self::Feeding(lagging, _) if *lagging == view)
    }

    pub(super) fn feed(&self) -> Option<&Feed> {
        match self {
            Self::Feeding(_, feed) | Self::Serving(feed) => Some(feed),
            Self::Replicating | Self::Waiting(_) => None,
        }
    }

    pub(super) fn feed_mut(&mut self) -> Option<&mut Feed> {
        match self {
            Self::Feeding(_, feed) | Self::Serving(feed) => Some(feed),
            Self::Replicating | Self::Waiting(_) => None,
        }
    }

    /// Withholds the entries of a view from a peer that has no feed, and would drop them.
    pub(super) fn wait(&mut self, view: ViewNumber) {
        assert!(self.feed().is_none(), "a feed ends before its peer waits");
        *self = Self::Waiting(view);
    }

    /// Replaces any earlier feed. `led_view` is the view that this replica leads, if any.
    pub(super) fn begin_feed(&mut self, feed: Feed, led_view: Option<ViewNumber>) {
        *self = match led_view {
            Some(view) => Self::Feeding(view, Box::new(feed)),
            None => Self::Serving(Box::new(feed)),
        };
    }

    /// Lets new entries leave at once again.
    pub(super) fn resume_entries(&mut self) {
        *self = match mem::take(self) {
            Self::Feeding(_, feed) | Self::Serving(feed) => Self::Serving(feed),
            Self::Replicating | Self::Waiting(_) => Self::Replicating,
        };
    }

    /// Forgets the feed. A peer that has not caught up still lags.
    pub(super) fn drop_feed(&mut self) {
        *self = match *self {
            Self::Feeding(view, _) | Self::Waiting(view) => Self::Waiting(view),
            Self::Serving(_) | Self::Replicating => Self::Replicating,
        };
    }
}

/// What the primary knows about the end of a peer's log. None of it is an acknowledgement.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PeerLog {
    /// The latest entry that the peer was sent.
    pub(super) sent_op: OpNumber,
    /// The end of the log at the last receipt, until a heartbeat has relied on that.
    pub(super) arrived_op: Option<OpNumber>,
    /// Where a receipt has restarted the entries in this heartbeat interval.
    pub(super) rewound_to: Option<OpNumber>,
    /// Whether the peer could not have taken a `Prepare` at its last receipt: it was no backup, or had more to store.
    pub(super) is_busy: bool,
}
