//! What the support staff asks about orders.

use crate::domain::{Order, Stage};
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
        Some((run.input()?.customer, Reverse(run.started_at()?)))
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
        Some((run.status()?.to_string(), run.started_at()?))
    }
}

/// The orders that wait for a clerk, the oldest first.
#[derive(Debug)]
pub struct NeedsApproval;

impl Index for NeedsApproval {
    const NAME: &str = "needs-approval";
    type Actor = Run<Order>;
    type Key = SystemTime;

    fn keys(_: &str, run: &Run<Order>) -> impl IntoIterator<Item = Self::Key> {
        let is_listed = match run.state() {
            Some(tracking) => tracking.stage == Stage::AwaitingApproval,
            // An order of the first release has no stage. It may be waiting, so the clerk must see it until it ends.
            None => run.result().is_none(),
        };

        if is_listed { run.started_at() } else { None }
    }
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Summarize;

/// All fields are null or absent for an order that does not exist.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Summary {
    pub order: Option<Order>,
    pub status: Option<String>,
    pub error: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<Stage>,
}

impl ActorQuery<Summarize> for Run<Order> {
    const QUERY: &str = "summary";
    type Answer = Summary;

    fn query(&self, _: Summarize) -> Summary {
        Summary {
            order: self.input(),
            status: self.status().map(|status| status.to_string()),
            error: self.result().and_then(Result::err).map(|error| error.to_string()),
            stage: self.state().map(|tracking| tracking.stage),
        }
    }
}
