//! The workload: orders with ascending ids, which leave every kind of dead record behind.

use crate::actors::bulk::noise;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use vsr_actor::actors::{
    Actor, ActorContext, ActorError, ActorRef, ActorSystem, Actors, Publish,
    reads::{Index, Reads},
    workflows::{Run, Workflow, WorkflowContext, WorkflowError},
};

pub(super) const DAY: Duration = Duration::from_secs(24 * 3600);

/// An order is paid after a day, and deleted this many days later.
pub(super) const KEPT_DAYS: u32 = 11;

/// The size of an order, in values. An event, a stored reply and the result of a workflow have one each.
const ORDER_VALUES: usize = 4;

pub(super) type Shop = Actors<(Order, Run<Shipment>)>;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Order {
    items: String,
    is_unpaid: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Message {
    Place { value_bytes: usize },
    Pay,
    Show,
    Delete,
}

impl Order {
    fn summary(&self) -> String {
        self.items[..self.items.len() / ORDER_VALUES].into()
    }
}

impl Actor for Order {
    const NAME: &str = "order";
    type Message = Message;
    type Reply = String;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> String {
        match message {
            Message::Place { value_bytes } => {
                *self =
                    Self { items: noise(cx.random(), ORDER_VALUES * value_bytes), is_unpaid: true };
                cx.set_timer("deadline", 30 * DAY, Message::Delete);
            }
            Message::Pay => {
                self.is_unpaid = false;
                cx.cancel_timer("deadline");
                cx.set_timer("retention", KEPT_DAYS * DAY, Message::Delete);
                cx.publish(self.summary());
            }
            Message::Show => {}
            Message::Delete => cx.delete(),
        }
        self.summary()
    }

    fn reads() -> Reads<Self> {
        Reads::new().index::<Unpaid>()
    }
}

impl Publish for Order {
    type Event = String;
}

pub(super) struct Unpaid;

impl Index for Unpaid {
    const NAME: &str = "unpaid";
    type Actor = Order;
    type Key = String;

    fn keys(key: &str, order: &Order) -> impl IntoIterator<Item = String> {
        order.is_unpaid.then(|| key.into())
    }
}

/// It expires a day after its end.
#[derive(Serialize, Deserialize)]
pub(super) struct Shipment {
    order: u64,
    label_bytes: usize,
}

impl Workflow for Shipment {
    const NAME: &str = "shipment";
    type Signal = ();
    type Output = String;
}

pub(super) async fn ship(
    shipment: Shipment,
    cx: WorkflowContext<Shipment>,
) -> Result<String, WorkflowError> {
    let Shipment { order, label_bytes } = shipment;
    let parcel = cx.step("book", async move |_| Ok(order)).await?;
    Ok(noise(parcel, label_bytes))
}

pub(super) fn key(number: u64) -> String {
    format!("order-{number:012}")
}

pub(super) fn order(system: &ActorSystem, number: u64) -> ActorRef<Order> {
    system.actor(key(number))
}

pub(super) async fn place(
    system: ActorSystem,
    number: u64,
    value_bytes: usize,
) -> Result<(), ActorError> {
    order(&system, number).request(Message::Place { value_bytes }).await.map(drop)
}

pub(super) async fn pay(system: ActorSystem, number: u64) -> Result<(), ActorError> {
    let receipt = order(&system, number).with_idempotency_key("pay").request(Message::Pay).await?;

    let shipment = Shipment { order: number, label_bytes: receipt.len() };
    system.workflow::<Shipment>(key(number)).start(shipment).await.map(drop)
}
