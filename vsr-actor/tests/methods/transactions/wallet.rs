//! An actor that follows scripts, and a saga that calls it.

use crate::MINUTE;
use std::{
    ops::RangeInclusive,
    panic::{AssertUnwindSafe, catch_unwind},
};
use vsr_actor::actors::{
    prelude::*,
    workflows::saga::{Aborted, Saga, invoke, step},
};

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Wallet {
    pub(super) cents: i64,
    pub(super) notes: Vec<String>,
}

pub(super) fn holding(cents: i64) -> Wallet {
    Wallet { cents, notes: Vec::new() }
}

/// An amount, and padding.
#[derive(Serialize, Deserialize)]
pub(crate) struct Added(pub(super) i64, String);

#[derive(Serialize, Deserialize)]
pub(super) struct Receipt(String);

impl Effect for Receipt {
    const NAME: &str = "receipt";
    type Actor = Wallet;
    type Output = ();
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Act {
    /// Refuses after the change if the wallet is then overdrawn.
    Add(i64),
    /// Publishes an amount with this much padding.
    Announce(i64, usize),
    /// Requests an effect, and notes its id.
    Mail,
    Grow(usize),
    /// Runs a script after a minute.
    Later(Vec<Act>),
    CancelLater,
    Delete,
    Panic,
    /// Invokes a transaction, and passes its `Err` on.
    At(String, Vec<Act>),
    /// The same for this many wallets.
    AtMany(u64, Vec<Act>),
    /// Ignores an `Err`, and even catches a failure.
    Try(String, Vec<Act>),
    /// Invokes a `#[message]` that refuses after a change, and ignores that.
    TryMessage(String),
    /// Calls its own transaction as a plain method, and ignores an `Err`.
    TryDirectly(Vec<Act>),
    NoteCentsOf(String),
    ReadUnlistedType,
    InvokeNextVersion,
}

pub(super) fn at(key: &str, acts: impl Into<Vec<Act>>) -> Act {
    Act::At(key.into(), acts.into())
}

pub(super) fn script(acts: impl Into<Vec<Act>>) -> Follow {
    Follow { acts: acts.into() }
}

#[vsr_actor::actor(name = "wallet", event = Added)]
impl Wallet {
    #[transaction]
    pub(super) fn follow(
        &mut self,
        tx: &mut Transaction<Self>,
        acts: Vec<Act>,
    ) -> Result<(), String> {
        acts.into_iter().try_for_each(|act| self.perform(tx, act))
    }

    #[message]
    fn add(&mut self, cents: i64) -> Result<(), String> {
        self.cents += cents;
        if self.cents < 0 { Err("overdrawn".into()) } else { Ok(()) }
    }

    /// Only its mark has changed, so it still takes the context of a message.
    #[transaction]
    pub(super) fn spend(&mut self, cx: &mut ActorContext<Self>, cents: i64) -> Result<(), String> {
        cx.publish(Added(-cents, String::new()));
        self.add(-cents)
    }

    #[message]
    pub(super) fn spend_each(
        &mut self,
        cx: &mut ActorContext<Self>,
        amounts: Vec<i64>,
    ) -> Vec<bool> {
        amounts.into_iter().map(|cents| self.spend(cx, cents).is_ok()).collect()
    }

    #[transaction(since = 2)]
    fn next_version(&self, _: &mut Transaction<Self>) -> Result<(), String> {
        Ok(())
    }

    #[message]
    pub(super) fn dispatch(&mut self, cx: &mut ActorContext<Self>, cents: i64) {
        _ = self.handle_commit(cx, Spend { cents }.into());
    }

    fn upgrade(&mut self, _: RangeInclusive<u32>) {
        self.cents *= 100;
    }

    fn perform(&mut self, tx: &mut Transaction<Self>, act: Act) -> Result<(), String> {
        match act {
            Act::Add(cents) => self.add(cents)?,
            Act::Announce(cents, padding) => tx.publish(Added(cents, "x".repeat(padding))),
            // Here and below, `tx` is borrowed for the call and for its argument.
            Act::Mail => self.notes.push(tx.start_effect(Receipt(tx.key().into())).to_string()),
            Act::Later(acts) => tx.set_timer_at("later", tx.now() + MINUTE, script(acts).into()),
            Act::CancelLater => tx.cancel_timer("later"),
            Act::Grow(bytes) => self.notes.push("x".repeat(bytes)),
            Act::Delete => tx.delete(),
            Act::Panic => panic!("a bug"),
            Act::At(key, acts) => tx.invoke(key, script(acts))?,
            Act::AtMany(count, acts) => {
                for key in 0..count {
                    tx.invoke(key.to_string(), script(acts.clone()))?;
                }
            }
            Act::Try(key, acts) => {
                _ = catch_unwind(AssertUnwindSafe(|| tx.invoke(key, script(acts))))
            }
            Act::TryDirectly(acts) => _ = self.follow(tx, acts),
            Act::TryMessage(key) => _ = tx.invoke(key, Add { cents: -1 }),
            Act::NoteCentsOf(key) => self.notes.push(tx.state::<Self>(key).cents.to_string()),
            Act::ReadUnlistedType => _ = tx.state::<Unlisted>("any"),
            Act::InvokeNextVersion => tx.invoke("any", NextVersion)?,
        }
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Unlisted;

#[vsr_actor::actor(name = "unlisted")]
impl Unlisted {
    #[message]
    fn poke(&mut self) {}
}

/// Moves an amount from "ada" to "shop", and back if the shipment is refused.
#[derive(Serialize, Deserialize)]
pub(super) struct Purchase(pub(super) i64);

#[vsr_actor::workflow(name = "purchase")]
impl Purchase {
    pub(super) async fn run(self, mut cx: Saga<Self>) -> Result<(), Aborted> {
        let Self(cents) = self;
        let pay =
            move |from, to| invoke(from, script([Act::Add(-cents), at(to, [Act::Add(cents)])]));
        cx.undoable(pay("ada", "shop"), move |()| pay("shop", "ada")).await?;
        cx.irreversible(step("ship", cents, async |_, _| Ok(())).done()).await
    }
}
