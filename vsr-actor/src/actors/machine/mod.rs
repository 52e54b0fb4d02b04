//! The state machine that hosts the actors.

mod backups;
mod event_name;
pub(super) mod guarded;
pub(super) mod listeners;
mod on_disk;
mod read;
pub(super) mod search;
mod survey;

use super::{
    execution::{Committed, SpeculativeState},
    format_1::{Buffers, Engine},
    handler::{
        catalog::Catalog,
        type_list::{ActorTypes, find, for_each},
        types::{Binary, load},
    },
    model::{Actor, ActorId, Effect, command::Command},
    state::{
        State, effects::EffectStatus, indexes::NEEDS_OPERATOR, key_tables, record::ActorRecord,
        versions::Versions, waiting::Cause,
    },
    wire::{
        operation::{ActorOperation, ActorReply},
        read::Read,
        read_result::ReadResult,
        search::Select,
        stats::Stats,
    },
};
use crate::{
    Commit, Frozen, Queries, Query, Snapshot, StateMachine,
    encoding::{
        on_disk::{Answering, DiskStatus, OnDisk, Reading},
        results::{Findings, ResultHooks},
    },
    guard::Guard,
};
use guarded::answer;
use listeners::Listeners;
use on_disk::Disk;
use smol_str::SmolStr;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, io,
    marker::PhantomData,
    sync::{Arc, OnceLock},
};

/// The [`StateMachine`] that hosts all actors of the types `T`.
///
/// Start it like any other state machine, with `Actors::default` as the factory, and call the actors through
/// an [`ActorSystem`](super::ActorSystem). `VERSION` is its [`StateMachine::VERSION`]: raise it whenever a
/// stored type changes. Only the primary runs handlers, and the log carries what they wrote.
///
/// The methods read the whole state at one point in time, for invariants and for closures like that of
/// [`Client::read_linearizable`](crate::Client::read_linearizable). For actors on disk they may block the
/// replica, and panic if the disk fails, so a service should read through its `ActorSystem`.
///
/// # Watched code
///
/// A replica runs your code on watched threads with 8 MiB of stack. That includes your
/// implementations of `Default`, `Drop`, `Serialize` and `Deserialize`. So it can tell which code
/// [hangs](crate::actors::Failure::TimedOut) or [ends the
/// process](crate::actors::Failure::Panicked).
///
/// | if this panics, hangs or ends the process | then this fails |
/// |---|---|
/// | a handler | its message |
/// | decoding an actor, or its `upgrade` | all messages and queries of that actor |
/// | a query | that read. A listing fails with [`RowFailed`](crate::actors::Failure::RowFailed). |
/// | an `#[index]` method | the reads of that index |
/// | an effect's function, a workflow's step, or `into_message` | that attempt or effect |
/// | a workflow's own code | that workflow, which becomes stuck |
/// | a function in a route of the gateway | that request. A hang also takes one of the gateway's threads, and `/healthz` fails once none is left. |
///
/// Code that runs in the caller is not watched: the encoding of its messages, the decoding of
/// replies, and [`get`](Self::get). In a test with tokio's paused clock, only panics are caught.
///
/// # On disk or in memory
///
/// A replica keeps the actors on disk, and your code is the same either way. All actors stay in
/// memory, within the [limits](crate::actors::ActorLimits) for that, if any of these holds:
///
/// - The replica has no data directory, or has a custom [`LogStorage`](crate::LogStorage).
/// - The default feature `disk` is turned off. A program without actors can do that to build
///   faster.
/// - Your own state machine wraps `Actors`.
/// - The group's actors still have format 1, from an older release of this library.
///
/// `docs/actors-on-disk.md` explains how to size a replica, and what it does if its disk fails.
pub struct Actors<T, const VERSION: u32 = 0> {
    pub(super) state: State,
    pub(super) catalog: Arc<Catalog>,
    pub(super) listeners: Listeners,
    pub(super) disk: Option<Disk>,
    pub(super) disk_status: DiskStatus,
    /// The keys of each type that `iter` has read from the disk, until the next write.
    pub(super) listed: OnceLock<BTreeMap<&'static str, OnceLock<Vec<SmolStr>>>>,
    buffers: Buffers,
    /// `None` unless a replica hosts this very state machine.
    pub(super) guard: Option<Arc<Guard>>,
    /// Those of the replica's last survey.
    pub(super) findings: Findings,
    types: PhantomData<fn(T)>,
}

// Programs may rely on these traits, which a lock of `parking_lot` lacks.
impl<T, const VERSION: u32> std::panic::UnwindSafe for Actors<T, VERSION> {}
impl<T, const VERSION: u32> std::panic::RefUnwindSafe for Actors<T, VERSION> {}

/// # Panics
/// If two types have the same name, or if a type's [`SINCE`](Actor::SINCE) is above `VERSION`.
impl<T: ActorTypes, const VERSION: u32> Default for Actors<T, VERSION> {
    fn default() -> Self {
        let mut names = BTreeSet::new();
        let mut catalog = Catalog::default();
        for_each::<T>(|actor_type| {
            let name = actor_type.name;
            let since = actor_type.since;
            assert!(names.insert(name), "two actor types are named {name:?}: change one `NAME`");
            assert!(
                since <= VERSION,
                "the actor type {name:?} needs version {since}: write `Actors<_, {since}>`"
            );
            catalog.add(actor_type, VERSION);
        });

        Self {
            state: State::default(),
            catalog: Arc::new(catalog),
            listeners: Listeners::default(),
            disk: None,
            disk_status: DiskStatus::default(),
            listed: OnceLock::new(),
            buffers: Buffers::default(),
            guard: None,
            findings: Findings::default(),
            types: PhantomData,
        }
    }
}

impl<T: ActorTypes, const VERSION: u32> Actors<T, VERSION> {
    pub(super) const BINARY: Binary = Binary { find: find::<T>, version: VERSION };

    pub(super) fn versions(&self) -> Versions {
        self.state.head.versions(VERSION, self.state.head.version)
    }

    fn start_read(&self, read: Read) -> Reading<ReadResult> {
        read.start(&self.state, &self.catalog, Self::BINARY, &|| self.stats()).map(ReadResult)
    }

    /// Returns a copy of an actor, or `None` if it does not exist.
    ///
    /// # Panics
    /// If `A` is not the type that the group has under `A::NAME`. The same holds for the other methods.
    #[must_use]
    pub fn get<A: Actor>(&self, key: &str) -> Option<A> {
        let record = self.state.record_or_key(&ActorId::of::<A>(key)).expect()?;
        Some(load(&ActorRecord::of(&record), self.state.head.version))
    }

    /// Iterates over the keys and copies of all actors of one type. For actors on disk, it reads all keys first.
    pub fn iter<A: Actor>(&self) -> impl Iterator<Item = (&str, A)> {
        // The caller borrows the keys, so those from the disk need a place that outlives this call.
        let lists = self.state.below.as_ref().map(|_| {
            self.listed.get_or_init(|| {
                let mut lists = BTreeMap::new();
                for_each::<T>(|actor_type| _ = lists.insert(actor_type.name, OnceLock::new()));
                lists
            })
        });
        let read = || self.state.all_keys(A::NAME.into(), None, usize::MAX).expect();
        let stored = lists
            .and_then(|lists| lists.get(A::NAME))
            .into_iter()
            .flat_map(move |list| list.get_or_init(read));

        let types = &self.state.store.types;
        let tables = [types.get(A::NAME), types.get(&key_tables::table_of(A::NAME))];
        let in_memory = tables.into_iter().flatten().filter(move |_| lists.is_none()).flatten();
        let copy = |record: &[u8]| load(&ActorRecord::of(record), self.state.head.version);
        let in_memory = in_memory.map(move |(key, slot)| (key.as_str(), copy(&slot.record)));

        in_memory.chain(stored.filter_map(|key| Some((key.as_str(), self.get(key)?))))
    }

    /// Iterates over the queued messages and dead letters for one type, each with its receiver's key.
    pub fn undelivered<A: Actor>(&self) -> impl Iterator<Item = (&str, A::Message)> {
        let messages = self.state.undelivered().filter(|(to, ..)| to.type_name == A::NAME);
        messages.map(|(to, _, message, _)| {
            (to.key(), message.decode().expect("the group has this type"))
        })
    }

    /// Iterates over the pending effects of one type, each with its actor's key and its status.
    pub fn effects<E: Effect>(&self) -> impl Iterator<Item = (&str, E, &EffectStatus)> {
        let effects = self.state.head.effects.iter();
        effects
            .filter(|pending| {
                pending.name == E::NAME && pending.actor.type_name == <E::Actor>::NAME
            })
            .map(|pending| {
                let effect = pending.effect.decode().expect("the group has this type");
                (pending.actor.key(), effect, &pending.status)
            })
    }

    /// Returns the numbers of actors, messages, timers and effects.
    #[must_use]
    pub fn stats(&self) -> Stats {
        let (lost_threads, crash_culprits) =
            self.guard.as_ref().map_or((0, 0), |guard| guard.culprits.counts());
        let mut stats = Stats {
            queries: self.catalog.queries(),
            unreadable_values: self.findings.unreadable,
            unreadable_reasons: self.findings.reasons.clone(),
            lost_threads,
            crash_culprits,
            disk: self.disk_status.clone(),
            last_erasure: self.state.head.erasures.last,
            followed_types: self
                .state
                .head
                .followed
                .iter()
                .map(|(name, had_actors)| (name.to_string(), *had_actors))
                .collect(),
            workflow_updates: self.catalog.updates(),
            ..Stats::of(&self.state)
        };

        // That index is internal.
        stats.indexes.retain(|index| index.name != NEEDS_OPERATOR);

        // A type without actors is listed too, so that its gauges return to zero.
        for_each::<T>(|actor_type| {
            stats.actors.entry(actor_type.name.into()).or_default();
            if actor_type.is_workflow {
                stats.workflows.entry(actor_type.name.into()).or_default();
            }
        });
        stats
    }

    fn refuses_new_work(&self) -> bool {
        let all_report_shortages = self.state.head.format.reports_shortages();
        crate::encoding::on_disk::refuses_new_work(&self.disk_status, all_report_shortages)
    }
}

impl<T: ActorTypes, const VERSION: u32> StateMachine for Actors<T, VERSION> {
    type Operation = ActorOperation<T>;
    type Reply = ActorReply<T, VERSION>;

    const VERSION: u32 = VERSION;
    const NAMED_SINCE: Option<u32> = Some(0);
    const PREFETCH: usize = 16;
    // The type's name changes with every added actor type, which must not lock out clients.
    const PORT_NAME: Option<&'static str> = Some("Actors");
    const EVENT_NAME: Option<fn() -> &'static str> = Some(event_name::of::<T>);

    const RESULT_HOOKS: Option<ResultHooks<Self>> = Some(ResultHooks {
        fork: |actors| {
            Box::new(SpeculativeState::new(&actors.state, Self::BINARY, &actors.catalog))
        },
        lend: |actors| Box::new(Committed::of(&actors.state, actors.refuses_new_work())),
        prefetch: |actors, results| actors.state.prefetch(results),
        apply: |actors, commit, result| {
            actors.listed.take();
            let applied = actors.state.apply(commit, result)?;
            actors.listeners.wake(&actors.state.head.effects);
            Ok(applied.map(|answer| ActorReply(answer, PhantomData)))
        },
        guarded: Some(|actors| actors),
        enter_version: |actors, version| actors.state.head.version = version,
        #[cfg(feature = "archive")]
        sequel: |actors| {
            let sequel =
                super::execution::Sequel::after(&actors.state, Self::BINARY, &actors.catalog)?;
            Some(Box::new(sequel))
        },
        #[cfg(not(feature = "archive"))]
        sequel: |_| None,
    });

    const ON_DISK: Option<fn(&mut Self) -> &mut dyn OnDisk> = Some(|actors| actors);

    /// Executes a request under the rules of format 1.
    fn handle_commit(&mut self, commit: &Commit, operation: ActorOperation<T>) -> Self::Reply {
        let engine = Engine::new(&mut self.state, &mut self.buffers, commit, find::<T>);
        let answer = engine.request(operation.0);
        self.listeners.wake(&self.state.head.effects);
        ActorReply(answer, PhantomData)
    }

    fn introduced_in(operation: &ActorOperation<T>) -> u32 {
        operation.0.introduced_in
    }

    fn prefetch(&self, operations: &[ActorOperation<T>]) {
        self.state.store.prefetch(operations.iter().filter_map(|operation| {
            match &operation.0.command {
                Command::Call { to, .. } => Some((to.type_name.as_bytes(), to.key())),
                _ => None,
            }
        }));
    }

    fn next_tick(&self) -> Option<u64> {
        let head = &self.state.head;
        if head.waiting.has_line(&Cause::DiskSpace) && !self.refuses_new_work() {
            return Some(head.last_tick + 1);
        }
        self.state.next_tick(self.catalog.redefines(&self.state.head))
    }

    fn handle_tick(&mut self, commit: &Commit) {
        Engine::new(&mut self.state, &mut self.buffers, commit, find::<T>).tick();
        self.listeners.wake(&self.state.head.effects);
    }

    fn port_queries() -> Queries<Self> {
        Queries::new().query::<Read>()
    }
}

impl<T: ActorTypes, const VERSION: u32> Snapshot for Actors<T, VERSION> {
    fn snapshot(&self) -> Frozen {
        self.state.capture()
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<()> {
        self.replace_state(from).map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why))
    }

    fn digest(&self) -> Option<u128> {
        Some(self.state.digest.into())
    }
}

impl<T: ActorTypes, const VERSION: u32> Query<Read> for Actors<T, VERSION> {
    type Answer = ReadResult;

    const NAME: &'static str = "vsr.actors";

    fn query(&self, read: Read) -> Self::Answer {
        self.start_read(read).expect()
    }

    fn start_query(&self, read: Read) -> Answering<Self::Answer> {
        let subject = read.subject();
        answer(self.start_read(read), self.guard.clone().zip(subject))
    }

    fn may_end_process(read: &Read) -> bool {
        matches!(read, Read::Search(search) if matches!(search.select, Select::Query(..)))
    }
}

impl<T, const VERSION: u32> fmt::Debug for Actors<T, VERSION> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Actors").field(&Stats::of(&self.state)).finish()
    }
}
