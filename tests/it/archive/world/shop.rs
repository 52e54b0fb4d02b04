//! Actors with messages, effects and a workflow. One effect and one step run at most once.

use super::{Note, Receiver, SECOND, Subject, subject::VERSION};
use std::time::UNIX_EPOCH;
use vsr_actor::{
    Client, ReplicaBuilder,
    actors::{EffectConfig, prelude::*, workflows::*},
};
use vsr_test_support::Random;

pub(crate) type Shop<const BINARY: u32 = VERSION> = Actors<(Wallet, Run<Order>), BINARY>;

const WALLETS: u64 = 7;

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Wallet {
    pub(crate) notes: Vec<Note>,
    pub(crate) picture: String,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Instruction {
    Note(u64),
    /// Sends a note to the wallet with this key.
    Forward(u64, String),
    Mail(u64),
    Charge(u64),
    Picture(String),
    /// Makes a picture of this many letters, so that a small request has a large result.
    Paint(usize),
    Close,
}

impl Actor for Wallet {
    const NAME: &str = "wallet";
    type Message = Instruction;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, instruction: Instruction) {
        match instruction {
            Instruction::Note(number) => {
                let time = cx.now().duration_since(UNIX_EPOCH).unwrap().as_nanos() as u64;
                self.notes.push(Note { time, number, version: cx.version() });
            }
            Instruction::Forward(number, to) => cx.send::<Self>(to, Instruction::Note(number)),
            Instruction::Mail(number) => cx.effect(Mail(format!("<mail {number}>"))),
            Instruction::Charge(number) => cx.effect(Charge(format!("<charge {number}>"))),
            Instruction::Picture(picture) => self.picture = picture,
            Instruction::Paint(length) => self.picture = letters(length),
            Instruction::Close => cx.delete(),
        }
    }
}

/// They do not repeat, so that no short patch describes them.
fn letters(length: usize) -> String {
    let mut random = Random(length as u64);
    (0..length).map(|_| char::from(b'a' + random.below(26) as u8)).collect()
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Mail(pub(crate) String);

impl Effect for Mail {
    const NAME: &str = "mail";
    type Actor = Wallet;
    type Output = ();

    fn into_message(self, _: Result<(), GaveUp>) -> Option<Instruction> {
        Some(Instruction::Note(0))
    }
}

#[derive(Serialize, Deserialize)]
struct Charge(String);

impl Effect for Charge {
    const NAME: &str = "charge";
    type Actor = Wallet;
    type Output = ();

    fn into_message(self, _: Result<(), GaveUp>) -> Option<Instruction> {
        Some(Instruction::Note(0))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Order;

impl Workflow for Order {
    const NAME: &str = "order";
    type Signal = ();
    type Output = ();
}

async fn order(cx: WorkflowContext<Order>, receiver: Receiver) -> Result<(), WorkflowError> {
    let warehouse = receiver.clone();
    cx.step("reserve", move |attempt| warehouse.take(attempt.key.clone(), attempt)).await?;
    cx.step("pay", move |attempt| receiver.take_once(attempt.key.clone(), attempt)).await
}

fn effects(receiver: &Receiver) -> Effects {
    let repeated = EffectConfig::new().backoff(SECOND / 2, 2 * SECOND);
    let once = EffectConfig::new().backoff(SECOND / 2, 2 * SECOND).at_most_once();
    let [post, bank, shop] = [(); 3].map(|()| receiver.clone());

    Effects::new()
        .on_with(repeated, move |Mail(text), attempt| post.clone().take(text, attempt))
        .on_with(once, move |Charge(text), attempt| bank.clone().take_once(text, attempt))
        .workflow(move |_: Order, cx| order(cx, shop.clone()))
        .step_config::<Order>("reserve", repeated)
        .step_config::<Order>("pay", once)
}

fn wallet_key(number: u64) -> String {
    (number % WALLETS).to_string()
}

impl<const BINARY: u32> Subject for Shop<BINARY> {
    type Earlier = Shop<0>;

    const HAS_EFFECTS: bool = true;

    fn equip(builder: ReplicaBuilder<Self>, receiver: &Receiver) -> ReplicaBuilder<Self> {
        builder.effects(effects(receiver))
    }

    async fn call(client: Client<Self>, number: u64) -> bool {
        let system = ActorSystem::new(client);
        let instruction = match number % 12 {
            0 => return system.workflow(number.to_string()).start(Order).await.is_ok(),
            1 | 7 => Instruction::Mail(number),
            4 => Instruction::Charge(number),
            9 => Instruction::Forward(number, wallet_key(number + 1)),
            _ => Instruction::Note(number),
        };
        system.actor::<Wallet>(wallet_key(number)).request(instruction).await.is_ok()
    }

    fn effects_of(number: u64) -> usize {
        match number % 12 {
            0 => 2,
            1 | 4 | 7 => 1,
            _ => 0,
        }
    }

    fn notes(&self) -> Vec<Note> {
        let mut notes: Vec<_> =
            self.iter::<Wallet>().flat_map(|(_, wallet)| wallet.notes).collect();
        notes.sort();
        notes
    }

    fn unfinished(&self) -> u64 {
        let stats = self.stats();
        stats.pending_effects - stats.failed_effects
    }

    async fn resume(client: Client<Self>) {
        ActorSystem::new(client).resume_effects().await.unwrap();
    }
}
