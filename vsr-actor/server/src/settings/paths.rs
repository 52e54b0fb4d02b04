//! Detects paths with text that only a shell removes or expands. Env files, unit files and manifests pass such
//! text on, and it becomes part of the name.

use super::OptionsError;
use std::{fs, io, path::Path};
use tracing::warn;
use vsr_actor::FileLog;

/// Returns what is wrong with the path, and what to do.
pub(crate) fn mistake(path: &Path) -> Option<&'static str> {
    const QUOTES: [char; 6] = ['"', '\'', '“', '”', '‘', '’'];
    let text = path.to_string_lossy();
    let starts_name = |it: char| it.is_ascii_alphabetic() || "_{(".contains(it);
    Some(if text.contains(|it: char| it.is_control() || it == '\u{feff}') {
        "contains a line break or another invisible character: remove it"
    } else if text.trim() != text {
        "starts or ends with white space: remove it"
    } else if text.starts_with(QUOTES) || text.ends_with(QUOTES) {
        "starts or ends with a quote, which only a shell removes: give the path without quotes"
    } else if text.starts_with('~') {
        "starts with ~, which only a shell expands: give the full path"
    } else if text.split('$').skip(1).any(|rest| rest.starts_with(starts_name)) {
        "contains a variable that was not expanded: give the full path"
    } else if text.contains(" # ") {
        "ends with a comment: move the comment to its own line"
    } else {
        return None;
    })
}

/// Refuses a mistyped data directory, because it is probably outside the intended volume. One that already
/// holds the data of `replica` stays in use.
pub(crate) fn check_data(path: &Path, replica: &FileLog) -> Result<(), OptionsError> {
    let Some(reason) = mistake(path) else { return Ok(()) };
    // If the directory is unreadable, opening it reports the cause.
    if matches!(replica.record(), Ok(None)) && !replica.is_interrupted() {
        return Err(OptionsError::DataDirectory { path: path.into(), reason });
    }
    let actual = std::path::absolute(path).unwrap_or_else(|_| path.into());
    warn!(
        "the data directory {path:?} looks mistyped, and the data is in {actual:?}. If that is not the \
         intended place, stop the replica, move the directory, and then correct the setting"
    );
    Ok(())
}

/// Adds the likely cause to the error for a file that cannot be read.
pub(super) fn explain(path: &Path, error: io::Error) -> io::Error {
    match mistake(path).filter(|_| fs::metadata(path).is_err()) {
        Some(reason) => {
            io::Error::new(error.kind(), format!("{error}. The path {path:?} {reason}"))
        }
        None => error,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn unusual_but_deliberate_paths_are_accepted() {
        for path in
            ["/mnt/my disk/é", "./~", "/home/o'neil/db", r"C:\RUNNER~1\db", r"\\host\c$\db", "db#1"]
        {
            assert_eq!(super::mistake(path.as_ref()), None, "{path}");
        }
    }
}
