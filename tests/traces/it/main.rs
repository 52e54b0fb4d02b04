//! The context of log lines, with and without the feature `opentelemetry`, and the traces that the feature adds.

mod context;
#[cfg(all(unix, feature = "opentelemetry"))]
mod export;
mod log;
mod replays;
#[cfg(unix)]
mod server;
#[cfg(feature = "opentelemetry")]
mod spans;
#[cfg(feature = "opentelemetry")]
mod traces;

use bank::*;
use tokio::time::sleep;
use vsr_actor::{
    Config,
    actors::{Effects, workflows::WorkflowRef},
};

type Group = vsr_test_group::Group<Types>;

async fn start(effects: Effects) -> Group {
    let mut config = Config::default();
    config.seed = Some(7);

    let mut group = Group::start(3, config).await;
    group.deploy(effects);
    group
}

async fn begin_payment(group: &Group) -> WorkflowRef<Payment> {
    let payment = group.system.workflow("p1");
    payment.start(Payment { card: SECRET.into() }).await.unwrap();
    payment
}

/// Lets a payment charge under one primary, and refund under the next.
async fn refund_after_failover(group: &mut Group, payment: WorkflowRef<Payment>) {
    sleep(MINUTE).await;
    group.crash_primary().await;
    group.deploy(effects());

    payment.signal(()).await.unwrap();
    payment.result().await.unwrap().unwrap_err();
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is missing from {text:?}");
}
