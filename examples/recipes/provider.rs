//! Stands in for the client of a payment provider. It has Stripe's rules for keys, and keeps its books in memory.

use std::{collections::BTreeMap, sync::Mutex};
use vsr_server::prelude::*;

/// The status of a payment intent.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Status {
    Created,
    Authorized,
    Paid,
    Cancelled,
    Refunded,
}

/// A refusal has the status that forbids the request.
type Answer = Result<(), Status>;

#[derive(Default)]
pub(crate) struct Provider {
    intents: Mutex<BTreeMap<String, Status>>,
    /// The first endpoint and the first answer for each idempotency key.
    requests: Mutex<BTreeMap<String, (&'static str, Answer)>>,
}

impl Provider {
    pub(crate) async fn post(
        &self,
        endpoint: &'static str,
        intent: &str,
        key: String,
    ) -> Result<Answer, EffectError> {
        let mut requests = self.requests.lock().unwrap();
        let (first, answer) =
            *requests.entry(key).or_insert_with(|| (endpoint, self.change(endpoint, intent)));

        if first != endpoint {
            return Err(format!("status 400: this key belongs to the endpoint {first}").into());
        }
        Ok(answer)
    }

    pub(crate) fn status(&self, intent: &str) -> Status {
        self.intents.lock().unwrap().get(intent).copied().unwrap_or(Status::Created)
    }

    fn change(&self, endpoint: &str, intent: &str) -> Answer {
        let next = match (endpoint, self.status(intent)) {
            ("authorize", Status::Created) => Status::Authorized,
            ("confirm", Status::Created) | ("capture", Status::Authorized) => Status::Paid,
            ("cancel", Status::Created | Status::Authorized) => Status::Cancelled,
            ("refund", Status::Paid) => Status::Refunded,
            (_, status) => return Err(status),
        };

        self.intents.lock().unwrap().insert(intent.into(), next);
        Ok(())
    }
}
