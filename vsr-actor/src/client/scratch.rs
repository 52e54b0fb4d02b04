//! The memory of operations on a caller's thread: where one is written, and where it is kept until it is answered.

use bytes::{Bytes, BytesMut};
use std::cell::{Cell, RefCell};

/// The thread's buffer, empty. Taken out of its place as long as this lives, so that an `encode` that sends requests itself finds
/// another one.
pub(super) struct Scratch(pub(super) Vec<u8>);

/// A larger one is not kept.
const KEPT_BYTES_MAX: usize = 64 << 10;

/// Small operations share blocks of this size, so that none needs an allocation. A request keeps its block until it is answered or sent again.
const BLOCK_BYTES: usize = 16 << 10;
pub(super) const SHARED_BYTES_MAX: usize = BLOCK_BYTES / 8;

thread_local! {
    /// The thread's, not the session's: it is written without a lock, and a thousand sessions have no thousand blocks.
    static BLOCK: RefCell<BytesMut> = RefCell::new(BytesMut::new());
    static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// A copy of an operation, for as long as its request is not answered.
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
    pub(super) fn new() -> Self {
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
