//! Feeds a journal to a workflow's future, without I/O.
//!
//! The code sees one outcome at a time, and is then polled until it rests. So ordinary combinators decide alike in every
//! replay. What to undo is worked out in `inferred/`.

mod compare;
mod completing;
mod conditions;
mod decision;
mod end;
mod finish;
mod history;
pub(super) mod inferred;
mod late_work;
mod logging;
mod message;
pub(super) mod operations;
mod outcomes;
mod playing;
mod polling;
mod saga;
mod saga_state;
mod starting;
mod stopping;

pub(super) use end::idle;
pub(super) use history::Signature;
pub(super) use message::{MessageType, Rehash, Reread, SagaMessage};
pub(super) use operations::{LoadedWorkflow, StepCode};
pub(super) use saga::Recorded;
pub(super) use starting::Ticket;

use super::{Workflow, WorkflowContext, WorkflowError, pending::decoded, state::StateType};
use crate::{
    TraceContext,
    actors::{
        model::{
            ActorId, Encoded, Failure, MigrationRules,
            value::{append, encoded_checked},
        },
        workflow_data::{
            journal::{Attempts, Details, Entry, Outcome},
            outline::replayable,
            stored::Stored,
            terms::Terms,
        },
    },
    util::caught,
};
use compare::ChangedMessages;
use late_work::LateWork;
use logging::Logging;
use operations::Boxed;
use outcomes::Arrival;
use parking_lot::{Mutex, MutexGuard};
use std::{
    collections::BTreeSet,
    mem,
    panic::AssertUnwindSafe,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::Wake,
    thread,
};

/// The number of outcomes that the code has taken. It names the same point of the code in every replay.
type Moment = u64;

/// What the function has returned. The inner error means that its output cannot be stored.
pub(super) type Returned = Result<Result<Encoded, Failure>, WorkflowError>;

/// The function of one type of workflow.
#[derive(Clone)]
pub(in crate::actors) struct Code {
    start: Arc<dyn Fn(Encoded, Arc<LoadedWorkflow>) -> Boxed<Returned> + Send + Sync>,
    /// `None` unless the type declares an update.
    state_type: Option<StateType>,
    rules: &'static MigrationRules,
}

impl Code {
    pub(in crate::actors) fn new<W: Workflow, F>(
        code: impl Fn(W, WorkflowContext<W>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<W::Output, WorkflowError>> + Send + 'static,
    {
        Self {
            state_type: W::reads().0.updates.values().next().map(|update| update.state_type),
            rules: &W::MIGRATION,
            start: Arc::new(move |input, workflow| {
                let running = code(decoded(input, &workflow), WorkflowContext::new(workflow));
                Box::pin(async move { Ok(encoded_checked(&running.await?)) })
            }),
        }
    }
}

/// All that a replay is made from. Its trials share it.
pub(super) struct Origin {
    /// It is only called inside of `caught`, and a context must stay unwind safe.
    code: AssertUnwindSafe<Code>,
    /// The version of this binary.
    pub(super) deployed: u32,
    pub(super) actor: ActorId,
    pub(super) run: u64,
    /// The bytes that were fed.
    journal: Mutex<Vec<u8>>,
    /// Whether they are those of an ended workflow, which lack some details.
    is_outline: bool,
    late_work: LateWork,
}

impl Origin {
    fn new(code: &Code, deployed: u32, actor: &ActorId, run: u64) -> Self {
        Self {
            code: AssertUnwindSafe(code.clone()),
            deployed,
            actor: actor.clone(),
            run,
            journal: Mutex::default(),
            is_outline: false,
            late_work: LateWork::default(),
        }
    }

    fn journal(&self) -> MutexGuard<'_, Vec<u8>> {
        self.journal.lock()
    }
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, SeqCst);
    }
}

/// The part of a replay that exists once it has read the journal's start.
struct Started {
    workflow: Arc<LoadedWorkflow>,
    future: Boxed<()>,
}

/// A workflow's future, and how far it has followed the journal. It can be dropped and made again at any time.
pub(super) struct Replay {
    origin: Arc<Origin>,
    seed: Option<u64>,
    start_op: u64,
    started_at: u64,
    started: Option<Started>,
    woken: Arc<Woken>,
    /// The details that the journal has recorded for the next operation.
    details: Details,
    terms: Option<Terms>,
    changed: ChangedMessages,
    signals: Vec<Arrival>,
    /// The state that the journal's last difference has led to.
    last_state: Vec<u8>,
    /// The moment at which a trial stops following the journal.
    trial_until: Option<Moment>,
    /// In a trial, an operation that has this outcome at its first poll.
    planted: Option<(u32, Outcome)>,
    /// The offset of the last entry, if that was fed before the stored journal had it.
    guessed_from: Option<usize>,
    /// A wrong guess costs a whole replay, and is likely to recur.
    pub(super) has_guessed_wrong: bool,
    logging: Logging,
}

impl Replay {
    pub(super) fn new(code: &Code, deployed: u32, actor: &ActorId, run: u64) -> Self {
        Self::at_start(Arc::new(Origin::new(code, deployed, actor, run)), None)
    }

    fn at_start(origin: Arc<Origin>, trial_until: Option<Moment>) -> Self {
        Self {
            origin,
            seed: None,
            start_op: 0,
            started_at: 0,
            started: None,
            woken: Arc::default(),
            details: Details::default(),
            terms: None,
            changed: ChangedMessages::default(),
            signals: Vec::new(),
            last_state: Vec::new(),
            trial_until,
            planted: None,
            guessed_from: None,
            has_guessed_wrong: false,
            logging: Logging::default(),
        }
    }

    /// Replaces the future with one that has played nothing.
    fn restart(&mut self) {
        let logging = self.logging.for_restart();
        *self = Self::at_start(self.origin.clone(), None);
        self.logging = logging;
    }

    /// Lets the code log for the entries from the offset `seen` on. Until this is called, it logs nothing.
    pub(super) fn log_from(&mut self, seen: u64, trace: Option<TraceContext>) {
        self.logging.enable(seen as usize, trace);
    }

    /// Replays a whole journal, in silence.
    pub(super) fn of(
        code: &Code,
        deployed: u32,
        actor: &ActorId,
        stored: &Stored,
    ) -> Result<Self, String> {
        let mut replay = Self::new(code, deployed, actor, stored.progress.run);
        replay.feed(&stored.journal)?;
        Ok(replay)
    }

    /// Replays what an ended workflow has kept of its journal.
    pub(super) fn check_ended(
        code: &Code,
        deployed: u32,
        actor: &ActorId,
        stored: &Stored,
    ) -> Result<(), String> {
        let Some(journal) = replayable(&stored.journal, stored.safeguards.seed.is_some()) else {
            return Ok(());
        };

        let origin =
            Origin { is_outline: true, ..Origin::new(code, deployed, actor, stored.progress.run) };
        Self::at_start(Arc::new(origin), None).feed(&journal)
    }

    /// Returns `None` before the journal's start.
    fn workflow(&self) -> Option<&Arc<LoadedWorkflow>> {
        self.started.as_ref().map(|started| &started.workflow)
    }

    /// Returns how many bytes of the journal were fed.
    pub(super) fn length(&self) -> usize {
        self.origin.journal().len()
    }

    #[cfg(feature = "inject")]
    pub(super) fn journal(&self) -> Vec<u8> {
        self.origin.journal().clone()
    }

    /// Continues with the next bytes of the journal. After an error, the replay is at its beginning again.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Result<(), String> {
        let mut journal = self.origin.journal();
        let from = journal.len();
        journal.extend_from_slice(bytes);
        drop(journal);

        let played = self.play(from, bytes).or_else(|mismatch| self.try_other_rule(mismatch));
        let fed = played.and_then(|()| match self.workflow() {
            Some(workflow) => self.changed.check(&workflow.lock()),
            None => Ok(()),
        });

        self.logging.end_turn(fed.is_err());
        match fed {
            Ok(()) => self.logging.advance_to(from + bytes.len()),
            Err(_) => self.start_over(),
        }
        fed
    }

    fn start_over(&mut self) {
        self.origin.journal().clear();
        self.origin.late_work.reset();
        self.restart();
    }

    /// Shows the code the result of a step, as the journal will probably have it. `time` is in milliseconds.
    pub(super) fn guess(&mut self, step: u32, value: Encoded, time: u64) -> Result<(), String> {
        let since_start = time.saturating_sub(self.started_at);
        let mut bytes = Vec::with_capacity(value.len() + 24);
        append(&(since_start, Entry::Done(step, Ok(value), Attempts::FIRST)), &mut bytes);

        self.guessed_from = Some(self.length());
        self.feed(&bytes)
    }

    /// Whether the code has read the time of the last entry.
    pub(super) fn has_read_time(&self) -> bool {
        let Some(workflow) = self.workflow() else { return false };
        let operations = workflow.lock();
        operations.time_read_at == Some(operations.arrival)
    }

    /// Catches up with the stored journal, of which `entries` start at the offset `from`. Returns `false` if it needs
    /// earlier entries for that.
    pub(super) fn follow(&mut self, from: usize, entries: &[u8]) -> Result<bool, String> {
        if let Some(guessed_from) = self.guessed_from {
            let Some(offset) = guessed_from.checked_sub(from) else { return Ok(false) };
            let stored = entries.get(offset..).unwrap_or_default();

            self.guessed_from = None;
            if !stored.starts_with(&self.origin.journal()[guessed_from..]) {
                let reached = self.workflow().map_or(0, |workflow| workflow.lock().moment);
                self.logging.take_back(
                    guessed_from,
                    &self.origin.journal()[guessed_from..],
                    reached,
                );
                self.start_over();
                self.has_guessed_wrong = true;
            }
        }

        let Some(seen) = self.length().checked_sub(from) else { return Ok(false) };
        self.feed(entries.get(seen..).unwrap_or_default())?;
        Ok(true)
    }

    /// Returns the closure of a step in flight. A wrong guess may have led to another one, so there is none behind a guess.
    pub(super) fn step(&self, id: u32, name: &str) -> Option<StepCode> {
        if self.guessed_from.is_some() {
            return None;
        }

        let operations = self.workflow()?.lock();
        operations.open.get(&id).filter(|operation| operation.label.name == name)?.code.clone()
    }

    /// Whether a saga takes any answer of this step for done.
    pub(super) fn is_always_done(&self, step: u32) -> bool {
        let Some(workflow) = self.workflow() else { return false };
        workflow.lock().saga.as_ref().is_some_and(|saga| saga.always_done.contains(&step))
    }

    /// Returns what this replay cannot prove, although it matches its journal.
    pub(super) fn warnings(&self) -> BTreeSet<String> {
        let Some(workflow) = self.workflow() else { return BTreeSet::new() };
        self.changed.warnings(&workflow.lock())
    }
}

impl Drop for Replay {
    fn drop(&mut self) {
        let Some(Started { workflow, future }) = self.started.take() else { return };
        let _silence = self.logging.silence_replay();

        // The application's destructors may use the context.
        workflow.lock().poller = Some(thread::current().id());
        _ = caught(|| drop(future));

        // The closures hold contexts, which would keep the operations alive.
        let operations = mem::take(&mut *workflow.lock());
        _ = caught(|| drop(operations));
    }
}
