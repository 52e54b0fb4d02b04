//! Actors and workflows on three replicas in memory, on one thread, with a fixed seed and a paused clock.

use std::{error::Error, time::Duration};
use tokio::{task::JoinSet, time::sleep};
use vsr_actor::actors::{
    prelude::*,
    workflows::{
        Run, Workflow, WorkflowContext, WorkflowError,
        saga::{Aborted, Saga, step},
    },
};

const CALLERS: u64 = 64;
const ACCOUNTS: u64 = 512;

type Bank = Actors<(Account, Savings, Run<Order>, Current)>;
type Outcome = Result<(), Box<dyn Error + Send + Sync>>;

/// One operation.
#[derive(Clone, Copy)]
pub(super) enum Work {
    Call { items: u64 },
    Keyed,
    Create,
    Invoke,
    Transfer,
    Tell,
    Transaction,
    Effect,
    Workflow,
    Run,
    Undo,
    Saga,
}

#[derive(Default, Serialize, Deserialize)]
struct Account {
    received: u64,
    sent: u64,
    items: Vec<Item>,
}

#[derive(Serialize, Deserialize)]
struct Item {
    product: String,
    quantity: u64,
    cents: u64,
    is_shipped: bool,
}

impl Item {
    fn new(number: u64) -> Self {
        Self {
            product: format!("product-{number}"),
            quantity: 2,
            cents: 1000 + number,
            is_shipped: false,
        }
    }
}

#[derive(Serialize, Deserialize)]
enum Message {
    Open { items: u64 },
    Deposit,
    Transfer { to: String },
    Collect,
}

impl Actor for Account {
    const NAME: &str = "account";
    type Message = Message;
    type Reply = u64;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> u64 {
        match message {
            Message::Open { items } => self.items = (0..items).map(Item::new).collect(),
            Message::Deposit => self.received += 1,
            Message::Transfer { to } => {
                self.sent += 1;
                cx.send::<Self>(to, Message::Deposit);
            }
            Message::Collect => cx.effect(Charge),
        }
        self.received
    }
}

/// An account with methods. Its name is as long, because each call carries it.
#[derive(Default, Serialize, Deserialize)]
struct Savings {
    received: u64,
    sent: u64,
    items: Vec<Item>,
}

#[vsr_actor::actor(name = "savings")]
impl Savings {
    #[message]
    fn open(&mut self) {}

    /// It is stored like `Message::Deposit`.
    #[message(positional)]
    fn deposit(&mut self) -> u64 {
        self.received += 1;
        self.received
    }
}

/// An account that transfers with `tell`, or in a transaction.
#[derive(Default, Serialize, Deserialize)]
struct Current {
    received: u64,
    sent: u64,
}

#[vsr_actor::actor(name = "current")]
impl Current {
    #[message]
    fn remit(&mut self, cx: &mut ActorContext<Self>, to: String, cents: u64) -> Result<(), String> {
        self.sent = self.sent.checked_add(cents).ok_or("too much money")?;
        cx.tell(to, Credit { cents });
        Ok(())
    }

    #[message]
    fn credit(&mut self, cents: u64) {
        self.received += cents;
    }

    #[transaction]
    fn spend(&mut self, tx: &mut Transaction<Self>, to: String, cents: u64) -> Result<(), String> {
        self.sent = self.sent.checked_add(cents).ok_or("too much money")?;
        tx.invoke(to, Accept { cents })
    }

    #[transaction]
    fn accept(&mut self, cents: u64) -> Result<(), String> {
        self.received = self.received.checked_add(cents).ok_or("too much money")?;
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Charge;

impl Effect for Charge {
    const NAME: &str = "charge";
    type Actor = Account;
    type Output = ();

    fn into_message(self, result: Result<(), GaveUp>) -> Option<Message> {
        result.ok().map(|()| Message::Deposit)
    }
}

#[derive(Serialize, Deserialize)]
struct Order(u64);

impl Workflow for Order {
    const NAME: &str = "order";
    type Signal = ();
    type Output = u64;
}

async fn order(Order(mut value): Order, cx: WorkflowContext<Order>) -> Result<u64, WorkflowError> {
    for name in ["reserve", "charge", "ship"] {
        value = cx.step(name, async move |_| Ok(value + 1)).await?;
    }
    Ok(value)
}

async fn post(value: u64, _: Attempt) -> Result<u64, EffectError> {
    Ok(value + 1)
}

#[expect(deprecated, reason = "a saga is compared with this")]
async fn order_with_undo(
    Order(mut value): Order,
    cx: WorkflowContext<Order>,
) -> Result<u64, WorkflowError> {
    for name in ["reserve", "charge"] {
        value = cx
            .step_with(name, value, post)
            .undo(&cx, move |cx, _| cx.step_with("undo", value, post))
            .await?;
    }
    value = cx.step_with("ship", value, post).await?;
    cx.commit();
    Ok(value)
}

async fn order_as_saga(Order(mut value): Order, mut cx: Saga<Order>) -> Result<u64, Aborted> {
    for name in ["reserve", "charge"] {
        value = cx
            .undoable(step(name, value, post).done(), |value| step("undo", value, post).done())
            .await?;
    }
    cx.irreversible(step("ship", value, post).done()).await
}

pub(super) fn run(work: Work, operations: u64) -> Result<(), String> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
    let runtime = runtime.map_err(|error| format!("no runtime: {error}"))?;
    runtime.block_on(load(work, operations)).map_err(|error| error.to_string())
}

async fn load(work: Work, operations: u64) -> Outcome {
    let cluster = Cluster::builder(3, Bank::default).seed(1).start().await?;
    let effects = Effects::new().on(async |_: Charge, _| Ok(()));
    let effects = match work {
        Work::Undo => effects.workflow(order_with_undo),
        Work::Saga => effects.saga(order_as_saga),
        _ => effects.workflow(order),
    };
    tokio::spawn(effects.run_in(&cluster));
    let system = ActorSystem::new(cluster.client());

    // Each replica reads all actors once when it has become ready. That belongs to the start, so it must come before the work.
    sleep(Duration::from_secs(1)).await;

    let items = if let Work::Call { items } = work { items } else { 0 };
    for number in 0..ACCOUNTS {
        let key = account_key(number);
        match work {
            Work::Tell | Work::Transaction => system.actor(key).invoke(Credit { cents: 0 }).await?,
            Work::Invoke => system.actor(key).invoke(Open).await?,
            _ => _ = system.actor::<Account>(key).request(Message::Open { items }).await?,
        }
    }

    let mut callers = JoinSet::new();
    for caller in 0..CALLERS {
        callers.spawn(call(system.clone(), work, (caller..operations).step_by(CALLERS as usize)));
    }
    callers.join_all().await.into_iter().collect::<Outcome>()?;

    // The paused clock advances only when all effects and messages are done.
    sleep(Duration::from_secs(1)).await;
    let finished = cluster.client().read_linearizable(finished_operations).await?;
    if finished != operations {
        return Err(format!("{finished} of {operations} operations have finished").into());
    }
    Ok(cluster.shutdown().await?)
}

async fn call(system: ActorSystem, work: Work, numbers: impl Iterator<Item = u64>) -> Outcome {
    for number in numbers {
        let message = match work {
            Work::Call { .. } => Message::Deposit,
            Work::Transfer => Message::Transfer { to: payee_key(number) },
            Work::Effect => Message::Collect,
            Work::Keyed => {
                let account = system.actor::<Account>(account_key(number));
                account.with_idempotency_key(unique_key(number)).request(Message::Deposit).await?;
                continue;
            }
            Work::Create => {
                system.actor::<Account>(unique_key(number)).request(Message::Deposit).await?;
                continue;
            }
            Work::Invoke => {
                system.actor(account_key(number)).invoke(Deposit).await?;
                continue;
            }
            Work::Tell => {
                let transfer = Remit { to: payee_key(number), cents: 1 };
                system.actor(account_key(number)).invoke(transfer).await??;
                continue;
            }
            Work::Transaction => {
                let transfer = Spend { to: payee_key(number), cents: 1 };
                system.actor(account_key(number)).invoke(transfer).await??;
                continue;
            }
            Work::Run => {
                system.workflow(number.to_string()).run(Order(number)).await??;
                continue;
            }
            Work::Workflow | Work::Undo | Work::Saga => {
                let workflow = system.workflow(number.to_string());
                workflow.start(Order(number)).await?;
                workflow.result().await??;
                continue;
            }
        };
        system.actor::<Account>(account_key(number)).request(message).await?;
    }
    Ok(())
}

fn account_key(number: u64) -> String {
    (number % ACCOUNTS).to_string()
}

fn payee_key(number: u64) -> String {
    account_key(number + ACCOUNTS / 2)
}

/// Returns a key that is as long as a UUID, and as unordered.
fn unique_key(number: u64) -> String {
    format!("{:016x}{number:020}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

fn finished_operations(bank: &Bank) -> u64 {
    let deposits: u64 = bank.iter::<Account>().map(|(_, account)| account.received).sum();
    let saved: u64 = bank.iter::<Savings>().map(|(_, savings)| savings.received).sum();
    let credited: u64 = bank.iter::<Current>().map(|(_, current)| current.received).sum();
    deposits + saved + credited + bank.stats().workflows[Order::NAME].completed
}
