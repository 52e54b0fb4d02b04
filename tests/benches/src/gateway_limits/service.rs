//! The application that this binary is when it runs as a server.

use schemars::JsonSchema;
use serde_json::Value;
use std::{collections::BTreeMap, process::ExitCode, thread::sleep, time::Duration};
use vsr_actor::actors::prelude::*;
use vsr_gateway::Gateway;
use vsr_server::Server;

pub(crate) const NAME: &str = "catalogs";

/// JSON needs six bytes for this one.
pub(super) const ESCAPED: &str = "\u{1}";

/// From here on, all keys are stored with the same size.
const FIRST_PRODUCT: u32 = 1 << 16;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct Catalog {
    text: String,
    prices: BTreeMap<u32, u8>,
}

#[derive(Serialize, Deserialize)]
enum Message {
    Text(String),
    Value(Value),
    FillText(usize),
    FillMap(usize),
}

impl Actor for Catalog {
    const NAME: &str = "catalog";
    type Message = Message;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) {
        match message {
            // Each call changes the state, so that it is replicated.
            Message::Text(_) | Message::Value(_) => self.text = cx.random().to_string(),
            Message::FillText(bytes) => self.text = ESCAPED.repeat(bytes),
            Message::FillMap(count) => {
                self.prices = (FIRST_PRODUCT..).take(count).map(|product| (product, 99)).collect()
            }
        }
    }
}

/// Stands for hashing a password.
fn slow_message((): ()) -> Message {
    sleep(Duration::from_millis(100));
    Message::Text(String::new())
}

/// Parses the command line again, as that of a server.
pub(crate) fn serve() -> ExitCode {
    let gateway = Gateway::new(NAME)
        .call::<Catalog, _>("text", Message::Text)
        .call::<Catalog, _>("value", Message::Value)
        .call::<Catalog, _>("fill-text", Message::FillText)
        .call::<Catalog, _>("fill-map", Message::FillMap)
        .call::<Catalog, _>("slow", slow_message)
        .state::<Catalog>();
    Server::<Actors<Catalog>>::with_actors(NAME, Effects::new()).gateway(gateway).run()
}
