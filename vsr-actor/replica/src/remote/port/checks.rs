//! Checks the operations of a client before the replica sees them. That decodes them, which for actors is code of the
//! application that may hang or crash, so it runs through the [guard](crate::guard).

use crate::{
    client::source::Rejection,
    guard::{self, Class, Code, Guard, Site, Stopped},
    remote::schema::Agreement,
};
use bytes::Bytes;
use std::sync::Arc;

const CHECKS: Class = Class { code: Code::Message, name: 0 };

/// See [`Agreement::check`].
pub(super) type Check = fn(&Agreement, &Bytes, u32) -> Checked;
pub(super) type Checked = Result<Option<Bytes>, Rejection>;

pub(super) struct Role {
    pub(super) is_primary: bool,
    pub(super) logs_results: bool,
}

#[derive(Clone)]
pub(super) struct Checks {
    pub(super) agreement: Arc<Agreement>,
    pub(super) check: Check,
    pub(super) guard: Option<Arc<Guard>>,
    pub(super) role: Arc<dyn Fn() -> Role + Send + Sync>,
}

impl Checks {
    pub(super) fn run_here(&self, operation: &Bytes, version: u32) -> Checked {
        (self.check)(&self.agreement, operation, version)
    }

    /// Checks the operations that have arrived together. Returns nothing for a plain state machine.
    pub(super) async fn run_guarded(
        &self,
        operations: impl Iterator<Item = &Bytes>,
        version: u32,
    ) -> Vec<Checked> {
        let Some(guard) = &self.guard else { return Vec::new() };
        let operations: Arc<[Bytes]> = operations.cloned().collect();

        // A client takes an operation that ends a process from port to port, faster than they can warn each other. The
        // handlers refuse what they cannot decode too, so the ports leave it to them once the primary may have crashed.
        let Role { is_primary, logs_results } = (self.role)();
        if operations.is_empty() || logs_results && (!is_primary || guard.culprits.is_careful()) {
            return operations.iter().map(|_| Ok(None)).collect();
        }

        if let Ok(checked) = self.spawn(guard, operations.clone(), version).await {
            return checked;
        }
        // One at a time, so that no further culprit undoes the checks before it.
        let mut checked = Vec::new();
        for operation in operations.iter() {
            let run = || self.spawn(guard, [operation.clone()].into(), version);
            let outcome = match run().await {
                Err(Stopped::At(..)) => run().await,
                outcome => outcome,
            };
            checked.extend(
                outcome.unwrap_or_else(|stopped| {
                    vec![Err(Rejection::Unreadable(stopped.to_string()))]
                }),
            );
        }
        checked
    }

    fn spawn(
        &self,
        guard: &Guard,
        operations: Arc<[Bytes]>,
        version: u32,
    ) -> guard::Running<Vec<Checked>> {
        let checks = self.clone();
        let check = move |operation: &Bytes| {
            let site = Site { class: CHECKS, subject: vsr_core::checksum(operation), input: 0 };
            guard::run(site, || checks.run_here(operation, version))
                .map_err(|fault| Rejection::Unreadable(fault.to_string()))?
        };
        guard.spawn(CHECKS, move || operations.iter().map(check).collect())
    }
}
