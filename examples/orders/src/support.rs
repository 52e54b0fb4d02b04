//! What the support staff asks about orders.

use crate::domain::Order;
use schemars::JsonSchema;
use std::{cmp::Reverse, time::SystemTime};
use vsr_actor::actors::{prelude::*, reads::*, workflows::Run};

/// A customer's orders, the newest first.
#[derive(Debug)]
pub struct ByCustomer;

impl Index for ByCustomer {
    const NAME: &str = "by-customer";
    type Actor = Run<Order>;
    type Key = (String, Reverse<SystemTime>);

    fn keys(_: &str, run: &Run<Order>) -> impl IntoIterator<Item = Self::Key> {
        run.input().map(|order| order.customer).zip(run.started_at().map(Reverse))
    }
}

/// The orders with one status, the oldest first.
#[derive(Debug)]
pub struct ByStatus;

impl Index for ByStatus {
    const NAME: &str = "by-status";
    type Actor = Run<Order>;
    type Key = (String, SystemTime);

    fn keys(_: &str, run: &Run<Order>) -> impl IntoIterator<Item = Self::Key> {
        run.status().map(|status| status.to_string()).zip(run.started_at())
    }
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Summarize;

/// All fields are null for an order that does not exist.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Summary {
    pub order: Option<Order>,
    pub status: Option<String>,
    pub error: Option<String>,
}

impl ActorQuery<Summarize> for Run<Order> {
    const QUERY: &str = "summary";
    type Answer = Summary;

    fn query(&self, _: Summarize) -> Summary {
        let error = self.result().and_then(Result::err).map(|error| error.to_string());
        Summary { order: self.input(), status: self.status().map(|status| status.to_string()), error }
    }
}
