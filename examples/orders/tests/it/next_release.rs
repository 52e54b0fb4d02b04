//! A later release, which screens each order first and sends an invoice last. With the variable `CARELESS`, it forgets to
//! guard the screening.

use orders::{domain::*, provider::Provider};
use vsr_actor::actors::{
    Effects,
    workflows::{WorkflowContext, WorkflowError},
};

async fn screened(
    input: Order,
    cx: WorkflowContext<Order>,
    provider: Provider,
) -> Result<Receipt, WorkflowError> {
    if cx.version() >= 1 || std::env::var_os("CARELESS").is_some() {
        let screener = provider.clone();
        cx.step("screen", move |attempt| screener.post("screenings", attempt, 0)).await?;
    }
    let receipt = order(input, cx.clone(), provider.clone()).await?;

    // Without the order's commit, a cancellation during the shipment would fail this step, and cause a refund.
    if cx.version() >= 1 {
        cx.step_with("invoice", receipt.cents, move |cents, attempt| {
            provider.post("invoices", attempt, cents)
        })
        .await?;
    }
    Ok(receipt)
}

fn main() -> std::process::ExitCode {
    let code = |provider: Provider| {
        Effects::new()
            .workflow(move |input, cx| screened(input, cx, provider.clone()))
            .workflow(subscription)
    };
    orders::server::<1>(code).run()
}
