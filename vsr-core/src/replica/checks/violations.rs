//! Deliberate rule violations that take more than a changed condition, each for the scenario that proves its
//! rule. Without the feature `inject`, none of this code runs.

use crate::{
    config::Config,
    effect::Effect,
    entry::Entry,
    id::{OpNumber, ViewNumber},
    message::Body,
    mutation::{Mutation, RuleSwitch},
    replica::{Mode, Replica},
};

impl Config {
    /// Whether a rule is switched off. Always `false` without the feature `inject`.
    #[cfg(feature = "inject")]
    pub(crate) fn mutated(&self, mutation: Mutation) -> bool {
        self.mutations.contains(mutation)
    }

    #[cfg(not(feature = "inject"))]
    #[expect(clippy::unused_self, reason = "the same face as with the feature")]
    pub(crate) fn mutated(&self, _: Mutation) -> bool {
        false
    }

    #[cfg(feature = "inject")]
    pub(crate) fn switched_off(&self, switch: RuleSwitch) -> bool {
        self.mutations.contains_switch(switch)
    }

    #[cfg(not(feature = "inject"))]
    #[expect(clippy::unused_self, reason = "the same signature as with the feature")]
    pub(crate) fn switched_off(&self, _: RuleSwitch) -> bool {
        false
    }
}

impl Replica {
    pub(crate) fn switched_off(&self, switch: RuleSwitch) -> bool {
        self.config.switched_off(switch)
    }

    pub(crate) fn mutated(&self, mutation: Mutation) -> bool {
        self.config.mutated(mutation)
    }

    /// Appends in a view change, where the log is frozen (rule C5).
    pub(crate) fn thaw_if_mutated(&mut self, view: ViewNumber, entry: &Entry) {
        let follows = view == self.log_view && entry.parent() == self.log.end().hash;
        let between = matches!(self.mode, Mode::ViewChange(_));
        if between && follows && self.mutated(Mutation::AppendInViewChange) {
            self.append(entry.clone());
        }
    }

    /// Treats the primary of any view as this replica's own. Returns `false` without the mutation.
    pub(crate) fn takes_any_view(&mut self, view: ViewNumber) -> bool {
        if self.mutated(Mutation::AcceptHigherPrepare) {
            self.enter_without_log(view);
            return true;
        }
        if self.mutated(Mutation::CommitOwnSuffix) && view >= self.view {
            self.set_commit(self.log.op());
        }
        false
    }

    /// Truncates the log or adopts the view when asking, as the paper's state transfer does.
    pub(crate) fn jump_if_mutated(&mut self, view: ViewNumber) {
        let truncate = self.mutated(Mutation::TruncateWhenAsking);
        if truncate {
            self.log.truncate_above(self.commit);
            self.durability.truncated(self.commit);
        }
        if truncate || self.mutated(Mutation::EagerView) {
            self.enter_without_log(view);
        }
    }

    fn enter_without_log(&mut self, view: ViewNumber) {
        self.become_backup();
        self.view = view;
        self.log_view = view;
        self.durability.record_changed();
    }

    /// Moves the write after the effects that depend on it.
    pub(crate) fn write_last_if_mutated(&mut self) {
        if self.mutated(Mutation::WriteLast)
            && let Some(at) =
                self.out.iter().rposition(|effect| matches!(effect, Effect::Append(_)))
        {
            self.out[at..].rotate_left(1);
        }
    }

    /// Acknowledges what is staged as if it were in the log.
    pub(crate) fn acknowledge_staged_if_mutated(&mut self) {
        if let Some(transfer) = self.transfer.as_ref().filter(|_| self.mutated(Mutation::AckStaged))
        {
            let view = transfer.view;
            let op = transfer.staged.op();
            let hash = transfer.staged.hash();
            self.send(self.primary_of(view), Body::PrepareOk { op, hash });
            if let Some(Effect::Send { message, .. }) = self.out.last_mut() {
                message.view = view;
            }
        }
    }
}

#[cfg(feature = "inject")]
impl Replica {
    /// Counts acknowledgements, not replicas.
    pub(crate) fn count_each_ack_if_mutated(&mut self, op: OpNumber) {
        let counts = self.mutated(Mutation::CountDuplicateAcks) && op == self.log.op();
        if let Mode::Primary(primary) = &mut self.mode
            && counts
        {
            primary.acks_counted += 1;
            if primary.acks_counted >= primary.progress.len() / 2 {
                primary.pipeline_bytes = 0;
                self.set_commit(op);
            }
        }
    }

    /// Remembers requests when they are appended, not when they are committed.
    pub(crate) fn remember_at_append_if_mutated(&mut self, entry: &Entry) {
        if self.mutated(Mutation::SessionAtAppend) {
            for &crate::Head { origin, .. } in entry.run().heads() {
                if let crate::heads::Origin::Request { session, request, .. } = origin {
                    self.appended.insert(session, request);
                }
            }
        }
    }
}

#[cfg(not(feature = "inject"))]
#[expect(clippy::unused_self, reason = "the same face as with the feature")]
impl Replica {
    pub(crate) fn count_each_ack_if_mutated(&self, _: OpNumber) {}

    pub(crate) fn remember_at_append_if_mutated(&self, _: &Entry) {}
}

#[cfg(feature = "inject")]
impl crate::mutation::Mutations {
    /// Removes from `restored` what the active mutations forget across a restart.
    pub(crate) fn forget(self, mut restored: crate::input::Restored) -> crate::input::Restored {
        let crate::input::Restored { record, entries, commit, snapshot, .. } = &mut restored;
        if let Some(record) = record {
            if self.contains(Mutation::ForgetView) {
                record.view = record.log_view;
            }
            if self.contains(Mutation::LogViewOfLastEntry) {
                record.log_view = entries.last().map_or_else(Default::default, Entry::view);
            }
        }

        if self.contains(Mutation::ForgetLog) {
            entries.clear();
            *snapshot = None;
        }
        if self.contains(Mutation::ForgetLog) || self.contains(Mutation::ForgetCommitNumber) {
            *commit = Default::default();
        }
        restored
    }
}
