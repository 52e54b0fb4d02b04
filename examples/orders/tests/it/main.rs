//! Tests of the order service: alone, in the simulation, and as real processes.

#[cfg(unix)]
mod browser;
#[cfg(unix)]
mod chaos;
#[cfg(unix)]
mod commands;
#[cfg(unix)]
mod deployment;
#[cfg(unix)]
mod feed;
#[cfg(unix)]
mod gateway;
#[cfg(unix)]
mod load;
#[cfg(unix)]
mod openapi;
#[cfg(unix)]
mod operator;
#[cfg(unix)]
mod outage;
#[cfg(unix)]
mod ports;
#[cfg(unix)]
mod questions;
#[cfg(unix)]
mod recovery;
#[cfg(unix)]
mod released;
#[cfg(unix)]
mod shop;
mod simulation;
#[cfg(unix)]
mod tracking;
mod unit;
#[cfg(unix)]
mod upgrade;

use orders::{domain::*, provider::Provider};
use vsr_actor::actors::workflows::*;

fn of(product: &str, count: u32) -> Order {
    Order { customer: "ada".into(), product: product.into(), count }
}

/// The order's code for tests that replace its steps, so that the provider is never called.
fn mocked(
    input: Order,
    cx: WorkflowContext<Order>,
) -> impl Future<Output = Result<Receipt, WorkflowError>> {
    static UNUSED: std::sync::LazyLock<Provider> = std::sync::LazyLock::new(|| Provider::new(""));
    order(input, cx, UNUSED.clone())
}
