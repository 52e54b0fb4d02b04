//! Names a field in a message.

/// Longer paths are cut off in messages.
const PATH_CHARS_MAX: usize = 120;

pub(super) fn shown(path: &str) -> String {
    path.trim_start_matches('.').chars().take(PATH_CHARS_MAX).collect()
}

pub(super) fn refusal(path: &str, reason: &str) -> String {
    if path.is_empty() { reason.into() } else { format!("{}: {reason}", shown(path)) }
}
