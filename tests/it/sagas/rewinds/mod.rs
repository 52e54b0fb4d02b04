//! What a group knows after a restore from its archive, and how its sagas catch up.

mod calls;
mod deletions;
mod deploys;
mod effects;
mod idempotency;
mod records;
mod repeated;
mod signals;
mod starts;
mod stored;
mod summaries;

use crate::{
    archived::{ArchivedGroup, Order},
    bank::*,
};
use std::cell::Cell;
use tokio::time::advance;
use vsr_actor::actors::Archived;

type Types = (Account, Teller, Run<Job>, Run<Gift>);
type Shop = ArchivedGroup<Types>;

thread_local! {
    /// The bug of a bad deploy.
    static FORGETS_FEES: Cell<bool> = const { Cell::new(false) };
}

/// Starts jobs for a fee.
#[derive(Default, Serialize, Deserialize)]
struct Teller {
    fees: u64,
}

#[vsr_actor::actor(name = "teller")]
impl Teller {
    #[transaction]
    fn open(&mut self, tx: &mut Transaction<Self>, key: String) -> Result<(), KeyTaken> {
        self.fees += 1;
        tx.try_start(key, Job)
    }

    #[message]
    fn notify(&mut self, cx: &mut ActorContext<Self>) {
        cx.effect(Letter);
    }

    #[transaction]
    fn sell(&mut self, tx: &mut Transaction<Self>, cents: i64) -> Result<(), KeyTaken> {
        tx.try_start("1", Gift { cents })
    }

    #[message]
    fn collect(&mut self) {
        self.fees += u64::from(!FORGETS_FEES.get());
    }

    #[message]
    fn forward(&mut self, cx: &mut ActorContext<Self>) {
        cx.send::<Run<Job>>("1", WorkflowMessage::Signal(true));
    }
}

/// Unlike a job, it has an input.
#[derive(Serialize, Deserialize)]
struct Gift {
    cents: i64,
}

#[vsr_actor::saga(name = "gift")]
impl Gift {
    async fn run(self, mut cx: Saga<Self>) -> Result<i64, Aborted> {
        cx.irreversible(bank("wire", self.cents)).await
    }
}

#[derive(Serialize, Deserialize)]
struct Letter;

impl Effect for Letter {
    const NAME: &str = "letter";
    type Actor = Teller;
    type Output = ();

    fn into_message(self, _: Result<(), GaveUp>) -> Option<<Teller as Actor>::Message> {
        None
    }
}

async fn order(mut cx: Saga<Job>) -> Result<i64, Aborted> {
    cx.undoable(book(-100), |_| book(100)).await?;
    if cx.signal(HOUR).await? != Some(true) {
        return cx.abort("not approved");
    }
    charge(&mut cx).await?;
    cx.irreversible(bank("wire", 100)).await
}

impl<const VERSION: u32> Jobs for ArchivedGroup<Types, VERSION> {
    fn system(&self) -> &ActorSystem {
        &self.system
    }
}

impl Shop {
    async fn open(effects: Effects) -> Self {
        Self::new(1, effects, Order::ArchiveFirst).await
    }
}

impl<const VERSION: u32> ArchivedGroup<Types, VERSION> {
    /// Starts the saga `1`, and returns a moment at which it waits.
    async fn begin(&self) -> u64 {
        self.job("1").start(Job).await.unwrap();
        sleep(5 * SECOND).await;
        self.moment().await
    }

    /// Approves the saga `1`, and returns its result.
    async fn approve(&self) -> Result<i64, WorkflowError> {
        self.job("1").signal(true).await.unwrap();
        self.result().await
    }

    /// Returns whether a transaction has started the saga.
    async fn try_start(&self, key: &str) -> bool {
        let teller = self.system.actor::<Teller>("main");
        teller.invoke(Open { key: key.into() }).await.unwrap().is_ok()
    }

    /// Rewinds, and waits `hours` between the stop and the restore.
    async fn rewind_after(&mut self, hours: u32, op: u64) {
        self.stop().await;
        advance(hours * HOUR).await;
        self.restore(Some(op)).await;
    }

    /// Ends the holds, lets the saga `1` catch up, and checks that the bank hears nothing of that.
    async fn catch_up(&self) {
        let before = requests();
        self.end_holds().await;
        self.answer("1", Choice::CatchUp, None).await.unwrap();
        sleep(MINUTE).await;
        assert_eq!(requests(), before);
    }

    /// Does what `workflows answer catch-up` does for these sagas, and returns those that still ask.
    async fn catch_up_all<'a>(&self, keys: &[&'a str]) -> Vec<&'a str> {
        for key in keys {
            let question = self.timeline(key).await.question.expect("the saga asks");
            let answer = OperatorAnswer::new(question.number, Choice::CatchUp);
            self.system.answer_saga(Job::NAME, key, answer).await.unwrap();
        }
        sleep(MINUTE).await;

        let mut asking = Vec::new();
        for key in keys {
            asking.extend(self.timeline(key).await.question.map(|_| *key));
        }
        asking
    }

    async fn findings(&self) -> Archived {
        self.summary().await.archived.expect("the data has come from an archive")
    }

    /// Returns the numbers of the continued, the later and the harmless sagas.
    async fn lost_sagas(&self) -> [u64; 3] {
        let Archived { continued_sagas, later_sagas, harmless_sagas, .. } = self.findings().await;
        [continued_sagas, later_sagas, harmless_sagas]
    }
}

/// Describes the recorded operations that have an effect, and the end.
fn outline(question: &Question) -> Vec<String> {
    let counts = |entry: &&TimelineEntry| entry.has_effect || entry.to_string().starts_with("end");
    let entries = question.recorded.iter().filter(counts);
    entries.map(|entry| format!("{entry}: {}", entry.status)).collect()
}
