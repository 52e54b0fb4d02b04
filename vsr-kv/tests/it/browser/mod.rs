//! Tests of the HTML pages in a real browser. They need Chromium, so `cargo test` skips them; `.ci/browser`
//! installs it and runs them.
//!
//! Set `SCREENSHOTS=docs/images` to regenerate the screenshots in the docs.

mod live;
mod simulated;
