//! A payment gateway whose calls the test answers.

use super::*;
use tokio::sync::{mpsc, oneshot};
use vsr_actor::actors::{Attempt, EffectConfig};

/// An attempt at a `Payment`. It hangs until the test answers it, and fails if it is dropped.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) number: u64,
    pub(super) attempt: Attempt,
    pub(super) answer: oneshot::Sender<u64>,
}

pub(super) struct Gateway(mpsc::UnboundedReceiver<Call>);

impl Gateway {
    pub(super) fn new(change: impl FnOnce(&mut EffectConfig)) -> (Self, Effects) {
        let ((calls, received), mut config) = (mpsc::unbounded_channel(), EffectConfig::default());
        change(&mut config);
        let effects = Effects::new().on_with(config, move |Payment(number), attempt| {
            let (answer, result) = oneshot::channel();
            let _ = calls.send(Call { number, attempt, answer });
            async move { Ok(result.await?) }
        });
        (Self(received), effects)
    }

    pub(super) async fn call(&mut self) -> Call {
        timeout(100 * SECOND, self.0.recv()).await.expect("an attempt").unwrap()
    }

    pub(super) async fn assert_quiet(&mut self) {
        let call = timeout(5 * SECOND, self.0.recv()).await;
        assert!(!matches!(call, Ok(Some(_))), "{call:?}");
    }
}
