//! A temporary data directory.

use std::path::PathBuf;

/// The path of a directory that does not exist yet, and its parent.
pub(crate) struct Directory(
    pub(crate) PathBuf,
    #[expect(dead_code, reason = "it is only dropped")] vsr_test_support::Directory,
);

impl Directory {
    pub(crate) fn new() -> Self {
        let parent = vsr_test_support::Directory::default();
        Self(parent.join("data"), parent)
    }

    pub(crate) fn files(&self, replica: &str, prefix: &str) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(self.0.join(replica)).expect("it was made");
        let paths = entries.map(|entry| entry.expect("it can be read").path());
        let named = |path: &PathBuf| {
            path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix))
        };
        let mut paths: Vec<_> = paths.filter(named).collect();
        paths.sort();
        paths
    }
}
