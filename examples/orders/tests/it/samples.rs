//! The orders and the code that the tests share.

use orders::{domain::*, provider::Provider};
use vsr_actor::actors::workflows::*;

pub(crate) fn of(product: &str, count: u32) -> Order {
    Order { customer: "ada".into(), product: product.into(), count }
}

/// The order's code for tests that replace its steps, so that the provider is never called.
pub(crate) fn mocked(
    input: Order,
    cx: WorkflowContext<Order>,
) -> impl Future<Output = Result<Receipt, WorkflowError>> {
    static UNUSED: std::sync::LazyLock<Provider> = std::sync::LazyLock::new(|| Provider::new(""));
    order(input, cx, UNUSED.clone())
}
