//! Fields that only one release has: removed ones across a rollback, and a new one that looks empty.

use crate::{
    SECOND, V1, V2,
    group::{Exit, FOUNDERS, MixedGroup},
};
use std::collections::BTreeMap;
use tokio::time::sleep;
use vsr_actor::actors::prelude::*;

fn yes() -> bool {
    true
}

#[derive(Debug, Serialize, Deserialize)]
struct OldLine {
    product: u64,
    #[serde(default = "yes")]
    is_billed: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct OldCart {
    lines: Vec<OldLine>,
    #[serde(default = "yes")]
    sends_mail: bool,
}

impl Actor for OldCart {
    const NAME: &str = "cart";
    type Message = u64;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, product: u64) {
        self.lines.push(OldLine { product, is_billed: false });
    }
}

#[derive(Serialize, Deserialize)]
struct NewLine {
    product: u64,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct NewCart {
    lines: Vec<NewLine>,
}

impl Actor for NewCart {
    const NAME: &str = "cart";
    type Message = u64;
    type Reply = ();

    /// Changes a line as well as the length, so that the old and the new lines are hard to match.
    fn handle_commit(&mut self, _: &mut ActorContext<Self>, product: u64) {
        self.lines[0].product += 10;
        self.lines.push(NewLine { product });
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_keeps_false_in_a_removed_field_whose_default_is_true() {
    let mut group = MixedGroup::founded_by(V1).await;
    for product in [1, 2] {
        group.actor::<OldCart>("ada").request(product).await.unwrap();
    }

    group.try_out(V2).await;
    let outcome = group.actor::<NewCart>("ada").request(99).await;

    group.deploy(V1).await.expect("the active version starts");
    let cart = group.state::<OldCart>("ada").await;
    assert!(!cart.sends_mail && !cart.lines[1].is_billed, "{cart:?} after {outcome:?}");
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct OldCustomer {
    visits: u64,
    #[serde(default)]
    fax: String,
}

impl Actor for OldCustomer {
    const NAME: &str = "customer";
    type Message = Option<String>;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, fax: Option<String>) {
        self.visits += 1;
        if let Some(fax) = fax {
            self.fax = fax;
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct NewCustomer {
    visits: u64,
    #[serde(default)]
    email: Option<String>,
}

impl Actor for NewCustomer {
    const NAME: &str = "customer";
    type Message = Option<String>;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, email: Option<String>) {
        self.visits += 1;
        self.email = email;
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_with_a_removed_field_serves_after_a_rollback_and_a_second_deploy() {
    let mut group = MixedGroup::founded_by(V1).await;
    group.actor::<OldCustomer>("ada").request(Some("555-0100".into())).await.unwrap();

    group.try_out(V2).await;
    group.actor::<NewCustomer>("ada").request(None).await.unwrap();

    // This stores `fax` again, beside the new release's `email`.
    group.deploy(V1).await.expect("the active version starts");
    group.actor::<OldCustomer>("ada").request(None).await.unwrap();

    group.deploy(V2).await.unwrap();
    sleep(60 * SECOND).await;
    assert_eq!(group.active_version(), 2);

    group
        .actor::<NewCustomer>("ada")
        .request(None)
        .await
        .expect("the active version may drop `fax`");
    assert_eq!(group.state::<NewCustomer>("ada").await.visits, 4);
}

const FULL_PRICE: u64 = 10_000;

#[derive(Serialize, Deserialize)]
pub(crate) struct OldRefund {
    returned: BTreeMap<String, u64>,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct OldTill {
    refunded: u64,
}

impl Actor for OldTill {
    const NAME: &str = "till";
    type Message = OldRefund;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, _: OldRefund) {
        self.refunded += FULL_PRICE;
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct NewRefund {
    returned: BTreeMap<String, u64>,
    /// Its name must sort behind `returned`, so that the other zeros come first.
    #[serde(default)]
    total: Option<u64>,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct NewTill {
    refunded: u64,
}

impl Actor for NewTill {
    const NAME: &str = "till";
    type Message = NewRefund;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, refund: NewRefund) {
        self.refunded += refund.total.unwrap_or(FULL_PRICE);
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_primary_does_not_drop_some_zero_behind_many_other_zeros() {
    let mut group = MixedGroup::founded_by(V1).await;
    group.restart(FOUNDERS[2], V2, Exit::Graceful).await.unwrap();

    let returned = (0..40).map(|product| (format!("product-{product}"), 0)).collect();
    let till = group.through(FOUNDERS[2]).actor::<NewTill>("main");
    let outcome = till.request(NewRefund { returned, total: Some(0) }).await;

    group.deploy(V2).await.unwrap();
    assert_eq!(group.state::<NewTill>("main").await.refunded, 0, "{outcome:?}");
}
