//! Keeps the outcomes of requests that no caller is waiting for, for `Client::resolve`.

use super::serial_map::SerialMap;
use crate::{RequestError, state_machine::replies::ReplyReceiver};
use std::collections::BTreeMap;

/// Outcomes by serial number. The newest `max` replies and the newest `max` errors are kept.
pub(super) struct LateReplies<R> {
    pub(super) max: usize,
    /// Replies that no caller has taken, whether they have arrived or not.
    replies: SerialMap<ReplyReceiver<R>>,
    /// The errors of requests that were not executed, or whose outcome will never be known.
    errors: BTreeMap<u64, RequestError>,
    /// Errors of requests before this one are forgotten.
    complete_from: u64,
}

/// The stored outcome of a request.
#[derive(Debug)]
pub(super) enum Found<R> {
    Reply(ReplyReceiver<R>),
    Error(RequestError),
    /// Nothing is stored. Unless the request is still in flight, it was executed and its reply was taken or
    /// evicted.
    Nothing,
    Forgotten,
}

impl<R> LateReplies<R> {
    pub(super) fn new(max: usize) -> Self {
        Self { max, replies: SerialMap::new(), errors: BTreeMap::new(), complete_from: 0 }
    }

    /// Stores the receiver of a reply, unless the request already has one. Returns the receiver that is no
    /// longer kept.
    #[must_use]
    pub(super) fn keep_reply(
        &mut self,
        serial: u64,
        reply: ReplyReceiver<R>,
    ) -> Option<ReplyReceiver<R>> {
        if self.replies.contains(serial) || self.errors.contains_key(&serial) {
            return Some(reply);
        }
        self.replies.insert(serial, reply);
        if self.replies.len() > self.max {
            self.replies.remove(self.replies.oldest()?)
        } else {
            None
        }
    }

    /// Stores the error of a request. Returns the receiver that is no longer kept.
    #[must_use]
    pub(super) fn keep_error(
        &mut self,
        serial: u64,
        error: RequestError,
    ) -> Option<ReplyReceiver<R>> {
        self.errors.insert(serial, error);
        if self.errors.len() > self.max
            && let Some((oldest, _)) = self.errors.pop_first()
        {
            // An old request may fail after newer ones, and must not bring those back as executed.
            self.complete_from = self.complete_from.max(oldest + 1);
        }
        self.replies.remove(serial)
    }

    /// Looks up a request. A reply is returned only once, an error any number of times.
    pub(super) fn find(&mut self, serial: u64) -> Found<R> {
        if let Some(error) = self.errors.get(&serial) {
            return Found::Error(error.clone());
        }
        match self.replies.remove(serial) {
            Some(reply) => Found::Reply(reply),
            None if serial < self.complete_from => Found::Forgotten,
            None => Found::Nothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn late(value: u64) -> ReplyReceiver<u64> {
        let (to, late) = crate::Waiting::caller();
        to.send(Ok(value));
        late
    }

    #[test]
    fn the_newest_late_replies_are_kept_and_a_forgotten_error_is_not_reported_as_executed() {
        let mut late_replies = LateReplies::new(2);
        assert!(late_replies.keep_reply(1, late(10)).is_none());
        assert!(late_replies.keep_reply(3, late(30)).is_none());
        assert!(late_replies.keep_reply(2, late(20)).is_some(), "the oldest goes");
        assert!(matches!(late_replies.find(1), Found::Nothing), "no error is known: executed");
        assert!(matches!(late_replies.find(2), Found::Reply(_)));
        assert!(matches!(late_replies.find(2), Found::Nothing), "handed out once");
        for serial in 4..=6 {
            assert!(late_replies.keep_error(serial, RequestError::SessionEvicted).is_none());
        }
        assert!(matches!(late_replies.find(4), Found::Forgotten));
        assert!(matches!(late_replies.find(5), Found::Error(RequestError::SessionEvicted)));
        assert!(matches!(late_replies.find(5), Found::Error(_)), "as often as it is asked for");
        assert!(matches!(late_replies.find(3), Found::Reply(_)), "a reply is a reply");
        assert!(matches!(late_replies.find(7), Found::Nothing));
    }

    #[test]
    fn an_error_replaces_a_kept_reply_but_a_reply_never_replaces_an_error() {
        let mut late_replies = LateReplies::new(2);
        assert!(late_replies.keep_reply(1, late(10)).is_none());
        assert!(late_replies.keep_error(1, RequestError::SessionEvicted).is_some());
        assert!(late_replies.keep_reply(1, late(11)).is_some());
        assert!(matches!(late_replies.find(1), Found::Error(_)));
    }

    #[test]
    fn a_late_error_of_an_old_request_does_not_make_newer_ones_look_executed() {
        let mut late_replies = LateReplies::<u64>::new(1);
        for serial in [5, 6, 1] {
            assert!(late_replies.keep_error(serial, RequestError::SessionEvicted).is_none());
        }
        assert!(matches!(late_replies.find(5), Found::Forgotten));
    }
}
