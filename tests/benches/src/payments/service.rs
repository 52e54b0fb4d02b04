//! The bank as a server. Its admin port has the routes through which the benchmark prepares, loads and checks it.

use super::{
    callers::{self, LocalCaller},
    workload::{Books, Load, OPENING_CENTS, Outcome},
};
use crate::{actors::bulk::call_each, group::said};
use schemars::JsonSchema;
use std::{collections::HashMap, process::ExitCode, sync::OnceLock, time::Duration};
use vsr_actor::{Handle, actors::prelude::*};
use vsr_gateway::Gateway;
use vsr_server::Server;

pub(crate) const NAME: &str = "payments";

/// The key of the account that gets the fees.
const FEES: &str = "fees";

/// An admin route must answer within this time.
const ROUTE_DEADLINE: Duration = Duration::from_secs(60);

/// Set once the callers in this process have stopped.
static OUTCOME: OnceLock<Result<Outcome, String>> = OnceLock::new();

type Bank = Actors<(Account, Payment)>;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Account {
    cents: i64,
}

#[vsr_actor::actor(name = "account")]
impl Account {
    #[message]
    fn open(&mut self) {
        self.cents = OPENING_CENTS;
    }

    #[transaction]
    fn add(&mut self, cents: i64) -> Result<(), String> {
        let sum = self.cents.checked_add(cents).filter(|sum| *sum >= 0);
        self.cents = sum.ok_or("not enough money")?;
        Ok(())
    }
}

/// Its key is the payment's id.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Payment {
    payer: String,
    payee: String,
    cents: i64,
    fee: i64,
}

#[vsr_actor::actor(name = "payment", derive(JsonSchema))]
impl Payment {
    #[transaction]
    pub(super) fn post(
        &mut self,
        tx: &mut Transaction<Self>,
        payer: String,
        payee: String,
        cents: i64,
        fee: i64,
    ) -> Result<(), String> {
        if self.cents != 0 {
            return Err("already posted".into());
        }

        tx.invoke(&payer, Add { cents: -cents - fee })?;
        tx.invoke(&payee, Add { cents })?;
        if fee > 0 {
            tx.invoke(FEES, Add { cents: fee })?;
        }

        *self = Self { payer, payee, cents, fee };
        Ok(())
    }
}

/// Parses the command line again, as that of a server.
pub(crate) fn serve() -> ExitCode {
    Server::<Bank>::with_actors(NAME, Effects::new())
        .gateway(Gateway::new(NAME).strict().try_invoke::<Post>())
        .route("/open", open_accounts)
        .route("/start", start_callers)
        .route("/outcome", async |_, _| serde_json::to_string(&OUTCOME.get()).map_err(said))
        .route("/books", read_books)
        .run()
}

async fn open_accounts(replica: Handle<Bank>, load: String) -> Result<String, String> {
    let load: Load = serde_json::from_str(&load).map_err(said)?;
    let system = ActorSystem::new(replica.client());

    let open = async |system: ActorSystem, number: u64| {
        system.actor::<Account>(number.to_string()).invoke(Open).await
    };
    call_each(&system, 0..load.accounts, open).await.map_err(said)?;
    system.actor::<Account>(FEES).invoke(Open).await.map_err(said)?;
    Ok("null".to_owned())
}

/// The callers run for longer than a route may take.
async fn start_callers(replica: Handle<Bank>, load: String) -> Result<String, String> {
    let load: Load = serde_json::from_str(&load).map_err(said)?;
    let caller = LocalCaller { system: ActorSystem::new(replica.client()), load };

    let callers = vec![caller; load.callers.into()];
    tokio::spawn(async move { OUTCOME.set(callers::run(callers, load.time).await).is_ok() });
    Ok("null".to_owned())
}

/// Reads this replica's own copy.
async fn read_books(replica: Handle<Bank>, _: String) -> Result<String, String> {
    let client = replica.client().with_deadline(ROUTE_DEADLINE);
    let books = client.read_stale(books_of).await.map_err(said)?.value;
    serde_json::to_string(&books).map_err(said)
}

fn books_of(bank: &Bank) -> Books {
    let mut changes = HashMap::<String, i64>::new();
    let mut books = Books::default();
    for (_, Payment { payer, payee, cents, fee }) in bank.iter::<Payment>() {
        *changes.entry(payer).or_default() -= cents + fee;
        *changes.entry(payee).or_default() += cents;
        *changes.entry(FEES.to_owned()).or_default() += fee;
        books.payments += 1;
        books.cents += cents;
        books.fees += fee;
    }

    let correct = bank.iter::<Account>().filter(|(key, account)| {
        account.cents == OPENING_CENTS + changes.get(&key[..]).unwrap_or(&0)
    });
    Books { correct_accounts: correct.count() as u64, ..books }
}
