//! Feeds a journal to a workflow's future, without I/O.
//!
//! One operation completes at a time, and the future is then polled until it rests. So ordinary combinators decide
//! alike in every replay.

use super::{
    Pending, Workflow, WorkflowContext, WorkflowError,
    context::decoded,
    journal::{Entry, Kind, Label, Outcome, entries},
    messages::{Command, Decision, Turn},
    operations::{Boxed, Live, StepCode},
    run::Stored,
};
use crate::{
    actors::{ActorId, Encoded, limits::at_most, value::encoded_checked},
    util::panics::caught,
};
use std::{
    future::poll_fn,
    marker::PhantomData,
    mem::take,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
    thread,
};

const NOT_DURABLE: &str = "the code awaits something that is not durable, such as a tokio timer, a task or a socket: \
    move that into a step, or use `cx.sleep`";

const NEVER_RESTS: &str = "the code loops without waiting for anything durable: end the loop at `Cancelled` and \
    `JournalFull`, which every later operation returns too";

/// A future that needs this many polls for one outcome never rests.
const POLLS_MAX: usize = 200_000;

/// The bytes that a command adds to a decision beside its value and its name.
const COMMAND_BYTES: u64 = 96;

/// The function of one type of workflow.
#[derive(Clone)]
pub(in crate::actors) struct Code(Arc<dyn Fn(Encoded, Arc<Live>) -> Boxed<Outcome> + Send + Sync>);

impl Code {
    pub(in crate::actors) fn new<W: Workflow, F>(
        code: impl Fn(W, WorkflowContext<W>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<W::Output, WorkflowError>> + Send + 'static,
    {
        Self(Arc::new(move |input, live| {
            let running = code(decoded(input, &live), WorkflowContext { live, workflow: PhantomData });
            Box::pin(async move { Ok(encoded_checked(&running.await?)?) })
        }))
    }
}

/// Runs the application's future, then its undo actions if it has failed, and ends the workflow. The end is an
/// operation that completes only if its value is refused, or if an operator retries the undo actions.
async fn run_to_end(live: Arc<Live>, code: Boxed<Outcome>) {
    let end = |command| Pending::start(&live, (Kind::End, "".into()), |_| command, None, |_, _| ());
    let idle = || {
        poll_fn(|context| {
            let mut operations = live.lock();
            operations.idle_waker = (!operations.is_idle()).then(|| context.waker().clone());
            if operations.idle_waker.is_some() { Poll::Pending } else { Poll::Ready(()) }
        })
    };
    let error = match code.await {
        Ok(output) => end(Command::End(Ok(output))).await.expect_err("an accepted end has no outcome"),
        Err(error) => error.shortened(),
    };
    live.lock().stop_children();
    idle().await;
    let mut actions: Vec<_> = take(&mut live.lock().undo_actions).into_iter().enumerate().rev().collect();
    loop {
        let mut first_failure = None;
        for (index, mut action) in take(&mut actions) {
            live.lock().begin_undo(index);
            if let Err(failure) = action().await {
                first_failure.get_or_insert(failure);
                actions.push((index, action));
            }
            idle().await;
        }
        let undo_failed =
            |failure| WorkflowError::UndoFailed(format!("{failure}. It followed: {error}")).shortened();
        let _ = end(first_failure
            .map(undo_failed)
            .map_or_else(|| Command::End(Err(error.clone())), Command::AwaitOperator))
        .await;
    }
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, SeqCst);
    }
}

/// A workflow's future, and how far it has followed the journal. It can be dropped and made again at any time.
pub(super) struct Replay {
    code: Code,
    /// The version of this binary.
    deployed: u32,
    actor: ActorId,
    run: u64,
    /// The bytes of the journal that were fed.
    pub(super) length: usize,
    started_at: u64,
    signals: usize,
    woken: Arc<Woken>,
    started: Option<(Arc<Live>, Boxed<()>)>,
}

impl Replay {
    pub(super) fn new(code: &Code, deployed: u32, actor: &ActorId, run: u64) -> Self {
        Self {
            code: code.clone(),
            deployed,
            actor: actor.clone(),
            run,
            length: 0,
            started_at: 0,
            signals: 0,
            woken: Arc::default(),
            started: None,
        }
    }

    /// Replays a whole journal.
    pub(super) fn of(code: &Code, deployed: u32, actor: &ActorId, stored: &Stored) -> Result<Self, String> {
        let mut replay = Self::new(code, deployed, actor, stored.progress.run);
        replay.feed(&stored.journal).map(|()| replay)
    }

    /// Continues with the next bytes of the journal. After an error, the replay is at its beginning again.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Result<(), String> {
        self.length += bytes.len();
        let fed = caught(|| entries(bytes).try_for_each(|entry| self.take(entry?)));
        let fed = fed.unwrap_or_else(|panic| Err(format!("panic: {panic}")));
        fed.inspect_err(|_| *self = Self::new(&self.code, self.deployed, &self.actor, self.run))
    }

    fn take(&mut self, (time, entry): (u64, Entry)) -> Result<(), String> {
        if let Entry::Start { input, version, time } = entry {
            let live = Arc::new(Live {
                actor: self.actor.clone(),
                run: self.run,
                version,
                may_drop_fields: self.deployed > version,
                operations: Default::default(),
            });
            let (code, shared) = (self.code.clone(), live.clone());
            // tokio's `select!` yields when the task's budget is used up, which would differ between replays.
            let future =
                tokio::task::unconstrained(
                    async move { run_to_end(shared.clone(), code.0(input, shared)).await },
                );
            (live.lock().now, self.started_at) = (time, time);
            self.started = Some((live, Box::pin(future)));
            self.woken.0.store(true, SeqCst);
            return self.poll();
        }
        let live = self.started.as_ref().ok_or("the journal has no start")?.0.clone();
        if self.woken.0.load(SeqCst) {
            return Err(NOT_DURABLE.into());
        }
        let (mut operations, mut ended) = (live.lock(), Vec::new());
        let mut completed: Vec<(u32, Outcome)> = Vec::new();
        match entry {
            Entry::Issued(recorded) => {
                return compare(&recorded, operations.starts.pop_front().map(|(label, _)| label));
            }
            Entry::Stopped(id) if operations.stops.remove(&id) => {
                if operations.open.get(&id).is_some_and(|it| it.label.kind.is_timer()) {
                    operations.open.remove(&id);
                }
                return Ok(());
            }
            Entry::Stopped(id) => {
                return Err(format!("operation {id} was dropped, but the code now keeps it"));
            }
            Entry::Start { .. } => unreachable!("it was handled above"),
            Entry::Done(id, outcome, _) => {
                operations.stops.remove(&id);
                ended.extend(operations.open.remove(&id));
                completed.extend(ended.iter().any(|it| it.is_wanted).then_some((id, outcome)));
            }
            Entry::Signal(signal) => {
                self.signals += 1;
                operations.signals.insert(self.signals, signal);
            }
            Entry::Cancel if operations.undoing.is_some() => {}
            Entry::Cancel => {
                operations.refusal = Some(WorkflowError::Cancelled);
                operations.stop_children();
                completed
                    .extend(operations.ids(Kind::is_timer).map(|id| (id, Err(WorkflowError::Cancelled))));
            }
            Entry::Full => {
                operations.refusal.get_or_insert(WorkflowError::JournalFull);
                let (kept, refused) =
                    take(&mut operations.starts).into_iter().partition(|(it, _)| it.uses_reserve());
                operations.starts = kept;
                for (Label { id, .. }, _) in refused {
                    operations.stops.remove(&id);
                    ended.extend(operations.open.remove(&id));
                }
                let wanted = ended.iter().filter(|it| it.is_wanted);
                completed.extend(wanted.map(|it| (it.label.id, Err(WorkflowError::JournalFull))));
            }
        }
        operations.now = self.started_at + time;
        drop(operations);
        for (id, outcome) in completed {
            let waker = live.lock().complete(id, outcome);
            waker.into_iter().for_each(Waker::wake);
            self.poll()?;
        }
        let mut operations = live.lock();
        let is_idle = operations.idle_waker.is_some() && operations.is_idle();
        let waker = operations.idle_waker.take_if(|_| is_idle);
        drop(operations);
        waker.into_iter().for_each(Waker::wake);
        self.poll()
    }

    fn poll(&mut self) -> Result<(), String> {
        let (Some((live, future)), waker) = (&mut self.started, Waker::from(self.woken.clone())) else {
            return Ok(());
        };
        live.lock().poller = Some(thread::current().id());
        let rests = (0..POLLS_MAX).any(|_| {
            if self.woken.0.swap(false, SeqCst) {
                let _ = future.as_mut().poll(&mut Context::from_waker(&waker));
                return false;
            }
            let Some((id, outcome)) = live.lock().next_ready() else { return true };
            let waker = live.lock().complete(id, outcome);
            waker.into_iter().for_each(Waker::wake);
            false
        });
        let mut operations = live.lock();
        operations.poller = None;
        let waits_durably = !operations.wakers.is_empty() || operations.idle_waker.is_some();
        if rests && waits_durably {
            Ok(())
        } else {
            Err(if rests { NOT_DURABLE } else { NEVER_RESTS }.into())
        }
    }

    /// Returns the next of the starts and stops that the journal lacks. They stay here until it has them.
    pub(super) fn decision(&self, turn: &Turn) -> Decision {
        let Some(operations) = self.started.as_ref().map(|(live, _)| live.lock()) else {
            return Decision::default();
        };
        let issued = |count| ..operations.starts.get(count).map_or(u32::MAX, |(label, _)| label.id);
        let stops: Vec<_> = operations.stops.range(issued(0)).take(turn.batch as usize).copied().collect();
        let (mut starts, mut bytes, mut places) = (Vec::new(), 0, 0..turn.places);
        // The others follow once an operation in flight has ended.
        let startable = operations
            .starts
            .iter()
            .take_while(|(it, _)| it.kind.is_timer() || it.kind == Kind::End || places.next().is_some());
        let mut has_more = false;
        for (label, command) in startable {
            let size = match command {
                Command::Send(_, value) | Command::End(Ok(value)) => value.len() as u64,
                _ => 0,
            };
            let fits = at_most("message_bytes_max", size, turn.bytes_max);
            bytes +=
                COMMAND_BYTES + 2 * label.name.len() as u64 + if fits.is_ok() { size } else { COMMAND_BYTES };
            has_more = starts.len() as u64 == turn.batch || bytes > turn.bytes_max && !starts.is_empty();
            if has_more {
                break;
            }
            starts.push((label.clone(), fits.map_or_else(Command::Refused, |()| command.clone())));
        }
        has_more |= operations.stops.range(issued(starts.len())).nth(stops.len()).is_some();
        Decision { stops, starts, has_more }
    }

    /// Returns the closure of a step in flight.
    pub(super) fn step(&self, id: u32, name: &str) -> Option<StepCode> {
        self.started.as_ref()?.0.lock().open.get(&id).filter(|it| it.label.name == name)?.code.clone()
    }
}

fn compare(recorded: &Label, found: Option<Label>) -> Result<(), String> {
    if found.as_ref() == Some(recorded) {
        return Ok(());
    }
    let found = found.map_or("nothing".into(), |label| format!("`{label}`"));
    Err(format!(
        "operation {} was `{recorded}`, but the code now does {found}: roll back, and guard the change with \
         `cx.version()`. If the code has not changed, it is not deterministic",
        recorded.id
    ))
}

/// The closures hold contexts, which would keep the operations alive.
impl Drop for Replay {
    fn drop(&mut self) {
        let Some((live, future)) = self.started.take() else { return };
        let operations = take(&mut *live.lock());
        drop(caught(|| drop((future, operations))));
    }
}
