//! Catches panics of user code.

use std::{
    any::Any,
    future::{Future, poll_fn},
    panic::{AssertUnwindSafe, catch_unwind},
    pin::pin,
    task::Poll,
};

/// Runs code and turns a panic into its message. Whatever the code touched must not be used after that.
#[inline]
pub fn caught<T>(code: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(code)).map_err(message)
}

/// Like [`caught`], for a future.
pub(crate) async fn caught_future<F: Future>(future: F) -> Result<F::Output, String> {
    let mut future = pin!(future);
    poll_fn(|context| {
        // The output is not returned through the catch, which would copy it at each poll.
        let mut output = None;
        caught(|| {
            if let Poll::Ready(ready) = future.as_mut().poll(context) {
                output = Some(ready);
            }
        })?;
        output.map_or(Poll::Pending, |output| Poll::Ready(Ok(output)))
    })
    .await
}

/// Returns the message of a panic.
pub(crate) fn message(panic: Box<dyn Any + Send>) -> String {
    match panic.downcast::<String>() {
        Ok(text) => *text,
        Err(panic) => match panic.downcast::<&'static str>() {
            Ok(text) => (*text).to_owned(),
            Err(_) => "a panic without a message".to_owned(),
        },
    }
}
