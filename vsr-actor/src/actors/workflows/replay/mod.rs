//! Feeds a journal to a workflow's future, without I/O.
//!
//! The code sees one outcome at a time, and is then polled until it rests. So ordinary combinators decide alike in every
//! replay. A *trial* is a second replay that finds out what the code would do with another outcome. It ends with the
//! function, and none of its operations is carried out.

mod compare;
mod conditions;
mod decision;
mod dropped;
mod history;
mod missed;
pub(super) mod operations;
mod outcomes;
mod resume;
mod undo;

pub(super) use history::Signature;
pub(super) use operations::{LoadedWorkflow, StepCode, Ticket};
pub(super) use undo::FOLLOWED;

use super::{
    Workflow, WorkflowContext, WorkflowError,
    journal::{Attempts, Details, Entry, Kind, Outcome, entries, no_value},
    pending::decoded,
    reason::Replaying,
    state::StateType,
    stored::Stored,
};
use crate::{
    actors::model::{
        ActorId, Encoded,
        value::{append, encoded_checked},
    },
    guard,
    util::panics::caught,
};
use compare::ChangedMessages;
use history::Moment;
use operations::{Boxed, Operations};
use outcomes::Arrival;
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    panic::AssertUnwindSafe,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Wake, Waker},
    thread,
};
use undo::Returned;

const NOT_DURABLE: &str = "the code awaits something that is not durable, such as a tokio timer, a task or a socket: \
    move that into a step, or use `cx.sleep`";

const NEVER_RESTS: &str = "the code loops without waiting for anything durable: end the loop at `Cancelled` and \
    `JournalFull`, which every later operation returns too";

const NO_START: &str = "the journal has no start";

/// A future that needs this many polls for one entry never rests.
const POLLS_MAX: usize = 200_000;

/// Up to this many polls do not count, if they only show that the code awaits another outcome.
const IDLE_POLLS_MAX: usize = 20_000_000;

/// The function of one type of workflow.
#[derive(Clone)]
pub(in crate::actors) struct Code {
    start: Arc<dyn Fn(Encoded, Arc<LoadedWorkflow>) -> Boxed<Returned> + Send + Sync>,
    /// `None` unless the type declares an update.
    state_type: Option<StateType>,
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
}

impl Origin {
    fn journal(&self) -> MutexGuard<'_, Vec<u8>> {
        self.journal.lock().unwrap_or_else(PoisonError::into_inner)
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
    started_at: u64,
    started: Option<Started>,
    woken: Arc<Woken>,
    /// The details that the journal has recorded for the next operation.
    details: Details,
    changed: ChangedMessages,
    signals: Vec<Arrival>,
    /// The moment at which a trial stops following the journal.
    trial_until: Option<Moment>,
    /// See [`Operations::planted`].
    planted: Option<(u32, Outcome)>,
    /// The offset of the last entry, if that was fed before the stored journal had it.
    guessed_from: Option<usize>,
    /// A wrong guess costs a whole replay, and is likely to recur.
    pub(super) has_guessed_wrong: bool,
}

impl Replay {
    pub(super) fn new(code: &Code, deployed: u32, actor: &ActorId, run: u64) -> Self {
        let origin = Origin {
            code: AssertUnwindSafe(code.clone()),
            deployed,
            actor: actor.clone(),
            run,
            journal: Mutex::default(),
        };
        Self::at_start(Arc::new(origin), None)
    }

    fn trial(origin: &Arc<Origin>, until: Moment) -> Self {
        Self::at_start(origin.clone(), Some(until))
    }

    fn at_start(origin: Arc<Origin>, trial_until: Option<Moment>) -> Self {
        Self {
            origin,
            seed: None,
            started_at: 0,
            started: None,
            woken: Arc::default(),
            details: Details::default(),
            changed: ChangedMessages::default(),
            signals: Vec::new(),
            trial_until,
            planted: None,
            guessed_from: None,
            has_guessed_wrong: false,
        }
    }

    /// Replays a whole journal.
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

    /// Returns `None` before the journal's start.
    fn workflow(&self) -> Option<&Arc<LoadedWorkflow>> {
        self.started.as_ref().map(|started| &started.workflow)
    }

    /// Returns how many bytes of the journal were fed.
    pub(super) fn length(&self) -> usize {
        self.origin.journal().len()
    }

    /// Continues with the next bytes of the journal. After an error, the replay is at its beginning again.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.origin.journal().extend_from_slice(bytes);
        let fed = self.play(bytes).and_then(|()| match self.workflow() {
            Some(workflow) => self.changed.check(&workflow.lock()),
            None => Ok(()),
        });
        if fed.is_err() {
            self.start_over();
        }
        fed
    }

    fn start_over(&mut self) {
        self.origin.journal().clear();
        *self = Self::at_start(self.origin.clone(), None);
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
                self.start_over();
                self.has_guessed_wrong = true;
            }
        }

        let Some(seen) = self.length().checked_sub(from) else { return Ok(false) };
        self.feed(entries.get(seen..).unwrap_or_default())?;
        Ok(true)
    }

    fn play_all(&mut self) -> Result<Arc<LoadedWorkflow>, String> {
        let journal = self.origin.journal().clone();
        self.play(&journal)?;
        Ok(self.workflow().ok_or(NO_START)?.clone())
    }

    fn play(&mut self, bytes: &[u8]) -> Result<(), String> {
        let entries: Vec<_> = entries(bytes).collect::<Result<_, _>>()?;
        let mut late_signals = BTreeMap::new();
        for (_, entry) in &entries {
            if let Entry::LateSignal(wait, signal) = entry {
                late_signals.insert(*wait, signal.clone());
            }
        }
        if !late_signals.is_empty() && self.started.is_some() {
            // This future may have seen the timeout that the signal replaces.
            *self = Self::at_start(self.origin.clone(), None);
            return self.play_all().map(drop);
        }

        let played = caught(|| {
            for (time, entry) in entries {
                guard::note_progress();
                if let Entry::Done(id, ..) = &entry
                    && let Some(signal) = late_signals.remove(id)
                {
                    self.play_entry(time, Entry::Signal(signal))?;
                }
                self.play_entry(time, entry)?;
            }
            Ok(())
        });
        played.unwrap_or_else(|panic| Err(format!("panic: {panic}")))
    }

    fn play_entry(&mut self, time: u64, entry: Entry) -> Result<(), String> {
        let Some(workflow) = self.workflow().cloned() else {
            return self.begin(entry);
        };
        let mut operations = workflow.lock();
        if self.trial_until.is_some_and(|until| operations.moment >= until) {
            return Ok(());
        }
        // The future was at rest after the last entry, so the wake has come from elsewhere.
        if self.woken.0.load(SeqCst) {
            return Err(NOT_DURABLE.into());
        }

        match entry {
            Entry::Seed(_)
            | Entry::Start { .. }
            | Entry::LateSignal(..)
            | Entry::UnreadSignal(_)
            | Entry::Resolved(_) => {}
            Entry::Details(details) => self.details = details,
            Entry::Issued(label) => {
                let details = self.seed.map(|_| mem::take(&mut self.details));
                compare::issue(&mut operations, &label, details, &mut self.changed)?;
            }
            Entry::Stopped(id) => compare::stop(&mut operations, id)?,
            Entry::ChildCommitted(id) => {
                if let Some(record) = operations.history.get_mut(&id) {
                    record.has_committed = true;
                }
            }
            Entry::Repeatable(id, is_repeatable) => {
                if let Some(record) = operations.history.get_mut(&id) {
                    record.is_repeatable = is_repeatable;
                }
            }
            Entry::Done(..)
            | Entry::Signal(_)
            | Entry::Update(..)
            | Entry::Cancel
            | Entry::Full => {
                operations.now = self.started_at + time;
                operations.arrival += 1;
                drop(operations);
                return self.deliver(&workflow, entry);
            }
        }
        Ok(())
    }

    fn begin(&mut self, entry: Entry) -> Result<(), String> {
        if let Entry::Seed(seed) = entry {
            self.seed = Some(seed);
            return Ok(());
        }
        let Entry::Start { input, version, time } = entry else { return Err(NO_START.into()) };

        let mut operations = Operations::new(self.seed.is_none(), time);
        operations.trial_until = self.trial_until;
        operations.planted = self.planted.take();
        let workflow = Arc::new(LoadedWorkflow {
            origin: self.origin.clone(),
            version,
            seed: self.seed,
            heir: OnceLock::new(),
            operations: Mutex::new(operations),
        });
        // tokio's `select!` yields when the task's budget is used up, which would differ between replays.
        let future =
            tokio::task::unconstrained(run(workflow.clone(), input, self.trial_until.is_some()));

        self.started_at = time;
        self.started = Some(Started { workflow, future: Box::pin(future) });
        self.woken.0.store(true, SeqCst);
        self.poll()
    }

    /// Lets the code react to an entry.
    fn deliver(&mut self, workflow: &LoadedWorkflow, entry: Entry) -> Result<(), String> {
        match entry {
            Entry::Done(id, outcome, _) => self.done(workflow, id, outcome)?,
            Entry::Update(_, change) => workflow.take_update(change)?,
            Entry::Cancel => self.cancel(workflow)?,
            Entry::Full => self.refuse_all(workflow, WorkflowError::JournalFull)?,
            Entry::Signal(signal) => {
                let mut operations = workflow.lock();
                let arrival = operations.arrival;
                operations.signals.insert(arrival, signal);
                self.signals.push(arrival);
            }
            _ => {}
        }

        let mut operations = workflow.lock();
        let is_idle = operations.idle_waker.is_some() && operations.is_idle();
        let waker = operations.idle_waker.take_if(|_| is_idle);
        drop(operations);
        if let Some(waker) = waker {
            waker.wake();
        }

        self.poll()
    }

    fn done(&mut self, workflow: &LoadedWorkflow, id: u32, outcome: Outcome) -> Result<(), String> {
        let mut operations = workflow.lock();
        operations.stops.remove(&id);
        if let Some(record) = operations.history.get_mut(&id) {
            record.outcome = Some(outcome.clone());
        }
        let ended = operations.open.remove(&id);
        drop(operations);

        if ended.as_ref().is_some_and(|operation| operation.is_wanted) {
            workflow.lock().complete(id, outcome);
            self.poll()?;
        }
        Ok(())
    }

    fn cancel(&mut self, workflow: &LoadedWorkflow) -> Result<(), String> {
        let mut operations = workflow.lock();
        let is_format_1 = operations.is_format_1;
        let has_succeeded = !is_format_1 && matches!(operations.returned, Some(Ok(_)));
        if operations.is_undoing() || operations.is_committed || has_succeeded {
            return Ok(());
        }

        operations.is_cancelled = true;
        // The code may count on a call or a send from the moment that it has created it.
        let is_withdrawn = |kind| !is_format_1 && !matches!(kind, Kind::Call | Kind::Send);
        let withdrawn = operations.withdraw(is_withdrawn, &WorkflowError::Cancelled);
        // The function may still complete without noticing, and then relies on the children that it has left running.
        operations.stop_children(is_format_1);
        let timers: Vec<_> = operations.ids(Kind::is_timer).collect();
        drop(operations);
        drop(withdrawn);

        for id in timers {
            workflow.lock().complete(id, Err(WorkflowError::Cancelled));
            self.poll()?;
        }
        Ok(())
    }

    /// Refuses all operations that the journal does not have, now and later. A cancellation goes before `error`.
    fn refuse_all(
        &mut self,
        workflow: &LoadedWorkflow,
        error: WorkflowError,
    ) -> Result<(), String> {
        let mut operations = workflow.lock();
        let is_format_1 = operations.is_format_1;
        let error = if operations.is_cancelled && !is_format_1 {
            WorkflowError::Cancelled
        } else {
            operations.full.insert(error).clone()
        };
        let withdrawn = operations.withdraw(|_| true, &error);
        drop(operations);

        for operation in withdrawn.iter().filter(|operation| is_format_1 && operation.is_wanted) {
            workflow.lock().complete(operation.label.id, Err(error.clone()));
            self.poll()?;
        }

        self.poll()
    }

    /// Shows a trial one outcome, and returns whether its code has taken it.
    fn offer(&mut self, id: u32, outcome: Outcome) -> bool {
        let Some(workflow) = self.workflow().cloned() else { return false };
        workflow.lock().outcomes.insert(id, 0, outcome);
        let waker = workflow.lock().outcomes.show(id);
        if let Some(waker) = waker {
            waker.wake();
        }

        // The real run never takes this path, so a mistake on it must not make that stuck.
        _ = caught(|| self.poll());
        workflow.lock().last_taken == Some(id)
    }

    /// Polls the future, and shows it outcomes, until it has seen all that it waits for.
    fn poll(&mut self) -> Result<(), String> {
        let Some(Started { workflow, future }) = &mut self.started else { return Ok(()) };
        let _replaying = Replaying::begin(workflow.origin.deployed > workflow.version);
        let waker = Waker::from(self.woken.clone());
        workflow.lock().poller = Some(thread::current().id());

        let mut polls = 0;
        let mut idle_polls = 0;
        while polls < POLLS_MAX + idle_polls.min(IDLE_POLLS_MAX) {
            if self.woken.0.swap(false, SeqCst) {
                polls += 1;
                _ = future.as_mut().poll(&mut Context::from_waker(&waker));
                continue;
            }

            let mut operations = workflow.lock();
            idle_polls += usize::from(operations.outcomes.hide());
            let is_trial_over = self
                .trial_until
                .is_some_and(|until| operations.moment >= until || operations.returned.is_some());
            let next = if is_trial_over { None } else { operations.show_next() };

            if let Some(next) = next {
                drop(operations);
                next.wake();
            } else if operations.has_new_state && !is_trial_over {
                drop(operations);
                workflow.check_conditions();
            } else {
                // Nothing is left to show, so a later entry must be able to wake the code.
                operations.poller = None;
                let waits_durably = is_trial_over
                    || operations.outcomes.are_awaited()
                    || operations.idle_waker.is_some();
                return if waits_durably { Ok(()) } else { Err(NOT_DURABLE.into()) };
            }
        }
        Err(NEVER_RESTS.into())
    }

    /// Returns the closure of a step in flight. A wrong guess may have led to another one, so there is none behind a guess.
    pub(super) fn step(&self, id: u32, name: &str) -> Option<StepCode> {
        if self.guessed_from.is_some() {
            return None;
        }

        let operations = self.workflow()?.lock();
        operations.open.get(&id).filter(|operation| operation.label.name == name)?.code.clone()
    }

    /// Returns what this replay cannot prove, although it matches its journal.
    pub(super) fn warnings(&self) -> BTreeSet<String> {
        let Some(workflow) = self.workflow() else { return BTreeSet::new() };
        self.changed.warnings(&workflow.lock())
    }
}

/// Runs the application's function, and then ends the workflow. It never returns.
async fn run(workflow: Arc<LoadedWorkflow>, input: Encoded, is_trial: bool) {
    let returned = (workflow.origin.code.start)(input, workflow.clone()).await;
    workflow.lock().returned =
        Some(returned.clone().map(|output| output.unwrap_or_else(|_| no_value())));

    if !is_trial {
        undo::finish(&workflow, returned).await;
    }
    std::future::pending().await
}

impl Drop for Replay {
    fn drop(&mut self) {
        let Some(Started { workflow, future }) = self.started.take() else { return };
        // The application's destructors may use the context.
        workflow.lock().poller = Some(thread::current().id());
        _ = caught(|| drop(future));

        // The closures hold contexts, which would keep the operations alive.
        let operations = mem::take(&mut *workflow.lock());
        _ = caught(|| drop(operations));
    }
}
