//! The actor of these tests.

use futures_util::{StreamExt, stream};
use std::{ops::Range, time::Duration};
use vsr_actor::actors::{
    ActorRef,
    prelude::*,
    reads::{Index, Reads},
};

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Order {
    pub(super) text: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Command {
    Store(String),
    Append(String),
    /// Makes a large state from a small entry in the log.
    Fill(usize),
    Delete,
    Remind(Duration),
    CancelReminder,
}

impl Actor for Order {
    const NAME: &str = "order";
    type Message = Command;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, command: Command) {
        match command {
            Command::Store(text) => self.text = text,
            Command::Append(text) => self.text += &text,
            Command::Fill(bytes) => self.text = "x".repeat(bytes),
            Command::Delete => cx.delete(),
            Command::Remind(delay) => {
                cx.set_timer("reminder", delay, Command::Store("reminded".into()))
            }
            Command::CancelReminder => cx.cancel_timer("reminder"),
        }
    }

    fn reads() -> Reads<Self> {
        Reads::new().index::<Unpaid>()
    }
}

pub(super) struct Unpaid;

impl Index for Unpaid {
    const NAME: &str = "unpaid";
    type Actor = Order;
    type Key = String;

    fn keys(key: &str, order: &Order) -> impl IntoIterator<Item = String> {
        (order.text == "unpaid").then(|| key[..6].to_owned())
    }
}

/// The keys are long, so that a few thousand deleted timers or index entries fill many blocks.
pub(super) fn order(system: &ActorSystem, number: u32) -> ActorRef<Order> {
    system.actor(format!("{number:06}-{}", "k".repeat(300)))
}

pub(super) async fn text_of(system: &ActorSystem, number: u32) -> String {
    order(system, number).state().await.unwrap().0.text
}

pub(super) async fn send_to_each(system: &ActorSystem, numbers: Range<u32>, command: Command) {
    let command = &command;
    let send =
        |number| async move { order(system, number).request(command.clone()).await.unwrap() };
    stream::iter(numbers).for_each_concurrent(64, send).await;
}
