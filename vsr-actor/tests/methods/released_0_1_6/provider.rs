//! The outside world. In virtual time, effects and steps run on the test's thread.

use std::{
    cell::RefCell,
    collections::BTreeSet,
    future::pending,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};
use vsr_actor::actors::{Attempt, EffectError, Retry};

thread_local! {
    static REQUESTS: RefCell<BTreeSet<String>> = RefCell::default();
}

/// Set only while the fixture is written, partly in real time.
pub(super) static HAS_OUTAGE: AtomicBool = AtomicBool::new(false);

/// Records a request with all that a provider would see of it.
pub(super) async fn post(name: &str, cents: u64, attempt: Attempt) -> Result<(), EffectError> {
    let sender = attempt.actor.key();
    let undoes = attempt.undoes.as_ref().map(|key| format!(" undoes {key}")).unwrap_or_default();
    let trace = attempt.trace.map(|trace| format!(" in {trace}")).unwrap_or_default();
    let line = format!("{sender} {name} {cents} {}{undoes}{trace}\n", attempt.key);
    REQUESTS.with_borrow_mut(|requests| requests.insert(line));

    match (sender, name) {
        _ if !HAS_OUTAGE.load(Relaxed) => Ok(()),
        ("asking", "ship") => Err(Retry::never("no answer").into()),
        ("ada", "wire") | ("insuring", "insure") | ("shipping", "ship") | ("undoing", "cancel") => {
            pending().await
        }
        _ => Ok(()),
    }
}

/// Returns the different requests since the last call, one per line.
pub(super) fn take_requests() -> String {
    REQUESTS.take().into_iter().collect()
}
