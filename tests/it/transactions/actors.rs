//! The real actors, which follow scripts.

use crate::{
    disk,
    observations::Observation,
    script::{Fault, Key, Place, Reply, ScriptId, Seen, Step},
    stage::Stage,
};
use std::{
    ops::RangeInclusive,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::Arc,
    time::Duration,
};
use vsr_actor::{
    actor,
    actors::{ActorId, Transaction, inject, prelude::*},
};

pub(crate) const PANIC: &str = "a panic in the script";
pub(crate) const TALLY: Key = "tally";

/// Names a script in a message.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Ticket {
    pub(crate) stage: usize,
    pub(crate) script: ScriptId,
    pub(crate) nonce: u64,
}

impl Ticket {
    pub(crate) fn of(message: CellMessage) -> Self {
        let (CellMessage::Transact { ticket }
        | CellMessage::Act { ticket }
        | CellMessage::Proceed { ticket, .. }) = message;
        ticket
    }

    pub(crate) fn message(self) -> CellMessage {
        if Stage::of(self).script(self.script).is_transaction {
            Transact { ticket: self }.into()
        } else {
            Act { ticket: self }.into()
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Cell {
    pub(crate) value: u64,
    pub(crate) padding: String,
    /// The version at its creation, plus the number of its upgrades.
    version: Option<u32>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Published {
    pub(crate) hash: u64,
    padding: String,
}

#[actor(name = "cell", event = Published)]
impl Cell {
    #[transaction]
    pub(crate) fn transact(
        &mut self,
        tx: &mut Transaction<Self>,
        ticket: Ticket,
    ) -> Result<u64, String> {
        Handler::begin(self, tx, ticket).transact(tx)
    }

    /// It is only called directly, by a handler that has seen `seen`.
    #[transaction]
    fn proceed(
        &mut self,
        tx: &mut Transaction<Self>,
        ticket: Ticket,
        seen: u64,
    ) -> Result<u64, String> {
        let stage = Stage::of(ticket);
        Handler { cell: self, stage, script: ticket.script, seen: Seen(seen) }.transact(tx)
    }

    #[message]
    pub(crate) fn act(
        &mut self,
        cx: &mut ActorContext<Self>,
        ticket: Ticket,
    ) -> Result<u64, String> {
        let mut handler = Handler::begin(self, cx, ticket);
        for step in &handler.stage.script(ticket.script).steps {
            handler.step(cx, step)?;
        }
        Ok(handler.seen.0)
    }

    #[index]
    pub(crate) fn by_value(&self) -> Option<u64> {
        is_indexed(self.value).then_some(self.value)
    }

    fn upgrade(&mut self, _: RangeInclusive<u32>) {
        self.version = self.version.map(|version| version + 1);
    }
}

pub(crate) fn is_indexed(value: u64) -> bool {
    !value.is_multiple_of(4)
}

/// A callee of another type.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Tally {
    pub(crate) count: u64,
}

#[actor(name = "tally", event = u64)]
impl Tally {
    #[message]
    fn count(&mut self, cx: &mut ActorContext<Self>) -> u64 {
        self.count += 1;
        cx.publish(self.count);
        self.count
    }
}

/// An effect whose result runs a script.
#[derive(Serialize, Deserialize)]
pub(crate) struct Errand(pub(crate) Ticket);

impl Effect for Errand {
    const NAME: &str = "errand";
    type Actor = Cell;
    type Output = ();

    fn into_message(self, _: Result<(), GaveUp>) -> Option<CellMessage> {
        Some(self.0.message())
    }
}

pub(crate) async fn run_errand(
    Errand(ticket): Errand,
    attempt: Attempt,
) -> Result<(), EffectError> {
    let stage = Stage::of(ticket);
    stage.observe(Observation::Attempt(Place::parse(&attempt.key), ticket.script));
    tokio::time::sleep(stage.timeout / 50 * (ticket.script % 4) as u32).await;
    Ok(())
}

/// One run of a script.
struct Handler<'a> {
    cell: &'a mut Cell,
    stage: Arc<Stage>,
    script: ScriptId,
    seen: Seen,
}

impl<'a> Handler<'a> {
    fn begin(cell: &'a mut Cell, cx: &mut ActorContext<Cell>, ticket: Ticket) -> Self {
        let stage = Stage::of(ticket);
        let script = ticket.script;
        inject::plant(stage.bug);

        // A replica has taken the outcome of one measurement before it starts the next.
        let commit = inject::commit_of(cx);
        if stage.notes().full_measurements >= Some(2) {
            stage.notes().times_without_space.insert(commit.timestamp);
        }
        if let Some(request) = commit.request.filter(|_| inject::is_call(cx))
            && stage.notes().calls.insert(request, script).is_some()
        {
            stage.count("call executed again");
        }
        assert_eq!(*cell.version.get_or_insert(cx.version()), cx.version(), "it is upgraded once");

        let answer = cx.reply_to::<Transact>().map(|answer| answer.map_err(Fault::from));
        let sender = cx.sender().map(ActorId::key);
        let seen = Seen::at_start(script, cell.value, sender, answer.as_ref());
        Self { cell, stage, script, seen }
    }

    fn transact(mut self, tx: &mut Transaction<Cell>) -> Reply {
        for step in &self.stage.script(self.script).steps {
            self.step_in_transaction(tx, step)?;
        }
        Ok(self.seen.0)
    }

    fn step(&mut self, cx: &mut ActorContext<Cell>, step: &Step) -> Result<(), String> {
        let message = |script| self.stage.ticket(script).message();
        match *step {
            Step::Store => self.cell.value = self.seen.0,
            Step::Pad(bytes) => self.cell.padding = "x".repeat(bytes),
            Step::Delete => cx.delete(),
            Step::Publish(bytes) => {
                cx.publish(Published { hash: self.seen.0, padding: "x".repeat(bytes) })
            }
            Step::Send(to, script) => cx.send::<Cell>(to, message(script)),
            Step::Ask { to, question, then } => {
                cx.ask::<Cell>(to, message(question), message(then))
            }
            Step::SetTimer { name, millis, script } => {
                cx.set_timer(name, Duration::from_millis(millis), message(script));
            }
            Step::CancelTimer(name) => cx.cancel_timer(name),
            Step::Effect(script) => {
                let id = cx.start_effect(Errand(self.stage.ticket(script)));
                self.seen.add(Place::from(id));
            }
            Step::QueueStart(payout) => cx.start(payout.key(), payout),
            Step::Refuse => return Err(self.seen.refusal()),
            Step::Panic => panic_quietly(),
            Step::Hang if self.stage.hang_once(self.script) => panic_quietly(),
            Step::Hang => {}
            Step::Nap => self.stage.block_for(self.stage.timeout / 8),
            _ => unreachable!("only a transaction has {step:?}"),
        }
        Ok(())
    }

    fn step_in_transaction(
        &mut self,
        tx: &mut Transaction<Cell>,
        step: &Step,
    ) -> Result<(), String> {
        match *step {
            Step::Invoke(to, script) => _ = self.invoke(tx, to, script)?,
            Step::Try(to, script) => _ = self.invoke(tx, to, script),
            Step::TryDirectly(script) => {
                let reply = self.cell.proceed(tx, self.stage.ticket(script), self.seen.0);
                self.seen.add(&reply);
            }
            Step::CatchUnwind(to, script) => {
                _ = catch_unwind(AssertUnwindSafe(|| self.invoke(tx, to, script)))
            }
            Step::Read(key) => self.seen.add(disk::with_faults(|| tx.state::<Cell>(key)).value),
            Step::Exists(key) => self.seen.add(disk::with_faults(|| tx.exists::<Cell>(key))),
            Step::TryStart(payout) => {
                let started = disk::with_faults(|| tx.try_start(payout.key(), payout));
                self.seen.add(started.map_err(|taken| taken.key));
            }
            #[expect(deprecated, reason = "it must keep working")]
            Step::QueueStart(payout) => tx.start(payout.key(), payout),
            Step::Count => self.seen.add(disk::with_faults(|| tx.invoke(TALLY, Count))),
            Step::Dawdle(to, script) => {
                // This stopwatch starts after that of the transaction, so it never runs out first.
                self.invoke(tx, to, script)?;
                let stopwatch = inject::Stopwatch::start().expect("it runs on a real thread");
                while stopwatch.check().is_ok() {
                    self.invoke(tx, to, script)?;
                }
            }
            _ => self.step(tx, step)?,
        }
        Ok(())
    }

    fn invoke(&mut self, tx: &mut Transaction<Cell>, to: Key, script: ScriptId) -> Reply {
        let ticket = self.stage.fresh_ticket(script);
        let is_transaction = self.stage.script(script).is_transaction;
        let reply = disk::with_faults(|| {
            if is_transaction {
                tx.invoke(to, Transact { ticket })
            } else {
                tx.invoke(to, Act { ticket })
            }
        });
        self.seen.add(&reply);
        reply
    }
}

/// Unwinds without the panic hook, which would flood the output.
fn panic_quietly() -> ! {
    resume_unwind(Box::new(PANIC))
}
