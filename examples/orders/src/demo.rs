//! Places some orders, so that the live page has workflows to show.

use crate::domain::{Add, Order, Product, Rejection, Subscription};
use std::error::Error;
use vsr_actor::actors::ActorSystem;

/// Runs three replicas and the mock in this process, and places some orders. This is the default command.
#[derive(clap::Args)]
pub(crate) struct Demo {}

/// Returns the report that `dev` prints.
pub(crate) async fn place_orders(shop: ActorSystem) -> Result<String, Box<dyn Error>> {
    println!(
        "Placing some orders. The mock provider fails some charges once, so expect a warning and a retry."
    );
    deliver(&shop, "pen", 500, 250).await?;
    deliver(&shop, "desk", 10, 40_000).await?;

    let mut lines = Vec::new();
    for (key, product, count) in [("1", "pen", 2), ("2", "desk", 3), ("3", "desk", 11)] {
        let outcome = buy(&shop, key, order_of(product, count)).await?;
        lines.push(format!("order {key}, {count} of {product}: {outcome}"));
    }

    shop.workflow::<Order>("4").start(order_of("desk", 1)).await?;
    lines.push(
        "order 4, 1 of desk: waits for approval. Look it up on the live page, or approve it:"
            .into(),
    );
    lines.push(r#"  orders actors send order 4 '{"Signal": true}'"#.into());

    let plan = Subscription { order: order_of("pen", 1), months: 12 };
    shop.workflow::<Subscription>("ada").start(plan).await?;
    lines.push("subscription ada: orders a pen every 30 days".into());

    Ok(lines.join("\n"))
}

async fn deliver(
    shop: &ActorSystem,
    name: &str,
    count: u32,
    cents: u32,
) -> Result<(), Box<dyn Error>> {
    // With the key, a second run on the same data does not add the stock again.
    let product = shop.actor::<Product>(name).with_idempotency_key("first delivery");

    let reply = product.invoke(Add { count, cents }).await?;
    reply.map_err(|error| format!("the delivery of {name} was refused: {error:?}"))?;
    Ok(())
}

/// Places an order, and describes its end to the customer.
async fn buy(shop: &ActorSystem, key: &str, order: Order) -> Result<String, Box<dyn Error>> {
    let workflow = shop.workflow::<Order>(key);
    workflow.start(order).await?;

    let Err(error) = workflow.result().await? else {
        return Ok("shipped".into());
    };
    Ok(match error.reason() {
        Some(Rejection::Declined) => "declined, try another card".into(),
        Some(Rejection::SoldOut) => "sold out, try fewer".into(),
        _ => error.to_string(),
    })
}

fn order_of(product: &str, count: u32) -> Order {
    Order { customer: "ada".into(), product: product.into(), count }
}
