//! The simulator for state machines of users.

mod actor;
mod answered;
mod outcome;
mod parts;
mod shadow;

pub(crate) use actor::message;
pub use answered::Answered;
pub use outcome::{Failure, Report};

use crate::{
    Faults,
    prng::Prng,
    simulation::{Options, Telling, draw_subject, run_subject},
    subject::{Hosted, Subject},
};
use actor::Actor;
use bytes::Bytes;
use outcome::{PICTURE_VARIABLE, SEED_VARIABLE};
use parts::{Former, Own, Parts, Workload, debug};
use std::{env, fmt, fs, path::PathBuf, rc::Rc};
use vsr_actor::{Commit, Payload, StateMachine, encoding, linearizability::Model};

/// A replicated state machine under a seed: replicas, their disks, the network between them and the clients are simulated, and
/// what happens to them is drawn from the seed. The same seed gives the same run.
///
/// Checked are the protocol, which is not the user's business, and the user's code:
/// - every replica, and a machine that ran alone, give the same reply to each operation, and the same digest where there is one;
/// - a machine that is restored from snapshots again and again cannot be told from one that never was;
/// - operations and replies survive being encoded and decoded;
/// - nothing panics;
/// - each request is executed once, and the order of execution respects real time: what was asked after an answer comes after it;
/// - [invariants](Self::invariant) hold after each operation on each replica;
/// - the replies are those of a sequential [model](Self::model), if there is one. With the order this is linearizability.
///
/// Snapshots are never compared byte by byte: a `HashMap` may be written in any order.
///
/// ```
/// use vsr_actor::prelude::*;
/// use vsr_test::{Faults, Simulation};
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Counter { total: i64 }
///
/// impl StateMachine for Counter {
///     type Operation = i64;
///     type Reply = i64;
///     fn handle_commit(&mut self, _commit: &Commit, add: i64) -> i64 {
///         self.total += add;
///         self.total
///     }
/// }
///
/// let report = Simulation::new(1, Counter::default)
///     .replicas(5)
///     .faults(Faults::harsh())
///     .workload(|random, _client| random.range(1, 9) as i64)
///     .readable()
///     .seeds(10)
///     .run()
///     .unwrap();
/// assert!(report.crashes > 0 && report.operations >= 10 * 200);
/// ```
#[must_use = "nothing is simulated until `run` is called"]
pub struct Simulation<M: StateMachine> {
    seed: u64,
    seeds: u64,
    options: Options,
    /// Where a picture of a failure goes, if one is wanted.
    picture: Option<PathBuf>,
    parts: Parts<M>,
}

impl<M: StateMachine> Simulation<M> {
    /// A simulation of machines that `factory` makes, all alike. If the variable `VSR_SEED` is set it decides instead of `seed`,
    /// and is the only seed that is run: so a failure is run again.
    ///
    /// # Panics
    /// When `VSR_SEED` is set and is no number.
    pub fn new(seed: u64, factory: impl Fn() -> M + 'static) -> Self {
        let options = Options {
            replicas: Some(3),
            operations: 200,
            operation_bytes_max: 4 << 20,
            snapshot_interval_ops: Some(20),
            ..Options::default()
        };
        Self { seed, seeds: 1, options, picture: None, parts: Parts::new(factory) }
    }

    /// The replicas begin with another program, whose machines `factory` makes, and get this one at one of their restarts: a rolling upgrade. Clients have
    /// this one from the beginning, so they ask for what it brings [as soon as](StateMachine::introduced_in) the group has changed over.
    ///
    /// ```
    /// use vsr_actor::prelude::*;
    /// use vsr_test::Simulation;
    ///
    /// #[derive(Default, Serialize, Deserialize)]
    /// struct Counter(i64);
    ///
    /// impl StateMachine for Counter {
    ///     type Operation = i64;
    ///     type Reply = i64;
    ///     fn handle_commit(&mut self, _commit: &Commit, add: i64) -> i64 {
    ///         self.0 += add;
    ///         self.0
    ///     }
    /// }
    ///
    /// /// Never falls below zero.
    /// #[derive(Default, Serialize, Deserialize)]
    /// struct Careful(i64);
    ///
    /// impl StateMachine for Careful {
    ///     type Operation = i64;
    ///     type Reply = i64;
    ///     const VERSION: u32 = 1;
    ///     fn handle_commit(&mut self, commit: &Commit, add: i64) -> i64 {
    ///         self.0 += add;
    ///         if commit.version >= 1 {
    ///             self.0 = self.0.max(0);
    ///         }
    ///         self.0
    ///     }
    /// }
    ///
    /// let report = Simulation::new(1, Careful::default)
    ///     .upgraded_from(Counter::default)
    ///     .workload(|random, _client| random.range(0, 9) as i64 - 5)
    ///     .seeds(10)
    ///     .run()
    ///     .unwrap();
    /// assert!(report.change_overs > 0);
    /// ```
    ///
    /// # Panics
    /// When the other program has not an earlier [version](StateMachine::VERSION).
    pub fn upgraded_from<Old: StateMachine>(mut self, factory: impl Fn() -> Old + 'static) -> Self {
        let version = Old::VERSION;
        assert!(version < M::VERSION, "the new program needs a version above {version}, not {}", M::VERSION);
        let parts = Rc::new(Parts::new(factory));
        let machine = Box::new(move || Box::new(Actor::new(&parts)) as Box<dyn Hosted>);
        self.parts.former = Some(Former { version, machine });
        self
    }

    /// How many replicas; 3 if not told.
    ///
    /// # Panics
    /// When a group cannot have so many: it has 1 to 63.
    pub fn replicas(mut self, count: usize) -> Self {
        assert!((1..=63).contains(&count), "a group has 1 to 63 replicas, not {count}");
        self.options.replicas = Some(count);
        self
    }

    /// How many clients; 1 to 6, drawn from the seed, if not told.
    ///
    /// # Panics
    /// When there are none.
    pub fn clients(mut self, count: usize) -> Self {
        assert!(count > 0, "without clients nothing happens");
        self.options.clients = Some(count);
        self
    }

    /// How many operations each seed executes at least; 200 if not told.
    pub fn operations(mut self, count: u64) -> Self {
        self.options.operations = count.max(1);
        self
    }

    /// A replica takes a snapshot of the state machine after so many operations; 20 if not told. A small number makes replicas
    /// that were away restore a snapshot instead of executing what they missed.
    pub fn snapshot_interval(mut self, operations: u64) -> Self {
        self.options.snapshot_interval_ops = Some(operations.max(1));
        self
    }

    /// What may break.
    pub fn faults(mut self, faults: Faults) -> Self {
        self.options.faults = faults;
        self
    }

    /// How many seeds are run, one after the other; the first that fails ends it.
    pub fn seeds(mut self, count: u64) -> Self {
        self.seeds = count;
        self
    }

    /// What client number `client` asks for next. Whatever is chosen must be chosen with `random` alone.
    pub fn workload(mut self, operation: impl Fn(&mut Prng, usize) -> M::Operation + 'static) -> Self {
        let next = move |prng: &mut Prng, answered: &Answered<'_, M>| operation(prng, answered.client());
        self.parts.workload = Some(Workload { next: Box::new(next), heeds_replies: false });
        self
    }

    /// The same for clients whose next question depends on what they were answered: who opened an account asks for it by the number that the
    /// bank gave it.
    ///
    /// ```
    /// use vsr_actor::prelude::*;
    /// use vsr_test::{Answered, Prng, Simulation};
    ///
    /// /// Gives out numbers, and takes them back.
    /// #[derive(Default, Serialize, Deserialize)]
    /// struct Tickets { last: u64, open: Vec<u64> }
    ///
    /// #[derive(Clone, Serialize, Deserialize)]
    /// enum Ask { Draw, GiveBack(u64) }
    ///
    /// impl StateMachine for Tickets {
    ///     type Operation = Ask;
    ///     type Reply = Option<u64>;
    ///     fn handle_commit(&mut self, _commit: &Commit, ask: Ask) -> Option<u64> {
    ///         match ask {
    ///             Ask::Draw => {
    ///                 self.last += 1;
    ///                 self.open.push(self.last);
    ///                 Some(self.last)
    ///             }
    ///             Ask::GiveBack(ticket) => {
    ///                 let at = self.open.iter().position(|open| *open == ticket)?;
    ///                 Some(self.open.remove(at))
    ///             }
    ///         }
    ///     }
    /// }
    ///
    /// fn next(random: &mut Prng, answered: &Answered<'_, Tickets>) -> Ask {
    ///     match answered.last() {
    ///         Some((Ask::Draw, Some(ticket))) if random.below(2) == 0 => Ask::GiveBack(ticket),
    ///         _ => Ask::Draw,
    ///     }
    /// }
    ///
    /// let report = Simulation::new(1, Tickets::default).dialogue(next).run().unwrap();
    /// assert!(report.operations >= 200);
    /// ```
    pub fn dialogue(mut self, next: impl Fn(&mut Prng, &Answered<'_, M>) -> M::Operation + 'static) -> Self {
        self.parts.workload = Some(Workload { next: Box::new(next), heeds_replies: true });
        self
    }

    /// Something that must be true of the state at the beginning, after each operation and after each restore, on each replica.
    /// Can be called several times.
    pub fn invariant(mut self, holds: impl Fn(&M) -> Result<(), String> + 'static) -> Self {
        self.parts.invariants.push(Box::new(holds));
        self
    }

    /// A sequential model: each reply must be the one that the model gives, in the order in which the operations were committed.
    pub fn model<L>(mut self) -> Self
    where
        L: Model<Op = M::Operation, Reply = M::Reply> + 'static,
        M::Reply: PartialEq,
    {
        self.parts.specification = Some(Box::new(|| {
            let mut state = L::initial();
            Box::new(move |_, operation, reply| {
                let (next, wanted) = L::step(&state, operation);
                state = next;
                differs(&wanted, reply)
            })
        }));
        self
    }

    /// A sequential model that is a closure: it is given the state that `initial` makes, and changes it. Unlike a [`Model`] it knows the replicated
    /// time of an operation, and its state need not be hashed.
    ///
    /// ```
    /// # use vsr_actor::prelude::*;
    /// # use vsr_test::Simulation;
    /// /// Says how long ago it was asked the last time.
    /// #[derive(Default, Serialize, Deserialize)]
    /// struct Pause { last: Option<u64> }
    ///
    /// impl StateMachine for Pause {
    ///     type Operation = ();
    ///     type Reply = Option<u64>;
    ///     fn handle_commit(&mut self, commit: &Commit, (): ()) -> Option<u64> {
    ///         let last = self.last.replace(commit.timestamp);
    ///         last.map(|last| commit.timestamp - last)
    ///     }
    /// }
    ///
    /// Simulation::new(1, Pause::default)
    ///     .workload(|_random, _client| ())
    ///     .model_with(Vec::new, |times, commit, ()| {
    ///         times.push(commit.timestamp);
    ///         let [.., before, now] = times[..] else { return None };
    ///         Some(now - before)
    ///     })
    ///     .run()
    ///     .unwrap();
    /// ```
    pub fn model_with<S: 'static>(
        mut self,
        initial: impl Fn() -> S + 'static,
        step: impl Fn(&mut S, &Commit, &M::Operation) -> M::Reply + 'static,
    ) -> Self
    where
        M::Reply: PartialEq,
    {
        let step = Rc::new(step);
        self.parts.specification = Some(Box::new(move || {
            let (mut state, step) = (initial(), Rc::clone(&step));
            Box::new(move |commit, operation, reply| differs(&step(&mut state, commit, operation), reply))
        }));
        self
    }

    /// Shows operations and replies in failures as `Debug` does. Otherwise they are shown as bytes.
    pub fn readable(mut self) -> Self
    where
        M::Operation: fmt::Debug,
        M::Reply: fmt::Debug,
    {
        let operation = |bytes: Bytes| debug(|| encoding::read_operation::<M>(&bytes, 0..bytes.len()));
        let reply = |bytes| debug(|| encoding::read_reply::<M>(bytes));
        self.parts.text = Some((Box::new(operation), Box::new(reply)));
        self
    }

    /// Writes the first seed that fails into `file`, as a page for a browser: what each replica did, and the messages between them. The variable
    /// `VSR_PICTURE` asks for it, too.
    pub fn picture(mut self, file: impl Into<PathBuf>) -> Self {
        self.picture = Some(file.into());
        self
    }

    /// Runs the seeds.
    ///
    /// # Errors
    /// The first thing that is wrong.
    ///
    /// # Panics
    /// When there is no [`workload`](Self::workload).
    pub fn run(self) -> Result<Report, Failure> {
        assert!(self.parts.workload.is_some(), "a simulation needs a workload");
        let (first, seeds) = chosen_seed().map_or((self.seed, self.seeds), |seed| (seed, 1));
        let subject: Rc<dyn Subject> = Rc::new(Own(Rc::new(self.parts)));
        let mut report = Report::default();
        for seed in (0..seeds).map(|index| first.wrapping_add(index)) {
            let mut run = run_subject(seed, self.options, Rc::clone(&subject));
            if let Some(violation) = run.violation.take() {
                let options = Options { telling: Telling::Story, ..self.options };
                let told = run_subject(seed, options, Rc::clone(&subject));
                let same_run = told.trace_hash == run.trace_hash;
                let asked = env::var_os(PICTURE_VARIABLE).map(PathBuf::from).or(self.picture);
                let picture = asked.map(|file| {
                    let (_, page) = draw_subject(seed, self.options, subject);
                    let name = file.display();
                    fs::write(&file, page).map_or_else(
                        |error| format!("picture: {name}: {error}"),
                        |()| format!("picture: {name}"),
                    )
                });
                let picture = picture
                    .unwrap_or_else(|| format!("as a picture: with {PICTURE_VARIABLE}=failure.html, too"));
                return Err(Failure::new(seed, violation, told, same_run, &picture));
            }
            report.add(&run);
        }
        Ok(report)
    }
}

impl<M: StateMachine> fmt::Debug for Simulation<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Simulation")
            .field("seed", &self.seed)
            .field("seeds", &self.seeds)
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

/// The reply of a model, if it is another one.
fn differs<R: Payload + PartialEq>(wanted: &R, reply: &R) -> Result<(), Bytes> {
    if wanted == reply {
        return Ok(());
    }
    let mut bytes = Vec::new();
    wanted.encode(&mut bytes);
    Err(bytes.into())
}

/// The seed that the environment asks for.
fn chosen_seed() -> Option<u64> {
    let text = env::var(SEED_VARIABLE).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{SEED_VARIABLE} is {text:?}, which is no seed")))
}
