//! The state that a connection keeps between commands.

use super::{
    Freshness, MembersReport,
    clients::{ClientInfo, Clients, Registered},
    transaction::Transaction,
};
use crate::resp::Protocol;
use crate::store::Version;
use bytes::Bytes;
use std::{net::SocketAddr, sync::Arc};

#[derive(Debug)]
pub(super) struct Session {
    /// For `CLIENT LIST`.
    pub(super) client: ClientInfo,
    /// Whether the client has authenticated, or needs no password.
    pub(super) admitted: bool,
    /// The user name, if the client is a read-only user.
    pub(super) reader: Option<Arc<str>>,
    /// When the client may learn the outcome of the password that it has just given.
    pub(super) verdict_at: Option<tokio::time::Instant>,
    /// The read mode.
    pub(super) freshness: Freshness,
    /// The log position of the last read that bypassed the log.
    pub(super) read_op: u64,
    /// For `INFO`.
    pub(super) keys: Option<KeyCounts>,
    /// For `VSR.MEMBERS`.
    pub(super) members: MembersReport,
    /// `CLIENT REPLY`: whether later commands are answered.
    pub(super) replies: Replies,
    /// Whether the reply to the current command is suppressed.
    pub(super) muted: bool,
    /// Between `MULTI` and `EXEC`.
    pub(super) transaction: Option<Transaction>,
    /// The watched keys and their versions.
    pub(super) watched: Vec<(Bytes, Version)>,
    /// Total length of the watched keys.
    pub(super) watched_bytes: usize,
    /// A `WATCH` failed, so the next `EXEC` must fail too.
    pub(super) watch_failed: bool,
    /// No more input is read, and the connection closes once all replies are sent.
    pub(super) ends: bool,
    _place: Registered,
}

/// What `INFO` reports about the store.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyCounts {
    pub(super) count: i64,
    pub(super) expiring: usize,
    pub(super) bytes: u64,
}

/// Which commands are answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Replies {
    On,
    Off,
    /// All but the next.
    SkipNext,
}

impl Session {
    pub(super) fn new(peer: SocketAddr, clients: &Clients, admitted: bool) -> Self {
        let (place, client) = clients.register(peer);
        Self {
            client,
            admitted,
            reader: None,
            verdict_at: None,
            freshness: Freshness::Linearizable,
            read_op: 0,
            keys: None,
            members: MembersReport::default(),
            replies: Replies::On,
            muted: false,
            transaction: None,
            watched: Vec::new(),
            watched_bytes: 0,
            watch_failed: false,
            ends: false,
            _place: place,
        }
    }

    pub(super) fn protocol(&self) -> Protocol {
        self.client.protocol
    }

    /// Implements `RESET`. The library name and version are kept, because the client is still the same.
    pub(super) fn reset(&mut self, admitted: bool) {
        self.client.protocol = Protocol::default();
        self.client.name.clear();
        (self.admitted, self.reader) = (admitted, None);
        self.freshness = Freshness::Linearizable;
        (self.replies, self.muted) = (Replies::On, false);
        self.transaction = None;
        self.unwatch();
    }

    pub(super) fn unwatch(&mut self) {
        self.watched.clear();
        self.watched_bytes = 0;
        self.watch_failed = false;
    }

    /// Decides whether the command that is starting gets a reply.
    pub(super) fn begin(&mut self) {
        self.muted = self.replies != Replies::On;
        if self.replies == Replies::SkipNext {
            self.replies = Replies::On;
        }
    }
}
