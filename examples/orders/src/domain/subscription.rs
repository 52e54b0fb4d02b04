//! A subscription starts each month's order as its child.

use super::{DAY, Order, SAGAS_SINCE, earlier};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use vsr_actor::actors::workflows::{
    Workflow, WorkflowContext, WorkflowError,
    saga::{Aborted, Saga, child},
};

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
    if cx.version() < SAGAS_SINCE {
        return earlier::subscription(plan, cx).await;
    }
    cx.saga(plan, order_monthly).await
}

/// The orders are independent, so a cancellation refunds no earlier month.
async fn order_monthly(plan: Subscription, cx: Saga<Subscription>) -> Result<u8, Aborted> {
    let start = cx.now();
    let mut shipped = 0;

    for month in 0..plan.months {
        // Counting from the start keeps a slow order from delaying all later ones.
        cx.sleep_until(start + 30 * DAY * month.into()).await?;

        // A month that is sold out or cancelled does not end the subscription.
        let order = child(format!("{}/{month}", cx.key()), plan.order.clone());
        if cx.independent(order).catch().await?.is_ok() {
            shipped += 1;
        }
    }

    Ok(shipped)
}
