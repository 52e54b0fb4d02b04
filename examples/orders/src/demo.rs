//! Places some orders, so that the live page has workflows to show.

use crate::domain::{Order, Product, Stock, Subscription};
use std::error::Error;
use vsr_actor::actors::ActorSystem;

/// Runs three replicas and the mock in this process, and places some orders. This is the default command.
#[derive(clap::Args)]
pub(crate) struct Demo {}

pub(crate) async fn place_orders(shop: ActorSystem) -> Result<String, Box<dyn Error>> {
    println!(
        "Placing some orders. The mock provider fails some charges once, so expect a warning and a retry."
    );
    for (product, count, cents) in [("pen", 500, 250), ("desk", 10, 40_000)] {
        let product = shop.actor::<Product>(product).with_idempotency_key("first delivery");
        product.request(Stock::Add { count, cents }).await??;
    }
    let (mut lines, of) =
        (Vec::new(), |product: &str, count| Order { customer: "ada".into(), product: product.into(), count });
    for (key, order) in [("1", of("pen", 2)), ("2", of("desk", 3)), ("3", of("desk", 11))] {
        let workflow = shop.workflow::<Order>(key);
        workflow.start(order.clone()).await?;
        let result = workflow.result().await?.map_or_else(|error| error.to_string(), |_| "shipped".into());
        lines.push(format!("order {key}, {} of {}: {result}", order.count, order.product));
    }
    shop.workflow::<Order>("4").start(of("desk", 1)).await?;
    lines.push("order 4, 1 of desk: waits for approval. Look it up on the live page, or approve it:".into());
    lines.push(r#"  orders actors send order 4 '{"Signal": true}'"#.into());
    shop.workflow::<Subscription>("ada").start(Subscription { order: of("pen", 1), months: 12 }).await?;
    lines.push("subscription ada: orders a pen every 30 days".into());
    Ok(lines.join("\n"))
}
