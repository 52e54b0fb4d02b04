//! Seeds that differ for every change.

use std::panic::{UnwindSafe, catch_unwind};

/// Runs a test with the first of the seeds that CI derives from the source tree, and explains a failure.
pub(crate) fn with_fresh_seeds(test: impl FnOnce(u64) + UnwindSafe) {
    let first =
        std::env::var("FRESH_SEED").map_or(1, |seed| seed.parse().expect("FRESH_SEED is a number"));
    let program = env!("CARGO_CRATE_NAME");

    assert!(
        catch_unwind(|| test(first)).is_ok(),
        "a fresh seed has failed, as reported above. CI derives these seeds from the hash of the source tree, so \
         an unrelated change can draw a seed that finds an older bug. To repeat the run, on this commit or on its \
         parent: FRESH_SEED={first} cargo test -p vsr-integration-tests --test {program} -- --ignored fresh_seeds"
    );
}
