//! Collects the warnings of the test's thread.

use crate::common::Directory;
use std::fs::{self, File};
use tracing::{Level, subscriber::DefaultGuard};

pub(super) struct Warnings {
    _subscriber: DefaultGuard,
    directory: Directory,
}

impl Warnings {
    pub(super) fn collect() -> Self {
        let directory = Directory::new();
        fs::create_dir_all(&directory.0).unwrap();
        let file = File::create(directory.0.join("log")).unwrap();

        let builder = tracing_subscriber::fmt().with_max_level(Level::WARN).with_ansi(false);
        let subscriber = builder.with_writer(file).finish();
        Self { _subscriber: tracing::subscriber::set_default(subscriber), directory }
    }

    pub(super) fn count(&self, text: &str) -> usize {
        fs::read_to_string(self.directory.0.join("log")).unwrap().matches(text).count()
    }
}
