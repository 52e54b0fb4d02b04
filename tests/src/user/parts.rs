//! The user's inputs to a simulation: state machine factories, workload, invariants and model.

use super::{
    Answered,
    actor::{Actor, called},
    shadow::Shadow,
};
use crate::{
    checkers::Violation,
    prng::Prng,
    subject::{Hosted, RESULT_MARK, Subject, Tasks},
};
use bytes::Bytes;
use std::{
    any::type_name,
    cell::{Cell, RefCell},
    fmt,
    rc::Rc,
};
use vsr_actor::{Commit, PayloadError, StateMachine, encoding};
use vsr_core::{Entry, Origin};

/// Compares a reply with that of the sequential model; the error is what the model replies.
pub(super) type Specification<M> = dyn FnMut(
    &Commit,
    &<M as StateMachine>::Operation,
    &<M as StateMachine>::Reply,
) -> Result<(), Bytes>;
pub(super) type Invariant<M> = dyn Fn(&M) -> Result<(), String>;
type Next<M> = dyn Fn(&mut Prng, &Answered<'_, M>) -> <M as StateMachine>::Operation;
type Observer<M> = dyn Fn(&M) -> Result<(), Violation>;
type StartTasks = dyn Fn(u64) -> Box<dyn Tasks>;
type Describe = dyn Fn(Bytes) -> Option<String>;

/// The old version of the state machine, with which the replicas start.
pub(super) struct Former {
    pub(super) version: u32,
    /// Whether it logs results, and may be deployed again until the new version is active.
    pub(super) logs_results: bool,
    pub(super) machine: Box<dyn Fn() -> Box<dyn Hosted>>,
}

/// Generates the clients' operations.
pub(super) struct Workload<M: StateMachine> {
    pub(super) next: Box<Next<M>>,
    pub(super) heeds_replies: bool,
}

pub(super) struct Parts<M: StateMachine> {
    pub(super) factory: Box<dyn Fn() -> M>,
    pub(super) former: Option<Former>,
    /// Whether the state machine has hooks for results that start with [`RESULT_MARK`].
    pub(super) logs_results: bool,
    /// The active version, as far as clients know.
    pub(super) version: Cell<u32>,
    pub(super) workload: Option<Workload<M>>,
    /// The error from an operation that a client could not send.
    pub(super) unreadable: RefCell<Option<PayloadError>>,
    pub(super) invariants: Vec<Box<Invariant<M>>>,
    /// Creates a new instance of the model.
    pub(super) specification: Option<Box<dyn Fn() -> Box<Specification<M>>>>,
    /// Format operations and replies, if the user called `readable`.
    pub(super) text: Option<(Box<Describe>, Box<Describe>)>,
    /// Examines the reference instance after each operation and tick.
    pub(super) observer: Option<Box<Observer<M>>>,
    /// Creates the tasks for a seed.
    pub(super) tasks: Option<Box<StartTasks>>,
}

/// How many operations a client generates at most to find one that the active version supports.
const DRAWS_MAX: usize = 1000;

impl<M: StateMachine> Parts<M> {
    pub(super) fn new(factory: impl Fn() -> M + 'static) -> Self {
        Self {
            factory: Box::new(factory),
            former: None,
            logs_results: false,
            version: Cell::new(0),
            workload: None,
            unreadable: RefCell::default(),
            invariants: Vec::new(),
            specification: None,
            text: None,
            observer: None,
            tasks: None,
        }
    }

    /// Generates an operation that the active version supports.
    fn draw(
        &self,
        prng: &mut Prng,
        answered: &Answered<'_, M>,
    ) -> Result<M::Operation, PayloadError> {
        let workload =
            self.workload.as_ref().expect("a simulation does not run without a workload");
        let version = self.version.get();
        let mut draws = (0..DRAWS_MAX).map(|_| (workload.next)(prng, answered));
        draws.find(|operation| M::introduced_in(operation) <= version).ok_or_else(|| PayloadError {
            wanted: type_name::<M::Operation>(),
            why: format!(
                "the active version {version} supports none of the {DRAWS_MAX} operations that the workload generated"
            ),
        })
    }

    pub(super) fn is_result(&self, entry: &Entry, index: usize) -> bool {
        self.logs_results && entry.operation(index).first() == Some(&RESULT_MARK)
    }

    pub(super) fn describe_operation(&self, operation: &Bytes) -> String {
        let text = self.text.as_ref().and_then(|(text, _)| text(operation.clone()));
        text.unwrap_or_else(|| format!("{operation:?}"))
    }

    pub(super) fn describe_reply(&self, reply: &Bytes) -> String {
        let text = self.text.as_ref().and_then(|(_, text)| text(reply.clone()));
        text.unwrap_or_else(|| format!("{reply:?}"))
    }

    pub(super) fn describe(&self, entry: &Entry, index: usize) -> String {
        match entry.origin(index) {
            Origin::Request { .. } => self.describe_operation(&entry.operation(index)),
            Origin::Tick => "tick".into(),
            Origin::Change => "members".into(),
            Origin::Register { client } => format!("register {client}"),
        }
    }
}

/// Decodes a value and formats it with `Debug`.
pub(super) fn debug<P: fmt::Debug>(
    read: impl FnOnce() -> Result<P, PayloadError>,
) -> Option<String> {
    called(|| read().ok().map(|value| format!("{value:?}")), String::new).ok().flatten()
}

/// Adapts the user's inputs to the simulator's [`Subject`] trait.
pub(super) struct Own<M: StateMachine>(pub(super) Rc<Parts<M>>);

impl<M: StateMachine> Subject for Own<M> {
    fn machine(&self) -> Box<dyn Hosted> {
        Box::new(Actor::new(&self.0))
    }

    fn machine_of(&self, version: u32) -> Box<dyn Hosted> {
        let former = self.0.former.as_ref().filter(|_| version < M::VERSION);
        former.map_or_else(|| self.machine(), |former| (former.machine)())
    }

    /// Also for a single binary of version 0, because a seed would otherwise draw versions that the code lacks.
    fn versions(&self) -> Option<(u32, u32)> {
        let former = self.0.former.as_ref().map_or(M::VERSION, |former| former.version);
        Some((former, M::VERSION))
    }

    fn can_log_results(&self, version: u32) -> bool {
        let former = self.0.former.as_ref().filter(|_| version < M::VERSION);
        former.map_or(self.0.logs_results, |former| former.logs_results)
    }

    fn rolled_back_machine(&self) -> Option<Box<dyn Hosted>> {
        self.0.former.as_ref().filter(|former| former.logs_results).map(|former| (former.machine)())
    }

    fn is_in_version(&self, version: u32) {
        self.0.version.set(version);
    }

    fn model(&self) -> Box<dyn Hosted> {
        Box::new(Shadow::new(&self.0))
    }

    fn operation(&self, prng: &mut Prng, client: usize) -> Bytes {
        self.next_operation(prng, client, &[])
    }

    fn tasks(&self, seed: u64) -> Option<Box<dyn Tasks>> {
        self.0.tasks.as_ref().map(|start| start(seed))
    }

    fn heeds_replies(&self) -> bool {
        self.0.workload.as_ref().is_some_and(|workload| workload.heeds_replies)
    }

    fn next_operation(&self, prng: &mut Prng, client: usize, answered: &[(Bytes, Bytes)]) -> Bytes {
        let mut bytes = Vec::new();
        let drawn = self.0.draw(prng, &Answered::new(client, answered));
        let written = drawn.and_then(|operation| {
            encoding::write_operation::<M>(&operation, self.0.version.get(), &mut bytes)
        });
        if let Err(error) = written {
            // A client cannot return an error, so this one is reported when the operation is executed.
            self.0.unreadable.replace(Some(error));
        }
        bytes.into()
    }
}

impl<M: StateMachine> fmt::Debug for Own<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(std::any::type_name::<M>())
    }
}
