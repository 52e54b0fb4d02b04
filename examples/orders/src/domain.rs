//! Products are actors. Orders and subscriptions are workflows.

use crate::{
    provider::Provider,
    support::{ByCustomer, ByStatus, Summarize},
};
use schemars::JsonSchema;
use std::time::Duration;
use vsr_actor::actors::{
    prelude::*,
    reads::Reads,
    workflows::{Run, Workflow, WorkflowContext, WorkflowError},
};

pub type Types = (Product, Run<Order>, Run<Subscription>);

pub const DAY: Duration = Duration::from_secs(24 * 3600);

/// A more expensive order waits for a reviewer.
pub const APPROVAL_CENTS: u64 = 10_000;

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Product {
    pub cents: u32,
    /// All that were ever stocked, and those of them that orders hold or have shipped.
    pub stocked: u64,
    pub taken: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Stock {
    Add { count: u32, cents: u32 },
    Reserve(u32),
    Release(u32),
}

/// New stock, and the price of each item.
#[derive(Debug, Deserialize, JsonSchema)]
pub struct Delivery {
    pub count: u32,
    pub cents: u32,
}

impl Actor for Product {
    const NAME: &str = "product";
    type Message = Stock;
    /// The price of the items.
    type Reply = Result<u64, String>;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, message: Stock) -> Self::Reply {
        let (Stock::Add { count, .. } | Stock::Reserve(count) | Stock::Release(count)) = message;
        let count = u64::from(count);
        match message {
            Stock::Add { cents, .. } => (self.stocked, self.cents) = (self.stocked + count, cents),
            Stock::Reserve(0) => return Err("the count must be at least 1".into()),
            Stock::Reserve(_) if self.stocked == 0 => return Err("no such product".into()),
            Stock::Reserve(_) if self.taken + count > self.stocked => return Err("sold out".into()),
            Stock::Reserve(_) => self.taken += count,
            Stock::Release(_) => self.taken = self.taken.saturating_sub(count),
        }
        Ok(count * u64::from(self.cents))
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Order {
    pub customer: String,
    pub product: String,
    pub count: u32,
}

#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Receipt {
    pub product: String,
    pub count: u32,
    pub cents: u64,
}

impl Workflow for Order {
    const NAME: &str = "order";
    const RETENTION: Duration = Duration::MAX;
    // An order that a restore has lost is not charged again when its customer repeats it.
    const UNIQUE_KEYS: bool = true;
    /// The reviewer's verdict.
    type Signal = bool;
    type Output = Receipt;

    fn reads() -> Reads<Run<Self>> {
        Reads::new().index::<ByCustomer>().index::<ByStatus>().query::<Summarize>()
    }
}

pub async fn order(
    order: Order,
    cx: WorkflowContext<Order>,
    provider: Provider,
) -> Result<Receipt, WorkflowError> {
    let Order { product, count, .. } = order;
    let reserved = product.clone();
    let cents = cx
        .call::<Product>(&product, Stock::Reserve(count))
        .undo(&cx, move |cx, _| cx.call::<Product>(reserved, Stock::Release(count)))
        .await??;

    let post = |path| {
        let provider = provider.clone();
        move |cents, attempt| provider.post(path, attempt, cents)
    };
    // The refund also follows a charge that was given up, because that may have been made.
    let refund = post("refunds");
    cx.step_with("charge", cents, post("charges"))
        .undo(&cx, move |cx, _| cx.step_with("refund", cents, refund))
        .await?;

    if cents > APPROVAL_CENTS && cx.signal(3 * DAY).await? != Some(true) {
        return Err("not approved".into());
    }

    cx.step_with("ship", cents, post("shipments")).await?;
    // The parcel has left, so nothing may refund it any more.
    cx.commit();
    Ok(Receipt { product, count, cents })
}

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
    let (start, mut shipped) = (cx.now(), 0);
    for month in 0..plan.months {
        cx.sleep_until(start + 30 * DAY * month.into()).await?;
        match cx.child(format!("{}/{month}", cx.key()), plan.order.clone()).await {
            Ok(_) => shipped += 1,
            Err(WorkflowError::Cancelled) => return Err(WorkflowError::Cancelled),
            // A month that is sold out or cancelled does not end the subscription.
            Err(_) => {}
        }
    }
    Ok(shipped)
}

pub fn workflows(provider: Provider) -> Effects {
    Effects::new().workflow(move |input, cx| order(input, cx, provider.clone())).workflow(subscription)
}
