//! A subscription starts each month's order as its child.

use super::{DAY, Order};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use vsr_actor::actors::workflows::{Workflow, WorkflowContext, WorkflowError};

/// Places the same order every 30 days, until it is cancelled or its months are over.
#[derive(Debug, Serialize, Deserialize)]
pub struct Subscription {
    pub order: Order,
    pub months: u8,
}

impl Workflow for Subscription {
    const NAME: &str = "subscription";
    // A second subscription with the same key would find the orders of the first.
    const RETENTION: Duration = Order::RETENTION;
    type Signal = ();
    /// The number of orders that were shipped.
    type Output = u8;
}

pub async fn subscription(
    plan: Subscription,
    cx: WorkflowContext<Subscription>,
) -> Result<u8, WorkflowError> {
    let start = cx.now();
    let mut shipped = 0;

    for month in 0..plan.months {
        // Counting from the start keeps a slow order from delaying all later ones.
        cx.sleep_until(start + 30 * DAY * month.into()).await?;

        let order_key = format!("{}/{month}", cx.key());
        match cx.child(order_key, plan.order.clone()).await {
            Ok(_) => shipped += 1,
            Err(WorkflowError::Cancelled) => return Err(WorkflowError::Cancelled),
            // A month that is sold out or cancelled does not end the subscription.
            Err(_) => {}
        }
    }

    Ok(shipped)
}
