//! A later release, which screens each order first and sends an invoice last. With the variable `CARELESS`, it forgets to
//! guard the screening.

use orders::{domain::*, provider::Provider};
use vsr_actor::actors::{
    Effects,
    workflows::{
        WorkflowContext, WorkflowError,
        saga::{Aborted, Saga, step},
    },
};

const VERSION: u32 = 3;

fn is_careless() -> bool {
    std::env::var_os("CARELESS").is_some()
}

async fn screened(
    input: Order,
    cx: WorkflowContext<Order>,
    provider: Provider,
) -> Result<Receipt, WorkflowError> {
    if cx.version() >= SAGAS_SINCE {
        return cx.saga(input, |input, cx| screened_saga(input, cx, provider)).await;
    }

    if is_careless() {
        let screener = provider.clone();
        cx.step("screen", move |attempt| screener.post("screenings", attempt, 0)).await?;
    }
    order(input, cx, provider).await
}

async fn screened_saga(
    input: Order,
    mut cx: Saga<Order>,
    provider: Provider,
) -> Result<Receipt, Aborted> {
    let post = |name, path, cents| {
        let provider = provider.clone();
        step(name, (), move |(), attempt| provider.post(path, attempt, cents))
    };

    if cx.version() >= VERSION || is_careless() {
        cx.independent(post("screen", "screenings", 0)).await?;
    }
    let receipt = checkout(input, &mut cx, provider.clone()).await?;
    if cx.version() >= VERSION {
        _ = cx.independent(post("invoice", "invoices", receipt.cents)).catch().await?;
    }
    Ok(receipt)
}

fn main() -> std::process::ExitCode {
    let code = |provider: Provider| {
        Effects::new()
            .workflow(move |input, cx| screened(input, cx, provider.clone()))
            .workflow(subscription)
    };
    orders::server::<VERSION>(code).run()
}
