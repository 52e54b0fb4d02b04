//! Structured actors, whose many fields cost more to decode than one text of the same size.

use super::accounts::{Totals, WithTotals, key};
use crate::group::said;
use serde::{Deserialize, Serialize};
use vsr_actor::actors::{Actor, ActorContext, ActorSystem, Actors};
use vsr_benches::callers::Caller;

pub(super) type Carts = Actors<Cart>;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Cart {
    views: u64,
    items: Vec<Item>,
}

#[derive(Serialize, Deserialize)]
struct Item {
    name: String,
    quantity: u32,
    price: u64,
    shipped: bool,
}

impl Item {
    fn new(random: u64) -> Self {
        Self {
            name: format!("product-{}", random % 100_000),
            quantity: 1 + (random % 9) as u32,
            price: (random >> 32) % 50_000,
            shipped: random.is_multiple_of(2),
        }
    }
}

impl Actor for Cart {
    const NAME: &str = "cart";
    /// The number of items to add.
    type Message = u64;
    type Reply = u64;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, new_items: u64) -> u64 {
        self.items.extend((0..new_items).map(|_| Item::new(cx.random())));
        self.views += 1;
        self.views
    }
}

impl WithTotals for Carts {
    const NAME: &str = "carts";

    /// Counts each item as an account, and each view as a deposit.
    fn totals(&self) -> Totals {
        self.iter::<Cart>().fold(Totals::default(), |totals, (_, cart)| {
            Totals::after_deposits(
                totals.accounts + cart.items.len() as u64,
                totals.changes + cart.views,
            )
        })
    }
}

/// Views a random cart, and may add items to it.
#[derive(Clone)]
pub(super) struct Visitor {
    pub(super) system: ActorSystem,
    pub(super) carts: u64,
    pub(super) new_items: u64,
}

impl Caller for Visitor {
    async fn call(&mut self, random: u64) -> Result<(), String> {
        let cart = self.system.actor::<Cart>(key(random % self.carts));
        cart.request(self.new_items).await.map(drop).map_err(said)
    }
}

/// Makes linearizable reads that run no code of the application.
pub(super) struct Onlooker(pub(super) ActorSystem);

impl Caller for Onlooker {
    async fn call(&mut self, _: u64) -> Result<(), String> {
        self.0.actor::<Cart>("missing").exists().await.map(drop).map_err(said)
    }
}
