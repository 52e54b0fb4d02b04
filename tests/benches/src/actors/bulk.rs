//! Fills a group with data.

use std::ops::Range;
use tokio::task::JoinSet;
use vsr_actor::actors::{ActorError, ActorSystem};
use vsr_benches::deployment::Fallible;

const CALLS_AT_ONCE: usize = 1024;

/// Makes a call for each number, many at once.
pub(crate) async fn call_each<F>(
    system: &ActorSystem,
    numbers: Range<u64>,
    call: impl Fn(ActorSystem, u64) -> F,
) -> Fallible<()>
where
    F: Future<Output = Result<(), ActorError>> + Send + 'static,
{
    let mut calls = JoinSet::new();
    for number in numbers {
        if calls.len() == CALLS_AT_ONCE
            && let Some(result) = calls.join_next().await
        {
            result??;
        }
        calls.spawn(call(system.clone(), number));
    }

    Ok(calls.join_all().await.into_iter().collect::<Result<(), _>>()?)
}

/// Returns a text that compresses badly.
pub(super) fn noise(mut seed: u64, bytes: usize) -> String {
    let mut text = Vec::with_capacity(bytes.next_multiple_of(8));
    while text.len() < bytes {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        text.extend((seed & 0x7f7f_7f7f_7f7f_7f7f).to_le_bytes());
    }

    text.truncate(bytes);
    String::from_utf8(text).expect("all bytes are ASCII")
}
