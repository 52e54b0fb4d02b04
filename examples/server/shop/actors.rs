//! The actors of a shop: an order takes an item from the stock, and has a receipt written.

use std::time::Duration;
use vsr_actor::actors::prelude::*;

pub(crate) type Shop = Actors<(Order, Stock)>;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Order {
    item: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum OrderMessage {
    Place { item: String },
    Archive,
}

impl Actor for Order {
    const NAME: &str = "order";
    type Message = OrderMessage;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: OrderMessage) {
        match message {
            OrderMessage::Place { item } => {
                cx.send::<Stock>(&item, StockMessage::Take);
                cx.effect(Receipt { item: item.clone() });
                cx.set_timer("archive", Duration::from_secs(30 * 86_400), OrderMessage::Archive);
                self.item = item;
            }
            OrderMessage::Archive => cx.delete(),
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Stock {
    count: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum StockMessage {
    Add(u64),
    Take,
}

impl Actor for Stock {
    const NAME: &str = "stock";
    type Message = StockMessage;
    type Reply = u64;

    fn handle_commit(&mut self, _cx: &mut ActorContext<Self>, message: StockMessage) -> u64 {
        self.count = match message {
            StockMessage::Add(count) => self.count + count,
            // The panic makes the message a dead letter, which an operator can retry after a delivery.
            StockMessage::Take => self.count.checked_sub(1).expect("sold out"),
        };
        self.count
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) item: String,
}

impl Effect for Receipt {
    const NAME: &str = "receipt";
    type Actor = Order;
    type Output = ();
}
