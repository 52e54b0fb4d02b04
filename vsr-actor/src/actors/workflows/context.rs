//! What a workflow's code can do.

use super::{
    Run, Workflow, WorkflowError, WorkflowMessage,
    journal::{Kind, MILLISECOND},
    messages::{Command, Waiter},
    operations::{Live, StepCode},
};
use crate::{
    actors::{
        Actor, ActorId, Attempt, EffectError, Encoded, Failure,
        limits::check_key,
        value::{Loss, decode_whole, encoded_checked},
        workflows::TURN,
    },
    util::random::mix,
};
use serde::{Serialize, de::DeserializeOwned};
use smol_str::{SmolStr, format_smolstr};
use std::{
    fmt,
    marker::PhantomData,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// The durable operations of one workflow. Each starts when it is created, and not when it is awaited.
///
/// After a cancellation, sleeps and waits for a signal end with [`Cancelled`](WorkflowError::Cancelled), and so does
/// each new operation outside of undo actions. Calls and steps in flight finish, so that the code knows what to undo.
///
/// # Panics
/// Only the workflow's own future may use the context, apart from [`key`](Self::key) and [`version`](Self::version).
/// The other methods panic inside a step or a spawned task.
pub struct WorkflowContext<W> {
    pub(super) live: Arc<Live>,
    pub(super) workflow: PhantomData<fn(W)>,
}

impl<W: Workflow> WorkflowContext<W> {
    /// Returns the workflow's key.
    #[must_use]
    pub fn key(&self) -> &str {
        self.live.actor.key()
    }

    /// Returns the version that was active when this workflow started. Guard a change of the code with it, so that
    /// running workflows keep their path.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.live.version
    }

    /// Returns the replicated time, in whole milliseconds, of the start, outcome or signal that the code has seen last.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.live.lock_for_code().now)
    }

    /// Returns the next random number, which is the same in every replay. Do not use it for secrets.
    #[must_use]
    pub fn random(&self) -> u64 {
        let mut operations = self.live.lock_for_code();
        operations.random_numbers += 1;
        mix(self.live.run ^ mix(operations.random_numbers))
    }

    /// Runs `code` until it succeeds, and records its first result. This is the place for I/O.
    ///
    /// A step is an [effect](crate::actors::Effects) with this name. So it runs at least once, is retried after an
    /// error unless that is [final](crate::actors::Retry::never), and has its own
    /// [settings](crate::actors::Effects::step_config). Pass [`Attempt::key`] to the receiver. It is the same in all
    /// attempts, and follows from the workflow, the name, and the number of earlier steps with that name.
    ///
    /// A step that is dropped, as by `select!`, is not tried again. Its outcome is then unknown, as it is after
    /// [`GaveUp`](WorkflowError::GaveUp). If that can happen, register its undo action first.
    ///
    /// # Panics
    /// If the name is `workflow-turn`.
    pub fn step<T, F>(
        &self,
        name: &'static str,
        code: impl FnOnce(Attempt) -> F + Clone + Send + Sync + 'static,
    ) -> Pending<T>
    where
        T: Serialize + DeserializeOwned,
        F: Future<Output = Result<T, EffectError>> + Send + 'static,
    {
        assert!(name != TURN, "the name {TURN:?} is reserved: give the step another");
        let code: StepCode = Arc::new(move |attempt| {
            let running = code.clone()(attempt);
            Box::pin(async move { Ok(encoded_checked(&running.await?).map_err(Into::into)) })
        });
        Pending::start(
            &self.live,
            (Kind::Step, SmolStr::new_static(name)),
            Command::Step,
            Some(code),
            decoded,
        )
    }

    /// Sends a message to an actor exactly once, and returns its reply. If the handler fails, the error is
    /// [`Refused`](WorkflowError::Refused), and the actor is unchanged.
    ///
    /// A call that is dropped still runs, but the code behind it does not. So for parallel branches that register undo
    /// actions, use `join!` and not `try_join!`.
    pub fn call<A: Actor>(&self, key: impl AsRef<str>, message: A::Message) -> Pending<A::Reply> {
        self.message(Kind::Call, ActorId::of::<A>(key.as_ref()), encoded_checked(&message), decoded)
    }

    /// Sends a message to an actor exactly once. It completes when the message is queued.
    pub fn send<A: Actor>(&self, key: impl AsRef<str>, message: A::Message) -> Pending<()> {
        self.message(Kind::Send, ActorId::of::<A>(key.as_ref()), encoded_checked(&message), |_, _| ())
    }

    /// Starts another workflow, and returns its result. If the key is taken by one with the same input, this awaits
    /// that one.
    ///
    /// The child is cancelled if this workflow is cancelled or fails. Otherwise it runs on, even if it is not awaited.
    pub fn child<C: Workflow>(&self, key: impl AsRef<str>, input: C) -> Pending<C::Output> {
        let parent = Waiter { run: self.live.run, id: self.live.lock_for_code().next_id };
        let start = encoded_checked(&WorkflowMessage::StartChild(input, parent));
        self.message(Kind::Child, ActorId::of::<Run<C>>(key.as_ref()), start, decoded)
    }

    /// Waits for at least this long. A sleeping workflow takes no memory.
    pub fn sleep(&self, delay: Duration) -> Pending<()> {
        self.timer(Kind::Sleep, Command::Sleep(milliseconds(delay)), |_, _| ())
    }

    /// Waits until this [replicated time](Self::now).
    pub fn sleep_until(&self, time: SystemTime) -> Pending<()> {
        let time = milliseconds(time.duration_since(UNIX_EPOCH).unwrap_or_default());
        self.timer(Kind::Sleep, Command::SleepUntil(time), |_, _| ())
    }

    /// Returns the next signal, or `None` after `timeout`. `Duration::MAX` waits forever.
    ///
    /// Signals are queued until the code asks for them. Dropping the operation loses none.
    pub fn signal(&self, timeout: Duration) -> Pending<Option<W::Signal>> {
        let convert = |signal: Encoded, live: &Live| (!signal.is_empty()).then(|| decoded(signal, live));
        self.timer(Kind::Signal, Command::Sleep(milliseconds(timeout)), convert)
    }

    /// Registers an action that runs if the workflow returns an error, as after a cancellation.
    ///
    /// The actions run one at a time, the last one first, once no step, call or child is in flight. A cancellation does
    /// not affect them. If one fails, the others still run, and the workflow ends as
    /// [`UndoFailed`](WorkflowError::UndoFailed). An operator's retry runs the failed actions again, and their steps
    /// keep their keys. A call would be repeated, so give each its own action.
    ///
    /// # Panics
    /// Inside an undo action.
    pub fn undo<T, F>(&self, action: impl FnOnce(Self) -> F + Clone + Send + 'static)
    where
        F: Future<Output = Result<T, WorkflowError>> + Send + 'static,
    {
        let is_undoing = self.live.lock_for_code().undoing.is_some();
        assert!(!is_undoing, "an undo action has registered another: register both before the failure");
        let cx = self.clone();
        self.live.lock().undo_actions.push(Box::new(move || {
            let running = action.clone()(cx.clone());
            Box::pin(async move { running.await.map(drop) })
        }));
    }

    fn timer<T>(&self, kind: Kind, command: Command, convert: fn(Encoded, &Live) -> T) -> Pending<T> {
        Pending::start(&self.live, (kind, SmolStr::default()), |_| command, None, convert)
    }

    fn message<T>(
        &self,
        kind: Kind,
        to: ActorId,
        message: Result<Encoded, Failure>,
        convert: fn(Encoded, &Live) -> T,
    ) -> Pending<T> {
        let has_key = check_key(to.key());
        let name = format_smolstr!("{} {}", to.type_name(), if has_key.is_ok() { to.key() } else { "" });
        let command =
            has_key.and(message).map_or_else(Command::Refused, |message| Command::Send(to, message));
        Pending::start(&self.live, (kind, name), |_| command, None, convert)
    }
}

fn milliseconds(time: Duration) -> u64 {
    time.as_nanos().div_ceil(MILLISECOND.into()).try_into().unwrap_or(u64::MAX)
}

/// A value of another type makes the workflow stuck, so that a rollback can resume it.
pub(super) fn decoded<T: Serialize + DeserializeOwned>(value: Encoded, live: &Live) -> T {
    match decode_whole(&value) {
        Ok((_, Some(Loss { field, .. }))) if !live.may_drop_fields => panic!(
            "a value in the journal has the field `{field}`, which this binary does not know: give it a serde alias \
             if it was renamed, or raise the version of `Actors` to drop it"
        ),
        Ok((value, _)) => value,
        Err(error) => panic!("a value in the journal has another type: {error}"),
    }
}

/// A durable operation that has started. Dropping it ends a sleep, a wait, or the retries of a step.
#[must_use = "only awaiting an operation shows whether it has failed, and dropping a step gives it up"]
pub struct Pending<T> {
    live: Arc<Live>,
    /// `None` once it has completed.
    id: Option<u32>,
    convert: fn(Encoded, &Live) -> T,
}

impl<T> Pending<T> {
    pub(super) fn start(
        live: &Arc<Live>,
        (kind, name): (Kind, SmolStr),
        command: impl FnOnce(u64) -> Command,
        code: Option<StepCode>,
        convert: fn(Encoded, &Live) -> T,
    ) -> Self {
        // A closure may own operations, so the last reference must not be dropped under the lock.
        let id = Some(live.lock_for_code().start((kind, name), command, code.clone()));
        Self { live: live.clone(), id, convert }
    }
}

impl<T> Future for Pending<T> {
    type Output = Result<T, WorkflowError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let id = self.id.expect("an operation was polled after it had completed");
        let mut operations = self.live.lock_for_code();
        let Some(outcome) = operations.outcomes.remove(&id) else {
            operations.wakers.insert(id, context.waker().clone());
            return Poll::Pending;
        };
        operations.signal_numbers.remove(&id);
        drop(operations);
        self.id = None;
        Poll::Ready(outcome.map(|value| (self.convert)(value, &self.live)))
    }
}

impl<T> Drop for Pending<T> {
    fn drop(&mut self) {
        self.id.into_iter().for_each(|id| self.live.lock().abandon(id));
    }
}

impl<W> Clone for WorkflowContext<W> {
    fn clone(&self) -> Self {
        Self { live: self.live.clone(), workflow: PhantomData }
    }
}

impl<W> fmt::Debug for WorkflowContext<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("WorkflowContext").field(&self.live.actor).finish()
    }
}

impl<T> fmt::Debug for Pending<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Pending").field(&self.id).finish()
    }
}
