//! The actors of one unit test, which reach each other in transactions. Nothing here depends on their types.

use crate::{
    actors::{
        handler::{
            scope::{Abort, Scope},
            types::{Admitted, Call, Callee, Delivery, Handle, OtherActors, Source},
        },
        model::{
            ActorFormat, ActorId, ActorLimits, Encoded, Failure, Position,
            ask::AskHeader,
            outputs::{Fired, Output, Outputs},
            workflow::is_start,
        },
        state::{record::ActorRecord, sagas::SagaTable, versions::Versions},
    },
    guard::Site,
    util::mix,
};
use parking_lot::{Mutex, MutexGuard};
use smol_str::SmolStr;
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
};
use vsr_core::OpNumber;
use vsr_replica::internal::test_commit;

/// All actors of a test. It is never locked while a handler runs.
#[derive(Default)]
pub(in crate::actors) struct TestGroup {
    pub(in crate::actors) actors: BTreeMap<ActorId, Stored>,
    pub(in crate::actors) on_missing: OnMissing,
    /// The actors that were missing when a transaction used them.
    pub(in crate::actors) defaulted: BTreeSet<ActorId>,
    /// The handlers of all callees so far. A callee joins `actors` only if its transaction commits.
    callees: BTreeMap<ActorId, Handle>,
    /// The known actors that the running transaction has invoked or read.
    used: BTreeSet<ActorId>,
}

/// What a transaction does when it needs an actor that the test has not added.
#[derive(Clone, Copy, Default, PartialEq)]
pub(in crate::actors) enum OnMissing {
    /// It uses the default state, as in a group.
    #[default]
    UseDefault,
    /// It fails, and sets `HasStopped`, because the test is still adding actors.
    Stop,
    HasStopped,
}

/// One actor, and those of its outputs that the test has not taken.
#[derive(Clone)]
pub(in crate::actors) struct Stored {
    handle: Handle,
    conditions: Arc<Mutex<Conditions>>,
    pub(super) record: Option<Encoded>,
    /// Counts the messages, as the op number does in a group.
    op: u64,
    pub(in crate::actors) sent: Vec<(ActorId, Encoded)>,
    /// The actors that were asked and have not answered, each with the message that follows.
    pub(super) asked: Vec<(ActorId, Encoded)>,
    pub(super) events: Vec<Encoded>,
    /// The oldest first.
    pub(in crate::actors) effects: Vec<Requested>,
}

#[derive(Clone)]
pub(in crate::actors) struct Requested {
    pub(in crate::actors) id: Position,
    pub(in crate::actors) name: SmolStr,
    pub(in crate::actors) effect: Encoded,
    pub(in crate::actors) is_cancelled: bool,
}

/// What a group would give to a handler. Several actors may share it.
#[derive(Clone, Copy)]
pub(in crate::actors) struct Conditions {
    pub(in crate::actors) now: u64,
    pub(in crate::actors) version: u32,
    /// The version of the binary, which is higher than the active one during a deploy.
    pub(in crate::actors) deployed: u32,
    pub(super) limits: ActorLimits,
    /// Whether a handler has run.
    pub(super) has_begun: bool,
}

impl Conditions {
    pub(in crate::actors) fn new(now: u64, version: u32) -> Self {
        Self { now, version, deployed: version, limits: ActorLimits::default(), has_begun: false }
    }
}

/// Refers to one actor of a test.
#[derive(Clone)]
pub(in crate::actors) struct Member {
    pub(in crate::actors) id: ActorId,
    group: Arc<Mutex<TestGroup>>,
}

impl Member {
    /// Begins a test with one actor.
    pub(super) fn first(id: ActorId, handle: Handle, conditions: Conditions) -> Self {
        Self { id: id.clone(), group: Arc::default() }.replace(id, handle, conditions)
    }

    /// Adds an actor with conditions of its own, in place of any with this id.
    pub(in crate::actors) fn replace(
        &self,
        id: ActorId,
        handle: Handle,
        conditions: Conditions,
    ) -> Self {
        let stored = Stored::new(handle, Arc::new(Mutex::new(conditions)));
        self.group().actors.insert(id.clone(), stored);
        Self { id, group: self.group.clone() }
    }

    /// Copies an actor into this test, unless it belongs to it already.
    pub(in crate::actors) fn adopt(&self, id: ActorId, other: &Self) {
        if !Arc::ptr_eq(&self.group, &other.group) {
            let stored = other.with_stored(|stored| stored.clone());
            self.group().actors.insert(id, stored);
        }
    }

    /// Returns another actor. A new one shares the conditions of this one.
    pub(super) fn find_or_add(&self, id: ActorId, handle: Handle) -> Self {
        let conditions = self.with_stored(|stored| stored.conditions.clone());
        self.group().actors.entry(id.clone()).or_insert_with(|| Stored::new(handle, conditions));
        Self { id, group: self.group.clone() }
    }

    pub(in crate::actors) fn find(&self, id: &ActorId) -> Option<Self> {
        let is_known = self.group().actors.contains_key(id);
        is_known.then(|| Self { id: id.clone(), group: self.group.clone() })
    }

    pub(in crate::actors) fn group(&self) -> MutexGuard<'_, TestGroup> {
        self.group.lock()
    }

    pub(in crate::actors) fn with_stored<T>(&self, action: impl FnOnce(&mut Stored) -> T) -> T {
        action(self.group().stored(&self.id))
    }

    pub(super) fn record(&self) -> Option<Encoded> {
        self.with_stored(|stored| stored.record.clone())
    }

    pub(super) fn store(&self, record: &ActorRecord<'_>) {
        self.with_stored(|stored| stored.record = Some(record.encoded()));
    }

    pub(in crate::actors) fn conditions(&self) -> Conditions {
        self.with_stored(|stored| *stored.conditions.lock())
    }

    pub(super) fn change_conditions(&self, change: impl FnOnce(&mut Conditions)) {
        self.with_stored(|stored| change(&mut stored.conditions.lock()));
    }

    /// Returns the earliest timer of the actors that share this one's clock: its time, and its actor.
    pub(super) fn first_timer(&self) -> Option<(u64, Self)> {
        let own = self.with_stored(|stored| stored.conditions.clone());
        let group = self.group();
        let sharing =
            group.actors.iter().filter(|(_, stored)| Arc::ptr_eq(&stored.conditions, &own));
        let timers = sharing.filter_map(|(id, stored)| {
            Some((ActorRecord::of(stored.record.as_ref()?).first_due()?, id))
        });

        let (due, id) = timers.min()?;
        Some((due, Self { id: id.clone(), group: self.group.clone() }))
    }

    /// Fires this actor's first timer. That round is used up even if its message fails.
    pub(super) fn fire_timer(&self) -> Result<(), Failure> {
        let old = self.record().expect("an actor with a timer exists");
        let mut record = ActorRecord::of(&old);
        let (timer, missed) = record.take_timer(self.conditions().now);
        self.store(&record);

        let fired = Fired { due: timer.due, missed, repeats: timer.period > 0 };
        self.run(&timer.message, Source::Stored(record.writer_of(&timer)), None, Some(fired))
    }

    /// Moves the clock forward to `now`, unless it is later already.
    pub(in crate::actors) fn catch_up(&self, now: u64) {
        self.change_conditions(|conditions| conditions.now = conditions.now.max(now));
    }

    /// Handles a message for which no caller waits.
    pub(in crate::actors) fn deliver(
        &self,
        sender: Option<&ActorId>,
        message: &[u8],
    ) -> Result<(), Failure> {
        self.run(message, Source::Stored(self.conditions().deployed), sender, None)
    }

    /// Runs a handler, and keeps all that it and its callees did, or nothing.
    pub(super) fn run(
        &self,
        message: &[u8],
        source: Source<'_>,
        sender: Option<&ActorId>,
        timer: Option<Fired>,
    ) -> Result<(), Failure> {
        self.change_conditions(|conditions| conditions.has_begun = true);
        let Conditions { now, version, deployed, limits, .. } = self.conditions();
        let op = self.with_stored(Stored::next_op);
        let seed = mix(self.id.stable_hash() ^ mix(op));
        let commit = test_commit(OpNumber(op), now, seed, version);
        let position = Position { op, index: 0, era: self.id.stable_hash() };

        let old = self.record();
        let mut record = old.as_deref().map_or_else(ActorRecord::default, ActorRecord::of);
        let mut outputs = Outputs::default();
        let mut scope = Scope::default();
        let call = Call {
            commit: &commit,
            actor: &self.id,
            sender,
            limits: &limits,
            find: None,
            seed: seed.into(),
            writer: Some(deployed),
            format: ActorFormat::LATEST,
            sagas: &SagaTable::default(),
            are_turns_held: false,
            position,
            timer,
            outputs: &mut outputs,
            scope: &mut scope,
            others: Some(self),
        };
        let delivery =
            Delivery { message, versions: self.versions(), source, indexes: &[], site: None };
        let handle = self.with_stored(|stored| stored.handle);
        let handled = handle(call, &mut record, delivery);
        self.assert_one_version();
        scope.outcome(handled).map_err(|cause| cause.into_failed().failure)?;

        if !outputs.is_rolled_back {
            let new = record.after(&outputs, version).map(|record| record.encoded());
            self.with_stored(|stored| stored.record = new);
        }
        for callee in &scope.invoked {
            let handle = self.group().callees[&callee.actor];
            let member = self.find_or_add(callee.actor.clone(), handle);
            member.with_stored(|stored| stored.record.clone_from(&callee.new));
        }
        self.group().keep_outputs(scope.all_outputs(&self.id, &outputs), position);
        Ok(())
    }

    /// Panics if the last transaction has used an actor of another version. In a `TestWorkflow` each actor has its own
    /// version, and the transaction would silently upgrade an older one.
    ///
    /// Returning a `Failure` would hide the mistake: a saga would undo its work, and its test could still pass.
    fn assert_one_version(&self) {
        let own = self.conditions().version;
        let used = mem::take(&mut self.group().used);

        for actor in used {
            let other = self.group().stored(&actor).conditions.lock().version;
            assert!(
                other == own,
                "{} runs at version {own}, but its transaction uses {actor} at version {other}: a group has one \
                 version, so set it for all actors with `TestWorkflow::start_in`, or for each with `set_version`",
                self.id
            );
        }
    }
}

impl OtherActors for Member {
    fn versions(&self) -> Versions {
        let Conditions { version, deployed, .. } = self.conditions();
        Versions { binary: deployed, active: version, ..Versions::default() }
    }

    fn record(&self, actor: &ActorId) -> Result<Option<Encoded>, Abort> {
        let mut group = self.group();
        if let Some(stored) = group.actors.get(actor) {
            let record = stored.record.clone();
            group.used.insert(actor.clone());
            return Ok(record);
        }
        if group.on_missing != OnMissing::UseDefault {
            group.on_missing = OnMissing::HasStopped;
            return Err(Failure::not_applicable(format!("the test has no {actor} yet")).into());
        }

        group.defaulted.insert(actor.clone());
        Ok(None)
    }

    fn is_start_queued(&self, workflow: &ActorId) -> bool {
        let group = self.group();
        let mut sent = group.actors.values().flat_map(|stored| &stored.sent);
        sent.any(|(to, message)| to == workflow && is_start(message))
    }

    fn outer_site(&self) -> Option<Site> {
        None
    }

    fn admit(&self, callee: &Callee<'_>) -> Result<Admitted<'_>, Abort> {
        self.group().callees.insert(callee.actor.clone(), callee.handle);
        Ok(Admitted { handle: callee.handle, indexes: &[], site: None })
    }
}

impl TestGroup {
    fn stored(&mut self, actor: &ActorId) -> &mut Stored {
        self.actors.get_mut(actor).expect("no actor leaves its test")
    }

    fn keep_outputs<'a>(
        &mut self,
        outputs: impl Iterator<Item = (&'a ActorId, &'a Output)>,
        mut position: Position,
    ) {
        for (actor, output) in outputs {
            position.index += u32::from(output.has_position());
            self.stored(actor).keep(output.clone(), position);
        }
    }
}

impl Stored {
    fn new(handle: Handle, conditions: Arc<Mutex<Conditions>>) -> Self {
        Self {
            handle,
            conditions,
            record: None,
            op: 0,
            sent: Vec::new(),
            asked: Vec::new(),
            events: Vec::new(),
            effects: Vec::new(),
        }
    }

    fn next_op(&mut self) -> u64 {
        self.op += 1;
        self.op
    }

    /// Keeps a message, an event or an effect for the test. Timers are in the record.
    fn keep(&mut self, output: Output, position: Position) {
        match output {
            Output::Send(to, message) => {
                if let Some(AskHeader::Ask(then)) = AskHeader::split(&message).0 {
                    self.asked.push((to.clone(), then));
                }
                self.sent.push((to, message));
            }
            Output::Event(event) => self.events.push(event),
            Output::Effect(name, effect) => {
                self.effects.push(Requested { id: position, name, effect, is_cancelled: false });
            }
            Output::CancelEffect(id) => {
                if let Some(requested) = self.effect(id) {
                    requested.is_cancelled = true;
                }
            }
            Output::SetTimer { .. } | Output::CancelTimer(_) | Output::WithdrawEffect(_) => {}
        }
    }

    pub(super) fn effect(&mut self, id: Position) -> Option<&mut Requested> {
        self.effects.iter_mut().find(|requested| requested.id == id)
    }
}
