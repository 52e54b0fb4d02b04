//! Runs a callee inside a transaction, and keeps its changes in the [scope](super::scope::Scope).
//!
//! Nothing here depends on an actor's type, so it is compiled once.

use super::{
    failed::Invocation,
    scope::{Abort, Invoked},
    types::{Call, Callee, Delivery, OtherActors, Source, check_active},
};
use crate::{
    actors::{
        model::{
            ActorId, Encoded, Failure, Position,
            bugs::Bug,
            caller::Caller,
            limits::{at_most, check_key},
            outputs::{Fired, Output, Outputs},
            workflow::is_start,
        },
        spans::{
            self, current_trace,
            handler::{Arrival, Ending, HandlerSpan},
        },
        state::record::ActorRecord,
    },
    guard::{self, Enclosing},
};

/// How far a handler's outputs and its scope had got when a transaction began.
#[derive(Clone, Copy)]
pub(super) struct Savepoint {
    position: Position,
    outputs: usize,
    collected: usize,
    customers: usize,
    deletes: bool,
    invoked: usize,
    emitted: usize,
}

impl<'a> Call<'a> {
    /// Begins a transaction, which may be nested.
    pub(super) fn begin_transaction(&mut self) -> Savepoint {
        self.scope.start_clock();
        Savepoint {
            position: self.position,
            outputs: self.outputs.list.len(),
            collected: self.outputs.collected,
            customers: self.outputs.customers.len(),
            deletes: self.outputs.deletes,
            invoked: self.scope.invoked.len(),
            emitted: self.scope.emitted.len(),
        }
    }

    /// Drops what was emitted and invoked since then. A failure stays, and so does the used budget.
    pub(super) fn roll_back(&mut self, savepoint: Savepoint) {
        self.position = savepoint.position;
        self.outputs.list.truncate(savepoint.outputs);
        self.outputs.collected = savepoint.collected;
        self.outputs.customers.truncate(savepoint.customers);
        self.outputs.deletes = savepoint.deletes;

        if Bug::KeepNestedChanges.is_planted() && !self.scope.callers.is_empty() {
            return;
        }
        self.scope.invoked.truncate(savepoint.invoked);
        self.scope.emitted.truncate(savepoint.emitted);
    }

    pub(super) fn others(&self) -> Result<&'a dyn OtherActors, Failure> {
        self.others.ok_or_else(|| Failure::needs_format_2("a transaction"))
    }

    /// Returns the record of another actor, as this transaction has left it. `since` is the version of its type.
    pub(super) fn read(&self, actor: &ActorId, since: u32) -> Result<Option<Encoded>, Abort> {
        self.check_access(actor, since)?;

        // Its latest state is in a `&mut self` further up the stack.
        let is_running = actor == self.actor || self.scope.callers.contains(actor);
        if is_running && !Bug::AllowReentry.is_planted() {
            return Err(Failure::reentered(actor).into());
        }
        self.latest_record(actor)
    }

    /// Unlike [`read`](Self::read), this also works for an actor whose handler is running.
    pub(super) fn exists(&self, actor: &ActorId, since: u32) -> Result<bool, Abort> {
        self.check_access(actor, since)?;
        if Bug::ExistsAsBefore.is_planted() {
            return Ok(self.others()?.record(actor)?.is_some());
        }
        Ok(self.latest_record(actor)?.is_some_and(|record| ActorRecord::of(&record).exists()))
    }

    /// Whether the group, or a handler of this transaction, has queued a start of this workflow.
    pub(super) fn is_start_queued(&self, workflow: &ActorId) -> Result<bool, Failure> {
        let is_own = self.scope.all_outputs(self.actor, self.outputs).any(|(_, output)| {
            matches!(output, Output::Send(to, message) if to == workflow && is_start(message))
        });
        Ok(is_own || self.others()?.is_start_queued(workflow))
    }

    #[inline]
    fn check_access(&self, actor: &ActorId, since: u32) -> Result<(), Abort> {
        self.scope.check_time()?;
        self.scope.count_call()?;
        check_key(actor.key())?;
        check_active(since, self.commit.version)?;
        if let Some(find) = self.find {
            find(&actor.type_name)?;
        }
        Ok(())
    }

    #[inline]
    fn latest_record(&self, actor: &ActorId) -> Result<Option<Encoded>, Abort> {
        let record = match self.scope.last_of(actor) {
            Some(invoked) => invoked.new.clone(),
            None => self.others()?.record(actor)?,
        };
        self.scope.count_bytes(record.as_deref())?;
        Ok(record)
    }

    /// Runs a callee, and returns its reply.
    pub(super) fn invoke(&mut self, callee: Callee<'_>) -> Result<Vec<u8>, Abort> {
        at_most("message_bytes_max", callee.message.len() as u64, self.limits.message_bytes_max)?;
        let old = self.read(&callee.actor, callee.since)?;
        self.scope.check_depth()?;

        // Feeds learn of a deletion at the end of the transaction, and would drop the new actor with it.
        let was_deleted = old.is_none() && self.scope.last_of(&callee.actor).is_some();
        if was_deleted && !Bug::InvokeDeleted.is_planted() {
            return Err(Failure::invoked_after_deletion(&callee.actor).into());
        }

        self.scope.collect(self.actor, self.outputs);
        let emitted_before = self.scope.emitted.len();
        let mut outputs = Outputs { trace: self.outputs.trace, ..Outputs::default() };
        let mut record = old.as_deref().map_or_else(ActorRecord::default, ActorRecord::of);

        let span = spans::are_wanted().then(|| self.enter_span(&callee));
        let ran = self.run_callee(&callee, &mut record, &mut outputs);
        if let Some(span) = span {
            span.end(ending(&ran, &outputs));
        }

        let reply = ran?;
        self.scope.check_time()?;
        if outputs.is_rolled_back {
            return Ok(reply);
        }

        let new = record.after(&outputs, self.commit.version).map(|record| record.encoded());
        self.scope.count_bytes(new.as_deref())?;
        self.scope.check_outputs(&outputs, self.limits.outputs_max)?;
        self.scope.collect(&callee.actor, &mut outputs);
        self.scope.invoked.push(Invoked { actor: callee.actor, old, new, outputs });

        let emitted = self.scope.emitted[emitted_before..].iter();
        let numbered = emitted.filter(|(_, output)| output.has_position()).count();
        self.position.index = self.position.index.saturating_add(numbered as u32);
        Ok(reply)
    }

    #[inline(never)]
    fn enter_span(&self, callee: &Callee<'_>) -> HandlerSpan {
        let parent = current_trace().or(self.outputs.trace);
        let method = || self.find?(&callee.actor.type_name).ok()?.method_of(callee.message);
        HandlerSpan::enter(&callee.actor, Arrival::Invocation, parent, &method)
    }

    /// Runs the application's code. Its changes stay in `record` and `outputs`.
    fn run_callee(
        &mut self,
        callee: &Callee<'_>,
        record: &mut ActorRecord<'_>,
        outputs: &mut Outputs,
    ) -> Result<Vec<u8>, Abort> {
        let others = self.others()?;
        let admitted = others.admit(callee)?;
        let mut reply = Vec::new();
        let delivery = Delivery {
            message: callee.message,
            versions: others.versions(),
            source: Source::Caller(Caller::Current, &mut reply),
            indexes: admitted.indexes,
            site: admitted.site.as_ref(),
        };

        self.scope.callers.push(self.actor.clone());
        let call = Call {
            actor: &callee.actor,
            sender: Some(self.actor),
            seed: self.random().into(),
            // Its timers for past times must not starve others either, but the rounds are not its own.
            timer: self.timer.map(|fired| Fired { missed: 0, repeats: false, ..fired }),
            outputs,
            scope: self.scope,
            ..*self
        };
        let enclosing = || {
            let site = others.outer_site()?;
            Some(Enclosing { site, note: Invocation::new(&callee.actor, callee.message) })
        };
        let handled = guard::enclosed(enclosing, || (admitted.handle)(call, record, delivery));
        self.scope.callers.pop();

        match self.scope.outcome(handled) {
            Ok(()) => Ok(reply),
            Err(Abort::Failed(failed)) => Err(failed.within(&callee.actor, callee.message).into()),
            Err(cause) => Err(cause),
        }
    }
}

fn ending<'a>(ran: &'a Result<Vec<u8>, Abort>, outputs: &Outputs) -> Ending<'a> {
    match ran {
        Ok(_) if outputs.is_rolled_back => Ending::RolledBack,
        Ok(_) => Ending::Done,
        Err(Abort::Failed(failed)) => Ending::Failed(&failed.failure),
        Err(_) => Ending::Aborted,
    }
}
