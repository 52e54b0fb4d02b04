//! The rules of the shop. Products are actors. Orders and subscriptions are sagas.

mod earlier;
mod order;
mod product;
mod rejection;
mod subscription;
mod tracking;

pub use order::{APPROVAL_CENTS, Order, Receipt, checkout, order};
pub use product::{Add, Delivery, Product, Release, Reserve, StockError};
pub use rejection::Rejection;
pub use subscription::{Subscription, subscription};
pub use tracking::{AddressRefusal, ChangeAddress, Stage, Tracking};

use crate::provider::Provider;
use std::time::Duration;
use vsr_actor::actors::{Effects, workflows::Run};

/// The types of actors that the group stores.
pub type Types = (Product, Run<Order>, Run<Subscription>);

/// The version from which orders and subscriptions are sagas. Groups of earlier releases have version 0 or 1.
pub const SAGAS_SINCE: u32 = 2;

pub const DAY: Duration = Duration::from_secs(24 * 3600);

/// Registers the code of both workflows.
pub fn workflows(provider: Provider) -> Effects {
    Effects::new()
        .workflow(move |input, cx| order(input, cx, provider.clone()))
        .workflow(subscription)
}
