//! Tests the auction site as real processes.
#![cfg(unix)]

mod api;
mod browser;
mod chaos;
mod http;
mod process;
mod readme;
mod restore;
mod top_ups;

const DOMAIN: &str = include_str!("../../src/domain.rs");

/// Retrying and polling need a loop or an await, and deduplication needs a collection of what was seen.
#[test]
fn the_domain_code_has_no_retry_polling_or_deduplication() {
    for line in DOMAIN.lines().filter(|line| !line.trim_start().starts_with("//")) {
        for word in
            ["loop", "while", " in ", "await", "retr", "attempt", "Vec", "Set", "Map", "crate::"]
        {
            assert!(!line.contains(word), "{word:?} in {line}");
        }
    }
}
