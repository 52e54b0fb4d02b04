//! An order reserves stock, charges the card, awaits approval if it is expensive, and ships.

use super::{
    ChangeAddress, DAY, Rejection, Release, Reserve, SAGAS_SINCE, Stage, StockError, earlier,
};
use crate::{
    provider::Provider,
    support::{ByCustomer, ByStatus, NeedsApproval, Summarize},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use vsr_actor::actors::{
    reads::Reads,
    workflows::{
        Run, Workflow, WorkflowContext, WorkflowError,
        saga::{Aborted, Saga, invoke, step},
    },
};

/// A more expensive order waits for a clerk's approval.
pub const APPROVAL_CENTS: u64 = 10_000;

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

// A new application writes `#[saga]` instead. That cannot run the orders from before sagas, which `order` must finish.
impl Workflow for Order {
    const NAME: &str = "order";
    const RETENTION: Duration = Duration::MAX;
    // An order that a restore has lost is not charged again when its customer repeats it.
    const UNIQUE_KEYS: bool = true;
    /// The clerk's verdict.
    type Signal = bool;
    type Output = Receipt;

    fn reads() -> Reads<Run<Self>> {
        Reads::new()
            .index::<ByCustomer>()
            .index::<ByStatus>()
            .index::<NeedsApproval>()
            .query::<Summarize>()
            .update::<ChangeAddress>()
    }
}

/// Runs one order with the code of the version under which it has started.
pub async fn order(
    order: Order,
    cx: WorkflowContext<Order>,
    provider: Provider,
) -> Result<Receipt, WorkflowError> {
    if cx.version() < SAGAS_SINCE {
        return earlier::order(order, cx, provider).await;
    }
    cx.saga(order, async |order, mut cx| checkout(order, &mut cx, provider).await).await
}

/// After a failure or a cancellation, the library runs the undo actions, the last one first.
pub async fn checkout(
    order: Order,
    cx: &mut Saga<Order>,
    provider: Provider,
) -> Result<Receipt, Aborted> {
    let result = fulfil(order, cx, provider).await;

    let last_stage = if result.is_ok() { Stage::Shipped } else { Stage::Aborted };
    cx.state(|tracking| tracking.stage = last_stage);
    result
}

async fn fulfil(
    order: Order,
    cx: &mut Saga<Order>,
    provider: Provider,
) -> Result<Receipt, Aborted> {
    let Order { product, count, .. } = order;

    let cents = reserve(cx, product.clone(), count).await?;
    pay(cx, provider.clone(), cents).await?;
    if cents > APPROVAL_CENTS {
        await_approval(cx).await?;
    }
    ship(cx, provider, cents).await?;

    Ok(Receipt { product, count, cents })
}

/// Returns the price of the items.
async fn reserve(cx: &mut Saga<Order>, product: String, count: u32) -> Result<u64, Aborted> {
    let answer = |reply: Result<u64, StockError>| reply.map_err(Rejection::from);
    let reserve = invoke(&product, Reserve { count }).answer(answer);
    let release = invoke(&product, Release { count }).answer(answer);
    cx.undoable(reserve, |_| release).await
}

async fn pay(cx: &mut Saga<Order>, provider: Provider, cents: u64) -> Result<(), Aborted> {
    cx.state(|tracking| tracking.stage = Stage::Paying);

    // The price stays out of the input, and so out of the key. After a restore, a new price would charge again.
    let refunder = provider.clone();
    let charge = step("charge", (), move |(), attempt| provider.try_charge(attempt, cents));
    let refund = step("refund", (), move |(), attempt| refunder.post("refunds", attempt, cents));
    cx.undoable(charge, |()| refund).await
}

async fn await_approval(cx: &Saga<Order>) -> Result<(), Aborted> {
    cx.state(|tracking| tracking.stage = Stage::AwaitingApproval);

    match cx.signal(3 * DAY).await? {
        Some(true) => Ok(()),
        Some(false) | None => cx.abort(Rejection::NotApproved),
    }
}

async fn ship(cx: &mut Saga<Order>, provider: Provider, cents: u64) -> Result<(), Aborted> {
    // No update comes between these two lines, so the parcel goes to the last address that was accepted.
    let address = cx.state(|tracking| {
        tracking.stage = Stage::Shipping;
        tracking.address.clone()
    });

    // The address stays out of the key too, or a restore that loses a change of it would send a second parcel.
    cx.irreversible(step("ship", (), move |(), attempt| provider.ship(attempt, cents, address)))
        .await
}
