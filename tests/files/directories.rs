//! Lists and copies directories.

use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
};
use vsr_test_support::Directory;

/// Returns all paths below a directory, each directory before its content.
pub(crate) fn paths_in(directory: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        paths.push(path.clone());
        if path.is_dir() {
            paths.extend(paths_in(&path));
        }
    }
    paths
}

/// Returns what a process would leave behind if it were killed now. Unlike a power cut, that keeps unsynced writes.
pub(crate) fn copy(original: &Path) -> Directory {
    let copy = Directory::default();
    for path in paths_in(original) {
        let target = copy.join(path.strip_prefix(original).unwrap());
        let copied =
            if path.is_dir() { fs::create_dir(target) } else { fs::copy(&path, target).map(drop) };

        // The rename of a temporary file is the one change that does not wait for a rule.
        if let Err(error) = copied {
            assert_eq!(error.kind(), ErrorKind::NotFound, "cannot copy {path:?}");
        }
    }
    copy
}
