//! Thread-local memory for operations: a buffer to encode them in, and blocks that hold them until they are
//! answered.

use bytes::{Bytes, BytesMut};
use std::cell::{Cell, RefCell};

/// The thread's encoding buffer. It is taken out of its thread-local while in use, so that an `encode` that
/// itself sends requests gets another buffer.
pub(crate) struct Scratch(pub(crate) Vec<u8>);

/// The largest buffer that is kept for reuse.
const KEPT_BYTES_MAX: usize = 64 << 10;

/// Small operations share blocks of this size, so that none needs an allocation. A request keeps its block
/// until it is answered or sent again.
const BLOCK_BYTES: usize = 16 << 10;
pub(super) const SHARED_BYTES_MAX: usize = BLOCK_BYTES / 8;

thread_local! {
    /// One block per thread rather than per session: it needs no lock, and many sessions do not need many
    /// blocks.
    static BLOCK: RefCell<BytesMut> = RefCell::new(BytesMut::new());
    static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Copies an operation into memory that lives until its request is answered.
pub(super) fn store(operation: &[u8]) -> Bytes {
    if operation.len() > SHARED_BYTES_MAX {
        return Bytes::copy_from_slice(operation);
    }
    let stored = BLOCK.try_with(|block| {
        let mut block = block.borrow_mut();
        if block.capacity() < operation.len() {
            block.reserve(BLOCK_BYTES);
        }
        block.extend_from_slice(operation);
        block.split().freeze()
    });
    stored.unwrap_or_else(|_thread_ends| Bytes::copy_from_slice(operation))
}

impl Scratch {
    pub(crate) fn new() -> Self {
        let mut buffer = BUFFER.take();
        buffer.clear();
        Self(buffer)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if self.0.capacity() <= KEPT_BYTES_MAX {
            BUFFER.set(std::mem::take(&mut self.0));
        }
    }
}
