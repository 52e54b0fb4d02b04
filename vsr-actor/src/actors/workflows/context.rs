//! What a workflow's code can do.

use super::{
    Pending, Run, Workflow, WorkflowError, WorkflowMessage, WorkflowState,
    describing::{
        child_seed, erased, message_signature, milliseconds, rehash, sending, step_signature,
    },
    pending::{Convert, decoded, decoded_from},
    replay::{
        LoadedWorkflow, Signature, StepCode, Ticket,
        inferred::{UndoCode, stand_in},
        operations::Operations,
    },
    state::StateType,
};
use crate::{
    actors::{
        effects::{Attempt, EffectError},
        model::{
            Actor, ActorId, ActorMethod, Encoded, Failure, returned::NoReply,
            summary::content_hash, value::encoded_checked,
        },
        workflow_data::{
            control::{Command, Parent, Waiter},
            journal::Kind,
            state_change::StoredState,
        },
    },
    util::mix,
};
use parking_lot::MutexGuard;
use serde::{Serialize, de::DeserializeOwned};
use smol_str::SmolStr;
use std::{
    fmt,
    marker::PhantomData,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// The durable operations of one workflow. Each starts when it is created, and not when it is
/// awaited.
///
/// The code must be [deterministic](super#rules-for-the-code). [`Pending`] says what happens to an
/// operation that the code drops.
///
/// # Cancellation
/// A cancellation makes operations return [`Cancelled`](WorkflowError::Cancelled):
///
/// | operation | after the cancellation |
/// |---|---|
/// | `sleep`, `signal`, `wait_until`, or a step that has not begun | returns `Cancelled` at once |
/// | a step that has begun | finishes, with all its retries, and returns its result |
/// | a call that was sent | finishes, and returns its reply |
/// | any new operation outside of undo actions | returns `Cancelled` |
///
/// A workflow that is cancelled during its last step or call completes normally. A loop that
/// ignores errors must still end at `Cancelled`, or the workflow becomes stuck.
///
/// After a failover, a step that was requested before it counts as begun, because the old primary
/// may have attempted it.
///
/// If the code creates a message after the cancellation, never awaits it, and returns `Ok`, the
/// message is sent after all. A child of the workflow's own type becomes a dead letter instead,
/// because it may be the next round of what was cancelled.
///
/// # Panics
/// Only the workflow's own future may use the context, apart from [`key`](Self::key) and
/// [`version`](Self::version). The other methods panic inside a step or a spawned task.
pub struct WorkflowContext<W> {
    workflow: Arc<LoadedWorkflow>,
    /// Whether it is the one inside a `Saga`, which alone may be used then.
    is_of_saga: bool,
    input: PhantomData<fn(W)>,
}

impl<W> WorkflowContext<W> {
    pub(super) fn new(workflow: Arc<LoadedWorkflow>) -> Self {
        Self { workflow, is_of_saga: false, input: PhantomData }
    }

    pub(super) fn for_saga(self) -> Self {
        Self { is_of_saga: true, ..self }
    }

    fn operations(&self) -> MutexGuard<'_, Operations> {
        let operations = Some(self.workflow().lock_for_code());
        operations.filter(|operations| operations.is_saga() == self.is_of_saga).expect(
            "a saga has used the plain context, whose operations have no role: use only its `Saga`",
        )
    }

    pub(super) fn workflow(&self) -> &Arc<LoadedWorkflow> {
        self.workflow.heir.get().unwrap_or(&self.workflow)
    }
}

impl<W: Workflow> WorkflowContext<W> {
    /// Returns the workflow's key.
    #[must_use]
    pub fn key(&self) -> &str {
        self.workflow.origin.actor.key()
    }

    /// Returns the version that was active when this workflow started. Guard a change of the code with it, so that
    /// running workflows keep their path.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.workflow.version
    }

    /// Returns the replicated time, in whole milliseconds, of the start, outcome or signal that the code has seen last.
    #[must_use]
    pub fn now(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.workflow().lock_for_code().time())
    }

    /// Returns the next random number, which is the same in every replay. Do not use it for secrets.
    #[must_use]
    pub fn random(&self) -> u64 {
        let index = self.workflow().lock_for_code().next_random();
        mix(self.workflow.seed.unwrap_or(self.workflow.origin.run) ^ mix(index))
    }

    /// Runs `code` until it succeeds, and records its first result. This is the place for I/O.
    ///
    /// A step is an [effect](crate::actors::Effects) with this name. So it runs at least once, is retried after an
    /// error unless that is [final](crate::actors::Retry::never), and has its own
    /// [settings](crate::actors::Effects::step_config). Pass [`Attempt::key`] to the receiver. It is the same in all
    /// attempts, and follows from the workflow, the name, and the number of earlier steps with that name. In a loop
    /// or in parallel branches, use [`step_with`](Self::step_with).
    ///
    /// A step that is dropped, as by `select!`, is not tried again. Its outcome is then unknown, as it is after
    /// [`GaveUp`](WorkflowError::GaveUp). An [action that is tied to it](Pending::undo) runs in both cases.
    ///
    /// # Steps can swap their results
    /// This method identifies a step only by its name and its position. If a replay reaches two
    /// such steps in another order, each receives the other's result, and the workflow does not
    /// become stuck. [`TestWorkflow::warnings`](super::TestWorkflow::warnings) and
    /// `workflows check` point out such steps. Use [`step_with`](Self::step_with), with an input
    /// that tells them apart.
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
        let ticket = self.prepare_step::<T>(name, None, erased(code));
        Pending::start(self.workflow(), &ticket, Command::Step(ticket.number), decoded)
    }

    /// Like [`step`](Self::step), with an input that `code` receives in each attempt.
    ///
    /// The input is recorded, and a replay that arrives at another one makes the workflow stuck. The step's key follows
    /// from its input and not from its place, so it stays the same if a restored group reaches the steps in another
    /// order. A second step with the same name and input gets a key of its own.
    ///
    /// Two steps with the same name and the input `()` can still swap their results if a replay
    /// reaches them in another order, and they cause no warning.
    ///
    /// # Panics
    /// If the name is `workflow-turn`.
    pub fn step_with<I, T, F>(
        &self,
        name: &'static str,
        input: I,
        code: impl FnOnce(I, Attempt) -> F + Clone + Send + Sync + 'static,
    ) -> Pending<T>
    where
        I: Serialize + DeserializeOwned + Clone + Send + Sync + 'static,
        T: Serialize + DeserializeOwned,
        F: Future<Output = Result<T, EffectError>> + Send + 'static,
    {
        let encoded = encoded_checked(&input);
        let hash = content_hash(&input);
        let code = erased(move |attempt| code(input, attempt));
        let mut ticket = self.prepare_step::<T>(name, hash, code);

        let command = match encoded {
            Ok(encoded) => {
                ticket.input = Some((encoded, rehash::<I>));
                Command::Step(ticket.number)
            }
            Err(failure) => Command::Refused(failure),
        };
        Pending::start(self.workflow(), &ticket, command, decoded)
    }

    /// Sends a message to an actor exactly once, and returns its reply. If the handler fails, the error is
    /// [`Refused`](WorkflowError::Refused), and the actor is unchanged.
    ///
    /// A call that is dropped still runs.
    pub fn call<A: Actor>(&self, key: impl AsRef<str>, message: A::Message) -> Pending<A::Reply> {
        self.call_as::<A, _>(key.as_ref(), message)
    }

    /// Like [`call`](Self::call), for a method. Both are the same operation, so switching needs no
    /// [guard](Self::version).
    pub fn invoke<M: ActorMethod>(&self, key: impl AsRef<str>, method: M) -> Pending<M::Reply> {
        self.call_as::<M::Actor, _>(key.as_ref(), method.into())
    }

    /// Like [`send`](Self::send), for a method. It compiles only if the method returns nothing, so no refusal is lost.
    ///
    /// If the handler fails, the message becomes a dead letter.
    pub fn tell<M: ActorMethod<Reply: NoReply>>(
        &self,
        key: impl AsRef<str>,
        method: M,
    ) -> Pending<()> {
        self.send::<M::Actor>(key, method.into())
    }

    fn call_as<A: Actor, R: Serialize + DeserializeOwned>(
        &self,
        key: &str,
        message: A::Message,
    ) -> Pending<R> {
        let to = ActorId::of::<A>(key);
        let mut ticket = self.prepare_message(Kind::Call, &to, content_hash(&message));
        ticket.stand_in = stand_in::<R>;
        Pending::start(
            self.workflow(),
            &ticket,
            sending(to, encoded_checked(&message)),
            decoded_from::<A, R>,
        )
    }

    /// Sends a message to an actor exactly once. It completes when the message is queued.
    ///
    /// If the handler fails, the message becomes a dead letter.
    pub fn send<A: Actor>(&self, key: impl AsRef<str>, message: A::Message) -> Pending<()> {
        let to = ActorId::of::<A>(key.as_ref());
        let ticket = self.prepare_message(Kind::Send, &to, content_hash(&message));
        Pending::start(self.workflow(), &ticket, sending(to, encoded_checked(&message)), |_, _| ())
    }

    /// Starts another workflow, and returns its result.
    ///
    /// The child has its own journal, so children also split work that is too large for one
    /// journal.
    ///
    /// # Errors and cancellation
    /// The child's error reaches the parent. If an operator or a caller has cancelled the child,
    /// that error is [`ChildCancelled`](WorkflowError::ChildCancelled). `Cancelled` always means
    /// that the parent itself was cancelled.
    ///
    /// A parent that fails or is cancelled cancels its running children. A parent that completes
    /// leaves them running, even if it has not awaited them.
    ///
    /// A child that cannot start, as when its workflow key is taken by another input, returns
    /// [`Refused`](WorkflowError::Refused). If the parent never awaits it, a dead letter reports
    /// that. A workflow cannot be its own child.
    ///
    /// # Shared children
    /// A workflow key that is taken starts no second child. With the same input, the parent awaits
    /// the existing workflow. So include [`key`](Self::key) in the child's workflow key unless you
    /// mean to share the child. A parent never cancels a child that it has not started, or that
    /// another workflow still awaits.
    ///
    /// A child whose result has expired does not run again while [`Workflow::KEY_RETENTION`] keeps
    /// its workflow key. The parent gets `Refused(NoWorkflow)`, because there is no result to
    /// return. So give a shared child a [`Workflow::RETENTION`] that lasts until its last parent
    /// asks.
    pub fn child<C: Workflow>(&self, key: impl AsRef<str>, input: C) -> Pending<C::Output> {
        let to = ActorId::of::<Run<C>>(key.as_ref());
        let mut ticket = self.prepare_message(Kind::Child, &to, None);
        ticket.stand_in = stand_in::<C::Output>;

        let waiter = Waiter { run: self.workflow.origin.run, id: ticket.id };
        let start = match self.workflow.seed {
            Some(seed) => {
                let seed = child_seed(seed, &to, ticket.number);
                WorkflowMessage::StartFor(
                    input,
                    Parent { waiter, seed, accepts_undone: false, role: None, start_op: None },
                )
            }
            None => WorkflowMessage::StartChild(input, waiter),
        };
        Pending::start(
            self.workflow(),
            &ticket,
            sending(to, encoded_checked(&start)),
            decoded_from::<Run<C>, _>,
        )
    }

    /// Waits for at least this long. A sleeping workflow can leave memory, and is replayed when it wakes.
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
        let convert = |signal: Encoded, workflow: &LoadedWorkflow| {
            (!signal.is_empty()).then(|| decoded(signal, workflow))
        };
        self.timer(Kind::Signal, Command::Sleep(milliseconds(timeout)), convert)
    }

    /// Registers an action that runs if the workflow returns an error, as after a cancellation.
    ///
    /// Undo actions cannot say that a step is irreversible. If a shipment is given up after
    /// timeouts, the actions release the product although the parcel may have left. A
    /// [saga](super::saga) asks an operator instead. `docs/undo-actions.md` explains how to switch,
    /// and `docs/reference/undo-actions.md` lists the mistakes that lose money.
    ///
    /// This method registers an *untied* action, which runs if the code has reached this line.
    /// [`Pending::undo`] *ties* an action to one operation, and is safer.
    ///
    /// When the function returns an error, its children are cancelled. The actions then run one at
    /// a time, the last one first, once no step, call or child is in flight. A cancellation does
    /// not stop them. Callers get the error after the last action.
    ///
    /// # Dropped operations
    /// An untied action does not say which operation it reverses. If `select!` or `try_join!` drops
    /// a branch during its charge, the charge may still succeed, but the branch never reaches the
    /// `cx.undo` after it. **Use [`Pending::undo`] for each operation that may be dropped.** For a
    /// step that needs no undo, such as a lookup, tie an empty action:
    /// `.undo(&cx, async |_, _| Ok(()))`.
    ///
    /// Otherwise the library guesses. It replays the function once more to find the actions that
    /// directly follow the dropped operation, and the code may see invented results in that replay.
    /// The actions run if the function has failed without doing anything else. The workflow waits
    /// for an operator as `undo-failed` if:
    ///
    /// - the function has continued, without doing the same work again;
    /// - the outcome of the dropped step is unknown;
    /// - a [`commit`](Self::commit) would have followed; or
    /// - an action stands between two steps, and could belong to either.
    ///
    /// The guess can be wrong. An action may run although the code never reached it, or an operator
    /// may be asked needlessly. An unrelated action directly before a step, such as a cleanup, is
    /// taken for that step's action, even if the step's own `cx.undo` follows it. If a timeout
    /// drops that step and its outcome is unknown, no operator is asked and nothing is refunded.
    /// The workflow is only marked as a [possible loss](super::WorkflowInfo::possible_loss).
    ///
    /// # When an action fails
    /// An action fails if it returns `Err`, or if its value is an actor's `Err` reply. The other
    /// actions still run, unless [actions read the state](#actions-that-read-the-state). The
    /// workflow then has the status `undo-failed` and the error
    /// [`UndoFailed`](WorkflowError::UndoFailed), and does not expire.
    /// [`WorkflowInfo::cause`](super::WorkflowInfo::cause) has the error that started the undoing.
    ///
    /// A workflow can also be `undo-failed` before any action has run, because it needs an
    /// operator's decision. Besides the cases above, that happens if it has failed only at an
    /// actor's limit, or if a child has failed after its commit. `workflows show` prints the
    /// reason, and an operator has two choices:
    ///
    /// - `workflows retry` runs the failed and the remaining actions. The reason warns if that
    ///   would repeat an operation that may run only once, or one after which the action had
    ///   continued.
    /// - `workflows resolve` ends the workflow with its first error, and runs nothing more. First
    ///   do the remaining work by hand.
    ///
    /// **A retry does not undo a dropped step that has an unknown outcome and no tied action.** Ask
    /// its receiver, and undo the step by hand before you retry.
    ///
    /// # What a retry repeats
    /// A retry runs a failed action again from its first line. Keep each action to one operation,
    /// because the rules for several are intricate:
    ///
    /// - A message that succeeded returns its recorded outcome, and so does an `at_most_once` step
    ///   that succeeded. Only a call that changed nothing is sent again.
    /// - Any other step runs again with its step key. But a step before such a message or before a
    ///   `step_with` keeps its result, because the later operation may depend on it. If the retry
    ///   fails at the same place, the next retry runs that step again too.
    /// - A failure after which the action continued is returned again in the first retry.
    /// - `cx.now()` returns the same times, up to the last such message or `step_with`.
    /// - `cx.random()` returns the same values, and so do the signals that the action has read.
    /// - A child that failed keeps its result. Do its work by hand, and resolve the parent.
    ///
    /// # Actions that read the state
    /// **Do not read the [state](Self::state) in an undo action. Capture the amount when you
    /// register the action.** Otherwise one failed refund can hold up the others, because two of
    /// them could repay the same balance:
    ///
    /// - If the failed action has read the state, all remaining actions wait for an operator.
    /// - If it has not, the remaining actions run up to the first one that begins by reading the
    ///   state.
    ///
    /// A read is a `wait_until`, or a `cx.state` whose closure returns any value. So
    /// `cx.state(|state| state.done.insert(1))` counts as a read, because `insert` returns a
    /// `bool`. With a semicolon after the `insert`, it is only a write.
    ///
    /// A retried action sees the state that its first run saw. If actions read the state, and it
    /// lacks a write that a dropped branch would have made, the workflow waits for an operator.
    ///
    /// # Children
    /// A parent's actions may undo the work of a child that has completed, as when the parent
    /// refunds a payment that its child has made. The library assumes this if the child has a tied
    /// action, or a `cx.undo` next to it, and also for that child's own children.
    ///
    /// A later parent of such a child becomes stuck, because the child's result may no longer be
    /// true. `workflows retry` on that parent accepts the result. To run the child again instead,
    /// delete it first. If several parents share a child, let only one of them undo it.
    ///
    /// # Panics
    /// Inside an undo action.
    #[deprecated(note = "write a saga, and use `Saga::undoable`: see docs/undo-actions.md")]
    pub fn undo<T, F>(&self, action: impl FnOnce(Self) -> F + Clone + Send + 'static)
    where
        F: Future<Output = Result<T, WorkflowError>> + Send + 'static,
    {
        self.register(None, move |cx, _| action(cx));
    }

    /// Marks the point of no return. If it follows a step that is given up, it is never reached, and the undo actions
    /// run although that step may have taken effect.
    ///
    /// It drops all undo actions that were registered so far, in every branch. Later cancellations are refused, and one
    /// that has already arrived is lifted, although operations that have ended with `Cancelled` keep that outcome. A
    /// later error runs only the later undo actions.
    ///
    /// It is an operation in the journal, so adding it to running workflows needs a [guard](Self::version).
    ///
    /// A child's commit does not commit its parent.
    ///
    /// # Panics
    /// Inside an undo action.
    #[deprecated(note = "write a saga, and use `Saga::irreversible`: see docs/undo-actions.md")]
    pub fn commit(&self) {
        let is_undoing = self.operations().is_undoing();
        assert!(
            !is_undoing,
            "an undo action has called `commit`: only the workflow's function may"
        );

        // The actions may own operations, so they must outlive the lock.
        let actions = self.workflow().lock().commit();
        drop(actions);
    }

    pub(super) fn register<A, T, F>(&self, tied_to: Option<u32>, action: A)
    where
        A: FnOnce(Self, Option<Encoded>) -> F + Clone + Send + 'static,
        F: Future<Output = Result<T, WorkflowError>> + Send + 'static,
    {
        let is_undoing = self.operations().is_undoing();
        assert!(
            !is_undoing,
            "an undo action has registered another: register both before the failure"
        );

        let code =
            UndoCode::new(tied_to, move |workflow, value| action(Self::new(workflow), value));
        self.workflow().lock().register(code);
    }

    fn timer<T>(&self, kind: Kind, command: Command, convert: Convert<T>) -> Pending<T> {
        let ticket = self.operations().prepare(Signature::unnamed(kind));
        Pending::start(self.workflow(), &ticket, command, convert)
    }

    fn prepare_step<T: Serialize + DeserializeOwned>(
        &self,
        name: &'static str,
        hash: Option<u64>,
        code: StepCode,
    ) -> Ticket {
        let signature = step_signature(name, hash);
        let mut ticket = self.operations().prepare(signature);
        ticket.code = Some(code);
        ticket.stand_in = stand_in::<T>;
        ticket
    }

    fn prepare_message(&self, kind: Kind, to: &ActorId, hash: Option<u64>) -> Ticket {
        self.operations().prepare(message_signature(kind, to, hash))
    }
}

impl<W: WorkflowState> WorkflowContext<W> {
    /// Reads or changes the [state](WorkflowState). Callers see a change together with the next operations, and no update
    /// comes between it and the next await.
    ///
    /// This is no operation, so it also works after a cancellation, and a deploy can usually add a write without a
    /// [guard](Self::version). A guard is needed for:
    ///
    /// - a write after which the code takes another path;
    /// - a write to a field that an accepted update may have changed, which would make the workflow stuck;
    /// - a read or a write that moves across an await;
    /// - a read that is added to an undo action.
    ///
    /// # Panics
    /// If `access` uses the context, or if the state cannot be decoded or encoded.
    pub fn state<T>(&self, access: impl FnOnce(&mut W::State) -> T) -> T {
        let binary = self.workflow.origin.deployed;
        self.workflow().change_state(StateType::of::<W>(), |stored| {
            let mut state = usable(stored.load::<W>(binary));
            let output = access(&mut state);
            (usable(StoredState::of::<W>(&state, binary)), output)
        })
    }

    /// Waits until the state meets a condition, or returns `false` after `timeout`. The condition is checked as soon as
    /// the code waits, and again after each change. A cancellation ends the wait like a sleep.
    pub fn wait_until(
        &self,
        timeout: Duration,
        holds: impl Fn(&W::State) -> bool + Send + 'static,
    ) -> Pending<bool> {
        let workflow = self.workflow();
        let name = SmolStr::new_static("until a condition holds");
        let ticket = self.operations().prepare(Signature { kind: Kind::Sleep, name, hash: None });
        let command = Command::Sleep(milliseconds(timeout));
        // A timeout has no value.
        let wait = Pending::start(workflow, &ticket, command, |value, _| !value.is_empty());

        let binary = workflow.origin.deployed;
        workflow.await_condition(
            ticket.id,
            Box::new(move |stored| holds(&usable(stored.load::<W>(binary)))),
        );
        wait
    }
}

/// A state of another type makes the workflow stuck, so that a rollback can resume it.
fn usable<T>(state: Result<T, Failure>) -> T {
    state.unwrap_or_else(|failure| panic!("the workflow's state cannot be used: {failure}"))
}

impl<W> Clone for WorkflowContext<W> {
    fn clone(&self) -> Self {
        Self::new(self.workflow.clone())
    }
}

impl<W> fmt::Debug for WorkflowContext<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("WorkflowContext").field(&self.workflow.origin.actor).finish()
    }
}

impl<T> Pending<T> {
    /// Ties an [undo action](WorkflowContext::undo) to this step, message or child. If the workflow fails, the action
    /// runs if the operation may have taken effect, even if the code has dropped it.
    ///
    /// The action receives the operation's value. That is `None` for a step that was given up or dropped without a
    /// result, which may or may not have reached its receiver. The action does not run if the operation never began, if
    /// a step was [rejected](crate::actors::workflows::Retry::reject), if
    /// an actor has failed, replied with `Err` or changed nothing, or if a child has failed. A `send` has no reply, and counts as a success.
    ///
    /// The action also runs after an unknown outcome. So a refund must tolerate that nothing was
    /// charged, and should block a charge that arrives late.
    ///
    /// An action that is tied to a signal receives `None`. An actor has "changed nothing" only if
    /// it has also emitted nothing.
    ///
    /// # Panics
    /// Inside an undo action.
    #[deprecated(note = "write a saga, and use `Saga::undoable`: see docs/undo-actions.md")]
    pub fn undo<W: Workflow, U, F>(
        self,
        cx: &WorkflowContext<W>,
        action: impl FnOnce(WorkflowContext<W>, Option<T>) -> F + Clone + Send + 'static,
    ) -> Self
    where
        T: 'static,
        F: Future<Output = Result<U, WorkflowError>> + Send + 'static,
    {
        let convert = self.convert;
        cx.register(Some(self.id), move |cx, value| {
            let value = value.map(|value| convert(value, cx.workflow()));
            action(cx, value)
        });
        self
    }
}
