//! Releases the buffers of idle connections, of which there may be thousands.

use bytes::BytesMut;

/// A buffer up to this size is kept for the next request, or reply.
const KEPT_BYTES: usize = 64 << 10;

/// Replaces an empty buffer that has grown large.
pub(super) fn give_back(buffer: &mut BytesMut) {
    // `capacity` is not enough, because it excludes bytes that were consumed at the front.
    if buffer.is_empty() && buffer.try_reclaim(KEPT_BYTES + 1) {
        *buffer = BytesMut::new();
    }
}

/// Moves the rest of a buffer into new memory if much of its former length, `before`, was consumed. A single
/// byte of the next request would otherwise keep the memory of a large one.
pub(super) fn detach(buffer: &mut BytesMut, before: usize) {
    if before - buffer.len() > 4 * KEPT_BYTES {
        *buffer = BytesMut::from(&buffer[..]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Buf;

    #[test]
    fn a_buffer_that_was_large_is_replaced_once_it_is_empty() {
        for bytes in [KEPT_BYTES + 1, 4 << 20] {
            let mut out = BytesMut::new();
            out.resize(bytes, 0);
            out.advance(bytes - 1);
            give_back(&mut out);
            assert_eq!(out.len(), 1);
            out.advance(1);
            give_back(&mut out);
            assert!(!out.try_reclaim(1), "it is still there");
            // Its bytes were handed on, and are gone.
            let mut input = BytesMut::new();
            input.resize(bytes, 0);
            drop(input.split_to(bytes).freeze());
            give_back(&mut input);
            assert!(!input.try_reclaim(1), "it is still there");
        }
    }

    #[test]
    fn the_start_of_the_next_request_does_not_keep_a_large_buffer() {
        let mut input = BytesMut::zeroed(1 << 20);
        let request = input.split_to((1 << 20) - 1).freeze();
        detach(&mut input, 1 << 20);
        assert!(request.is_unique() && input.len() == 1);
    }

    #[test]
    fn a_small_buffer_stays() {
        let mut out = BytesMut::with_capacity(KEPT_BYTES);
        out.resize(KEPT_BYTES, 0);
        out.advance(KEPT_BYTES);
        give_back(&mut out);
        assert!(out.try_reclaim(KEPT_BYTES), "it was replaced");
    }
}
