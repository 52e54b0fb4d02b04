//! Keeps messages within [`Limits::frame_bytes_max`], which may be as small as a datagram (rule W8).
//!
//! Data that does not fit into one message travels in the segments of [flow control](crate::flow). So the limits of
//! the log and of the queues do not depend on the size of a message.

use crate::config::{HEAD_BYTES, Limits, USUAL_FRAME_BYTES};

/// An upper bound on an encoded message without its operations, or on a segment without its data.
pub(crate) const MESSAGE_BYTES: usize = 256;

/// An upper bound on the fields of a receipt, without its list of segments.
const RECEIPT_BYTES: usize = 128;

impl Limits {
    /// Returns whether a full pipeline is larger than a message. Only flow control can then send it.
    #[doc(hidden)]
    #[must_use]
    pub fn has_small_frames(&self) -> bool {
        self.pipeline_message_bytes() > self.frame_bytes_max as u64
    }

    /// With small frames, lowers the limits that have their defaults, so that an entry fits into one message.
    #[doc(hidden)]
    pub fn follow_frames(&mut self) {
        if !self.has_small_frames() {
            return;
        }

        let usual = Self::default();
        let follow = |limit: &mut usize, default: usize, fitting: usize| {
            if *limit == default {
                *limit = default.min(fitting.max(1));
            }
        };

        // The heads of an entry may take half of the message.
        let room = self.segment_bytes_max();
        let head_bytes = HEAD_BYTES as usize;
        follow(&mut self.entry_ops_max, usual.entry_ops_max, room / 2 / head_bytes);

        let for_entry = room.saturating_sub(self.entry_ops_max.saturating_mul(head_bytes));
        follow(&mut self.entry_bytes_max, usual.entry_bytes_max, for_entry);

        let for_operation = room.saturating_sub(head_bytes);
        follow(&mut self.operation_bytes_max, usual.operation_bytes_max, for_operation);
    }

    /// Returns the size of a `DoViewChange` with a full pipeline: its bytes, and a head for each operation (rule P3).
    pub(crate) fn pipeline_message_bytes(&self) -> u64 {
        let heads = self.pipeline_ops_max.saturating_mul(HEAD_BYTES);
        heads.saturating_add(self.pipeline_bytes_max as u64)
    }

    /// Returns the size of the largest message before it is cut into segments.
    pub(crate) fn whole_bytes_max(&self) -> usize {
        self.frame_bytes_max.max(USUAL_FRAME_BYTES)
    }

    /// Returns whether one message is certain to hold this many operations, with `bytes` in total.
    #[inline]
    pub(crate) fn fits_frame(&self, operations: usize, bytes: usize) -> bool {
        MESSAGE_BYTES + operations * HEAD_BYTES as usize + bytes <= self.frame_bytes_max
    }

    pub(crate) fn segment_bytes_max(&self) -> usize {
        self.frame_bytes_max.saturating_sub(MESSAGE_BYTES).max(1)
    }

    /// Returns how many segments a receipt may list. The sender takes the others for lost, which only causes copies.
    pub(crate) fn receipt_segments_max(&self) -> usize {
        self.segment_bytes_max().saturating_sub(RECEIPT_BYTES)
    }
}
