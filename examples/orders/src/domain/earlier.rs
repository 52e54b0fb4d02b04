//! The code of the orders and subscriptions that have started before sagas. A new application needs none of it.
//!
//! Its operations must stay as they are until `workflows list --version 1` is empty.
#![expect(deprecated, reason = "running workflows keep their code")]

use super::{
    APPROVAL_CENTS, DAY, Order, Receipt, Rejection, Release, Reserve, Stage, Subscription,
};
use crate::provider::Provider;
use vsr_actor::actors::workflows::{WorkflowContext, WorkflowError};

type Context = WorkflowContext<Order>;

/// Runs one order. After an error or a cancellation, the library runs the undo actions, the last one first.
pub(super) async fn order(
    order: Order,
    cx: Context,
    provider: Provider,
) -> Result<Receipt, WorkflowError> {
    let result = fulfil(order, &cx, provider).await;

    let last_stage = if result.is_ok() { Stage::Shipped } else { Stage::Aborted };
    cx.state(|tracking| tracking.stage = last_stage);
    result
}

async fn fulfil(order: Order, cx: &Context, provider: Provider) -> Result<Receipt, WorkflowError> {
    let Order { product, count, .. } = order;

    let cents = reserve(cx, product.clone(), count).await?;
    pay(cx, provider.clone(), cents).await?;
    if cents > APPROVAL_CENTS {
        await_approval(cx).await?;
    }
    ship(cx, provider, cents).await?;

    // The parcel has left, so nothing may refund it any more.
    cx.commit();
    Ok(Receipt { product, count, cents })
}

/// Returns the price of the items.
async fn reserve(cx: &Context, product: String, count: u32) -> Result<u64, WorkflowError> {
    let reply = cx
        .invoke(&product, Reserve { count })
        .undo(cx, move |cx, _| cx.invoke(product, Release { count }))
        .await?;

    reply.map_err(|error| Rejection::from(error).into())
}

async fn pay(cx: &Context, provider: Provider, cents: u64) -> Result<(), WorkflowError> {
    cx.state(|tracking| tracking.stage = Stage::Paying);

    let refunder = provider.clone();
    let charge = move |cents, attempt| provider.charge(attempt, cents);
    let refund = move |cents, attempt| refunder.post("refunds", attempt, cents);

    // A charge that was given up may have been made, so it is refunded too. A declined one is not.
    cx.step_with("charge", cents, charge)
        .undo(cx, move |cx, _| cx.step_with("refund", cents, refund))
        .await
}

async fn await_approval(cx: &Context) -> Result<(), WorkflowError> {
    cx.state(|tracking| tracking.stage = Stage::AwaitingApproval);

    match cx.signal(3 * DAY).await? {
        Some(true) => Ok(()),
        Some(false) | None => Err(Rejection::NotApproved.into()),
    }
}

async fn ship(cx: &Context, provider: Provider, cents: u64) -> Result<(), WorkflowError> {
    // No update comes between these two lines, so the parcel goes to the last address that was accepted.
    let address = cx.state(|tracking| {
        tracking.stage = Stage::Shipping;
        tracking.address.clone()
    });

    // The address stays out of the step's input, and so out of its key. Otherwise a restore that loses a change of
    // address would send a second parcel.
    cx.step_with("ship", cents, move |cents, attempt| provider.ship(attempt, cents, address)).await
}

pub(super) async fn subscription(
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
