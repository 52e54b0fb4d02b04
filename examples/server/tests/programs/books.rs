//! A bank with awkward values and names, for the tests of exports, imports and the operators' records.

use std::{collections::BTreeMap, env, path::Path, time::Duration};
use vsr_server::prelude::*;

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cents: i128,
    highest: u64,
    name: Name,
}

/// A process with the variable `UNREADABLE_NAME` cannot decode that name, as if its type had changed.
#[derive(Default, Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Name(String);

impl TryFrom<String> for Name {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        let is_unreadable = env::var("UNREADABLE_NAME").is_ok_and(|other| other == name);
        if is_unreadable { Err("this name is unreadable") } else { Ok(Self(name)) }
    }
}

#[actor(name = "account")]
impl Account {
    #[message]
    fn open(&mut self, name: String, cents: i128, highest: u64) {
        *self = Self { cents, highest, name: Name(name) };
    }

    #[message]
    fn add(&mut self, cents: i128) {
        self.cents = self.cents.checked_add(cents).expect("too much money");
    }

    /// The order of these shows in the name.
    #[message]
    fn append(&mut self, text: String) {
        self.name.0 += &text;
    }

    #[transaction]
    fn pay(&mut self, tx: &mut Transaction<Self>, to: String, cents: i128) -> Result<(), String> {
        if cents > self.cents {
            return Err("not covered".into());
        }

        self.cents -= cents;
        tx.invoke(to, Add { cents });
        Ok(())
    }

    /// Unlike `pay`, this leaves the money in a message for a while.
    #[message]
    fn post(&mut self, cx: &mut ActorContext<Self>, to: String, cents: i128) {
        self.cents -= cents;
        cx.send::<Self>(to, Add { cents }.into());
    }

    /// Returns once the test has created the file `online`.
    #[message]
    fn linger(&mut self) {
        while call_outside().is_err() {
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    #[message]
    fn notify(&mut self, cx: &mut ActorContext<Self>) {
        cx.effect(Mail);
    }
}

#[derive(Serialize, Deserialize)]
struct Mail;

impl Effect for Mail {
    const NAME: &str = "mail";
    type Actor = Account;
    type Output = ();
}

/// The outside world works while the file `online` exists.
fn call_outside() -> Result<(), EffectError> {
    if Path::new("online").exists() { Ok(()) } else { Err("offline".into()) }
}

/// JSON has no keys for this map.
type Cells = BTreeMap<(u8, u8), bool>;

#[derive(Default, Serialize, Deserialize)]
struct Grid {
    cells: Cells,
}

#[actor(name = "../grid")]
impl Grid {
    #[message]
    fn mark(&mut self) -> Result<Cells, Cells> {
        let is_new = self.cells.insert((1, 2), true).is_none();
        if is_new { Ok(self.cells.clone()) } else { Err(self.cells.clone()) }
    }
}

#[derive(Serialize, Deserialize)]
struct Payout {
    cents: i128,
}

#[derive(Default, Serialize, Deserialize)]
struct Booked {
    cents: i128,
}

#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[error("declined")]
struct Declined;

impl FailureReason for Declined {
    const REASON: &str = "declined";
}

#[saga(name = "payout", signal = String, state = Booked)]
impl Payout {
    async fn run(self, mut cx: Saga<Self>) -> Result<i128, Aborted> {
        cx.state(|booked| booked.cents = -self.cents);
        cx.signal(Duration::from_secs(3600)).await?;

        let wire = async |(), _| call_outside().map(|()| Ok::<_, Declined>("receipt".to_owned()));
        cx.irreversible(step("wire", (), wire)).await?;
        Ok(self.cents)
    }
}

/// It expires as soon as it has ended.
#[derive(Serialize, Deserialize)]
struct Refund {
    cents: i128,
}

#[saga(name = "refund", signal = bool)]
impl Refund {
    const RETENTION: Duration = Duration::from_millis(1);

    async fn run(self, cx: Saga<Self>) -> Result<i128, Aborted> {
        cx.signal(Duration::from_secs(3600)).await?;
        Ok(self.cents)
    }
}

type Books = Actors<(Account, Grid, Run<Payout>, Run<Refund>)>;

fn main() -> std::process::ExitCode {
    let effects = Books::workflows(()).on(async |Mail, _| call_outside());
    Server::<Books>::with_actors("books", effects)
        .route("/own", async |_, _| Ok(String::new()))
        .run()
}
