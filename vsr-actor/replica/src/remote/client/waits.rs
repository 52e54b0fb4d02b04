//! Shares the waits for an operation among all callers of a remote client.
//!
//! A port keeps such a query until it can answer, even if the caller has left, and takes only a limited number of queries
//! from one connection. In a quiet group, all callers wait for the same operation, so they need only one.

use crate::{
    Outcome, RequestError,
    util::{ordered_watch, tasks::Tasks},
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::runtime::Handle as Runtime;
use vsr_core::OpNumber;

/// The last operation of the replica that has answered.
type Applied = Result<OpNumber, RequestError>;

/// The waits, by the operation that they wait for.
#[derive(Default)]
pub(super) struct Waits(Mutex<BTreeMap<OpNumber, Wait>>);

struct Wait {
    outcome: ordered_watch::Receiver<Option<Applied>>,
    /// It outlives the callers, so that later ones find its query at the port.
    _task: Tasks<()>,
}

impl Waits {
    /// Returns the outcome of the wait for `op`. If there is none, `query` becomes that wait. Cancel-safe.
    pub(super) async fn join(
        &self,
        op: OpNumber,
        runtime: &Runtime,
        query: impl Future<Output = Applied> + Send + 'static,
    ) -> Applied {
        let mut outcome = {
            let mut waits = self.0.lock();
            waits.retain(|_, wait| wait.outcome.borrow().is_none());
            waits.entry(op).or_insert_with(|| Wait::start(runtime, query)).outcome.clone()
        };

        // The task ends without an outcome if its runtime shuts down.
        _ = outcome.wait_for(Option::is_some).await;
        let applied = outcome.borrow().clone();
        applied.unwrap_or(Err(RequestError::Stopped { outcome: Outcome::NotExecuted }))
    }
}

impl Wait {
    fn start(runtime: &Runtime, query: impl Future<Output = Applied> + Send + 'static) -> Self {
        let sender = ordered_watch::Sender::new(None);
        let outcome = sender.subscribe();

        let _entered = runtime.enter();
        let mut task = Tasks::new();
        task.spawn(async move {
            let applied = query.await;
            sender.send_modify(|outcome| *outcome = Some(applied));
        });
        Self { outcome, _task: task }
    }
}
