//! Collects what the test's thread logs at the default level, as an embedding program would.

use std::{
    fs::{self, File},
    sync::Once,
};
use tracing::subscriber::DefaultGuard;
use tracing_subscriber::{Layer, Registry, filter::LevelFilter, layer::Identity, prelude::*};
use vsr_test_support::Directory;

pub(crate) struct Log {
    _subscriber: DefaultGuard,
    directory: Directory,
}

impl Log {
    pub(crate) fn collect() -> Self {
        Self::beside(Identity::new())
    }

    pub(crate) fn beside(layer: impl Layer<Registry> + Send + Sync) -> Self {
        // While `tracing` knows only one subscriber, a thread without it can disable a line for all threads.
        static SECOND_SUBSCRIBER: Once = Once::new();
        SECOND_SUBSCRIBER.call_once(|| Registry::default().with(LevelFilter::INFO).init());

        let directory = Directory::default();
        let file = File::create(directory.join("log")).unwrap();
        let lines = tracing_subscriber::fmt::layer().with_ansi(false).with_writer(file);
        let subscriber = Registry::default().with(layer).with(lines).with(LevelFilter::INFO);
        Self { _subscriber: subscriber.set_default(), directory }
    }

    pub(crate) fn lines_with(&self, part: &str) -> Vec<String> {
        let text = fs::read_to_string(self.directory.join("log")).unwrap();
        text.lines().filter(|line| line.contains(part)).map(Into::into).collect()
    }

    #[track_caller]
    pub(crate) fn only(&self, part: &str) -> String {
        let mut lines = self.lines_with(part);
        assert_eq!(lines.len(), 1, "{part}: {lines:#?}");
        lines.remove(0)
    }
}

/// Returns the value of a quoted field.
#[track_caller]
pub(crate) fn field<'a>(line: &'a str, name: &str) -> &'a str {
    let (_, rest) = line.split_once(&format!("{name}=\"")).expect(line);
    rest.split_once('"').expect(line).0
}
