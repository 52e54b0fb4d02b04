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
use serde::{Serialize, de::DeserializeOwned};
use smol_str::SmolStr;
use std::{
    fmt,
    marker::PhantomData,
    sync::{Arc, MutexGuard},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// The durable operations of one workflow. Each starts when it is created, and not when it is awaited.
///
/// After a cancellation, sleeps, waits for a signal and steps that have not begun end with
/// [`Cancelled`](WorkflowError::Cancelled), and so does each new operation outside of undo actions. Calls and the other
/// steps finish, so that the code knows what to undo.
///
/// # Panics
/// Only the workflow's own future may use the context, apart from [`key`](Self::key) and [`version`](Self::version).
/// The other methods panic inside a step or a spawned task.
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
    pub fn send<A: Actor>(&self, key: impl AsRef<str>, message: A::Message) -> Pending<()> {
        let to = ActorId::of::<A>(key.as_ref());
        let ticket = self.prepare_message(Kind::Send, &to, content_hash(&message));
        Pending::start(self.workflow(), &ticket, sending(to, encoded_checked(&message)), |_, _| ())
    }

    /// Starts another workflow, and returns its result. If the key is taken by one with the same input, this awaits
    /// that one.
    ///
    /// If this workflow is cancelled or fails, it cancels a child that it has started and that no other workflow awaits.
    /// Otherwise the child runs on, even if it is not awaited. A child that was cancelled from elsewhere returns
    /// [`ChildCancelled`](WorkflowError::ChildCancelled).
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

    /// Registers an action that runs if the workflow returns an error, as after a cancellation. To undo one operation,
    /// prefer [`Pending::undo`].
    ///
    /// The actions run one at a time, the last one first, once no step, call or child is in flight. A cancellation does
    /// not affect them. If one fails, the workflow ends as [`UndoFailed`](WorkflowError::UndoFailed). An action also
    /// fails if its value is an actor's `Err` reply. An operator's retry resumes the failed actions: messages that have
    /// succeeded are not sent again, and steps keep their keys.
    ///
    /// The remaining actions still run after a failure, unless actions read the [state](Self::state), because two of
    /// them could then repay the same balance. If the failed action has read it, all remaining actions wait for the
    /// operator. Otherwise they wait from the first one that begins by reading it. A read is a `wait_until`, or a
    /// closure of `state` that returns a value. To avoid this, capture the amount when you register the action.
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
