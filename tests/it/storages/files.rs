//! Runs the conformance suite on the file log, in each durability mode, and with segments small enough to be
//! reused many times.

use std::time::Duration;
use vsr_actor::{Durability, FileLog};
use vsr_test::storage_conformance::Place;

/// A directory that goes with the test.
struct Directory {
    path: vsr_test_support::Directory,
    durability: Durability,
    segment_bytes: u64,
}

impl Directory {
    fn new(durability: Durability, segment_bytes: u64) -> Self {
        Self { path: Default::default(), durability, segment_bytes }
    }
}

impl Place for Directory {
    type Storage = FileLog;

    fn storage(&mut self) -> FileLog {
        FileLog::new(self.path.join("log"))
            .durability(self.durability)
            .segment_bytes(self.segment_bytes)
    }

    fn lose_log(&mut self) -> bool {
        self.storage().lose_log().expect("nobody uses it");
        true
    }
}

mod sync {
    vsr_test::storage_conformance!(|| super::Directory::new(super::Durability::Sync, 4096));
}

mod interval {
    vsr_test::storage_conformance!(|| {
        let now_and_then = super::Duration::from_millis(1);
        super::Directory::new(super::Durability::Interval(now_and_then), 64 << 10)
    });
}

mod none {
    vsr_test::storage_conformance!(|| super::Directory::new(super::Durability::None, 1 << 20));
}
