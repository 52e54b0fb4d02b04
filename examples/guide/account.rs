use vsr_server::{prelude::*, vsr_actor::actors::Transaction};

#[derive(Default, Serialize, Deserialize)]
pub struct Account {
    pub cents: u64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema, thiserror::Error)]
pub enum Refused {
    #[error("not enough money")]
    NotCovered,
    #[error("too much money")]
    TooMuch,
    #[error("an account cannot pay itself")]
    OwnAccount,
    #[error("there is no such account")]
    NoAccount,
    #[error("not approved")]
    NotApproved,
    #[error("the other bank has declined")]
    Declined,
}

// This lets a saga fail with a `Refused`, which is stored under this name.
impl FailureReason for Refused {
    const REASON: &str = "refused";
}

const FEE: u64 = 25;
const APPROVAL_LIMIT: u64 = 1000;

#[derive(Clone, Serialize, Deserialize)]
pub struct Taken {
    pub fee: u64,
    pub needs_approval: bool,
}

fn check_open(tx: &Transaction<Account>) -> Result<(), Refused> {
    if tx.exists::<Account>(tx.key()) { Ok(()) } else { Err(Refused::NoAccount) }
}

#[actor(name = "account", derive(Debug, JsonSchema))]
impl Account {
    #[message]
    pub fn open(&mut self) {}

    #[transaction]
    pub fn deposit(&mut self, tx: &mut Transaction<Self>, cents: u64) -> Result<u64, Refused> {
        check_open(tx)?;
        self.cents = self.cents.checked_add(cents).ok_or(Refused::TooMuch)?;
        Ok(self.cents)
    }

    #[transaction]
    pub fn withdraw(&mut self, tx: &mut Transaction<Self>, cents: u64) -> Result<u64, Refused> {
        check_open(tx)?;
        self.cents = self.cents.checked_sub(cents).ok_or(Refused::NotCovered)?;
        Ok(self.cents)
    }

    #[transaction]
    pub fn pay(
        &mut self,
        tx: &mut Transaction<Self>,
        to: String,
        cents: u64,
    ) -> Result<u64, Refused> {
        if to == tx.key() {
            return Err(Refused::OwnAccount);
        }

        self.withdraw(tx, cents)?;
        tx.invoke(to, Deposit { cents })?;
        Ok(self.cents)
    }

    #[transaction]
    pub fn debit(&mut self, tx: &mut Transaction<Self>, cents: u64) -> Result<Taken, Refused> {
        self.withdraw(tx, cents.checked_add(FEE).ok_or(Refused::TooMuch)?)?;
        Ok(Taken { fee: FEE, needs_approval: cents > APPROVAL_LIMIT })
    }

    #[query]
    pub fn balance(&self) -> u64 {
        self.cents
    }
}
