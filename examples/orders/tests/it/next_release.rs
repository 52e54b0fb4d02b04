//! A later release, which screens each order first. With the variable `CARELESS`, it forgets to guard that change.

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
    order(input, cx, provider).await
}

fn main() -> std::process::ExitCode {
    let code = |provider: Provider| {
        Effects::new().workflow(move |input, cx| screened(input, cx, provider.clone())).workflow(subscription)
    };
    orders::server::<1>(code).run()
}
