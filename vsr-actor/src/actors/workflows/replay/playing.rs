//! Applies the entries of a journal to a replay, one at a time.

use super::{
    Replay, Started,
    compare::{self, Issued},
    finish::finish,
    inferred::Notes,
    operations::{LoadedWorkflow, Operations},
    polling::NOT_DURABLE,
};
use crate::{
    actors::{
        model::Encoded,
        workflow_data::{
            format::Format,
            journal::{Entry, Kind, Outcome, entries, no_value},
        },
        workflows::WorkflowError,
    },
    guard,
    util::caught,
};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, OnceLock, atomic::Ordering::SeqCst},
};

const NO_START: &str = "the journal has no start";

impl Replay {
    pub(super) fn play_all(&mut self) -> Result<Arc<LoadedWorkflow>, String> {
        let journal = self.origin.journal().clone();
        self.play(0, &journal)?;
        Ok(self.workflow().ok_or(NO_START)?.clone())
    }

    /// `bytes` begin at the offset `from` of the journal.
    pub(super) fn play(&mut self, from: usize, bytes: &[u8]) -> Result<(), String> {
        let entries: Vec<_> = entries(bytes).collect::<Result<_, _>>()?;
        let mut late_signals = BTreeMap::new();
        let mut questions = BTreeMap::<_, Vec<_>>::new();
        for (_, entry) in &entries {
            match entry {
                Entry::LateSignal(wait, signal) => _ = late_signals.insert(*wait, signal.clone()),
                Entry::Asked(doubt) => questions.entry(doubt.subject).or_default().push(doubt.kind),
                _ => {}
            }
        }
        if !late_signals.is_empty() && self.started.is_some() {
            // This future may have seen the timeout that the signal replaces.
            self.restart();
            return self.play_all().map(drop);
        }

        let first_new = self.logging.first_new(from, bytes, &entries);
        let played = caught(|| {
            for (index, (time, entry)) in entries.into_iter().enumerate() {
                guard::note_progress();
                if let Some(first_new) = first_new {
                    self.logging.begin_entry(&entry, index >= first_new);
                }
                if let Entry::Done(id, ..) = &entry
                    && let Some(signal) = late_signals.remove(id)
                {
                    self.play_entry(time, Entry::Signal(signal))?;
                }
                if let Entry::Done(id, ..) = &entry
                    && let Some((kinds, workflow)) =
                        questions.remove(&Some(*id)).zip(self.workflow())
                {
                    workflow.lock().note_asked(*id, kinds);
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
            | Entry::StartOp(_)
            | Entry::Refusal(..)
            | Entry::Asked(_)
            | Entry::Answered(..)
            | Entry::Start { .. }
            | Entry::LateSignal(..)
            | Entry::UnreadSignal(_)
            | Entry::Resolved(_) => {}
            Entry::Details(details) => self.details = details,
            Entry::Terms(terms) => self.terms = Some(terms),
            Entry::Saga => compare::saga_mark(&mut operations)?,
            Entry::Issued(label) => {
                let mut details = self.seed.map(|_| mem::take(&mut self.details));
                if self.origin.is_outline {
                    details = details.and_then(|kept| compare::completed(kept, &operations));
                }
                let issued = Issued {
                    label,
                    details,
                    terms: self.terms.take(),
                    time: self.started_at + time,
                };
                compare::issue(&mut operations, issued, &mut self.changed)?;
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
            | Entry::UpdateDifference(..)
            | Entry::Cancel
            | Entry::Withdrawn
            | Entry::Full => {
                // An outcome may have passed older entries in the queue of updates.
                operations.now = operations.now.max(self.started_at + time);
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
        if let Entry::StartOp(op) = entry {
            self.start_op = op;
            return Ok(());
        }
        let Entry::Start { input, version, time } = entry else { return Err(NO_START.into()) };

        let mut operations = Operations::new(Format::of(self.seed), time);
        operations.inferred = Notes::new(self.trial_until, self.planted.take());
        let workflow = Arc::new(LoadedWorkflow {
            origin: self.origin.clone(),
            version,
            seed: self.seed,
            start_op: self.start_op,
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
            Entry::UpdateDifference(_, difference) => {
                let change = difference.follow(&mut self.last_state);
                workflow.take_update(change.ok_or("the journal has a damaged update")?)?;
            }
            Entry::Cancel if workflow.lock().is_saga() => workflow.lock().cancel_saga(),
            Entry::Cancel => self.cancel(workflow)?,
            Entry::Withdrawn => {
                let withdrawn = workflow.lock().withdraw(|_| true, &WorkflowError::Cancelled);
                // Their closures must be dropped without the lock.
                drop(withdrawn);
            }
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
        let format = operations.format;
        let has_succeeded =
            format.orders_cancellations() && matches!(operations.returned, Some(Ok(_)));
        if operations.is_undoing() || operations.is_committed || has_succeeded {
            return Ok(());
        }

        operations.is_cancelled = true;
        // The code may count on a call or a send from the moment that it has created it.
        let is_withdrawn =
            |kind| format.orders_cancellations() && !matches!(kind, Kind::Call | Kind::Send);
        let withdrawn = operations.withdraw(is_withdrawn, &WorkflowError::Cancelled);
        // The function may still complete without noticing, and then relies on the children that it has left running.
        operations.stop_children(!format.tracks_children());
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
    pub(super) fn refuse_all(
        &mut self,
        workflow: &LoadedWorkflow,
        error: WorkflowError,
    ) -> Result<(), String> {
        let mut operations = workflow.lock();
        let format = operations.format;
        let error = if operations.is_cancelled && format.orders_cancellations() {
            WorkflowError::Cancelled
        } else {
            operations.full.insert(error).clone()
        };
        let withdrawn = operations.withdraw(|_| true, &error);
        drop(operations);

        for operation in
            withdrawn.iter().filter(|operation| !format.withholds_refused() && operation.is_wanted)
        {
            workflow.lock().complete(operation.label.id, Err(error.clone()));
            self.poll()?;
        }

        self.poll()
    }
}

/// Runs the application's function, and then ends the workflow. It never returns.
async fn run(workflow: Arc<LoadedWorkflow>, input: Encoded, is_trial: bool) {
    let returned = (workflow.origin.code.start)(input, workflow.clone()).await;
    workflow.lock().returned =
        Some(returned.clone().map(|output| output.unwrap_or_else(|_| no_value())));

    if !is_trial {
        finish(&workflow, returned).await;
    }
    std::future::pending().await
}
