//! Forms a new group in three stages, each durable before the next (rule P12).
//!
//! A replica draws its incarnation, and stores it before sending anything. Once it knows all incarnations, it
//! permanently binds itself to them. The group is formed when all members are bound to the same membership. A
//! replica that is wiped at any point therefore finds the others bound to its old incarnation, and cannot
//! help to form a second group.
//!
//! A formed replica proves that all members were bound, so a bound replica may follow it without waiting for
//! the rest. If members are wiped while the group forms, their memberships can conflict. The replicas then
//! stop with `BootstrapConflict`, before anything is committed.

use crate::{
    event::{Event, Ignored},
    id::{EpochNumber, Incarnation},
    membership::{Member, Membership},
    membership_extras::Extras,
    message::Bootstrap,
    mutation::Mutation,
    quorum::ReplicaSet,
    replica::{Mode, Replica, durability::Formation, operation::normal::Backup},
    stop::StopReason,
};
use alloc::{vec, vec::Vec};

#[derive(Clone, Debug, Hash)]
pub(crate) struct Bootstrapping {
    /// The incarnation of each member, once known.
    seen: Vec<Option<Incarnation>>,
    /// The members that are bound to the same membership as this replica.
    bound: ReplicaSet,
}

impl Replica {
    pub(crate) fn start_bootstrap(&mut self) {
        let mut seen = vec![None; self.places()];
        seen[self.roles.me] = Some(self.incarnation);
        self.mode = Mode::Bootstrapping(Bootstrapping { seen, bound: ReplicaSet::default() });
        if self.mutated(Mutation::SkipBootstrap) {
            let seen = vec![Incarnation::default(); self.replicas()];
            self.bind(&seen);
            return self.form();
        }

        // The incarnation must be durable before it is sent. Otherwise a crash would leave the
        // others bound to one that no storage has.
        if self.durability.formation() == Formation::Unknown {
            self.durability.set_formation(Formation::Known);
        } else {
            self.advance_bootstrap();
            self.send_bootstrap();
        }
    }

    /// Broadcasts this replica's stage. Repeated until the group is formed.
    pub(crate) fn send_bootstrap(&mut self) {
        self.gossip_to_all();
    }

    pub(crate) fn on_bootstrap(
        &mut self,
        from: usize,
        incarnation: Incarnation,
        body: Bootstrap,
    ) -> Result<(), Ignored> {
        let peer = self.id_of(from);
        let is_later = body.membership.as_ref().is_some_and(|theirs| theirs.epoch > EpochNumber(0));
        if self.config.joins || is_later || !matches!(self.mode, Mode::Bootstrapping(_)) {
            return self.on_gossip(peer, incarnation, body);
        }

        if let Some(theirs) = &body.membership {
            self.check_membership(from, theirs)?;
        }
        if let Mode::Bootstrapping(bootstrapping) = &mut self.mode {
            bootstrapping.seen[from] = Some(incarnation);
        }

        // Only a sender that is behind gets an immediate reply, so replies never loop.
        let sender_is_behind = body.membership.is_none();
        match (&self.membership, body.membership) {
            // A replica never binds itself twice, so these two can never be in one group.
            (Some(ours), Some(theirs)) if *ours != theirs => {
                self.stop(StopReason::BootstrapConflict { peer });
                return Ok(());
            }
            (_, Some(theirs)) => {
                let incarnations: Vec<_> =
                    theirs.members.iter().map(|member| member.incarnation).collect();
                self.bind(&incarnations);
                if let Mode::Bootstrapping(bootstrapping) = &mut self.mode {
                    bootstrapping.bound.insert(from);
                }
                // A formed sender proves that all members were bound, so the other reports are not
                // needed.
                if body.formed && self.durability.formation() >= Formation::Bound {
                    self.form();
                }
            }
            (_, None) => {}
        }

        if sender_is_behind && self.durability.formation() >= Formation::Bound {
            let body = self.gossip_body();
            self.send(from, body);
        }
        self.advance_bootstrap();
        Ok(())
    }

    /// Announces a stage that has just become durable, and tries the next one.
    pub(crate) fn continue_bootstrap(&mut self, before: Formation) {
        if self.durability.formation() > before {
            self.send_bootstrap();
        }
        self.advance_bootstrap();
    }

    /// Enters the next stage once the previous one is durable and the others agree. It is announced only when
    /// it is durable too.
    fn advance_bootstrap(&mut self) {
        let Mode::Bootstrapping(bootstrapping) = &self.mode else { return };
        // A joining replica does not form a group: it waits to be added.
        if self.config.joins {
            return;
        }

        let stage = self.durability.formation();
        if stage == Formation::Known {
            if let Some(incarnations) =
                bootstrapping.seen.iter().copied().collect::<Option<Vec<_>>>()
            {
                self.bind(&incarnations);
            }
        } else if stage == Formation::Bound && bootstrapping.bound.len() == self.replicas() - 1 {
            self.form();
        } else if stage == Formation::Formed {
            self.begin();
        }
    }

    fn check_membership(&mut self, from: usize, theirs: &Membership) -> Result<(), Ignored> {
        let peer = self.id_of(from);
        if !theirs.members.iter().map(|member| member.id).eq(self.config.members.iter().copied()) {
            self.stop(StopReason::BootstrapConflict { peer });
            return Err(Ignored::Malformed);
        }

        // The sender is bound to an earlier storage of this replica, whose promises are lost (rule
        // F7).
        let expected = theirs.members[self.roles.me].incarnation;
        if expected != self.incarnation {
            let replica = self.config.replica;
            let found = self.incarnation;
            self.stop(StopReason::StrangeIncarnation { peer, replica, expected, found });
            return Err(Ignored::Malformed);
        }

        // Different limits would make the states diverge (rule P10). This check comes last, because
        // a replica that replaces a lost disk will adopt the limits.
        if theirs.limits != self.config.replicated && !self.mutated(Mutation::IgnoreLimits) {
            self.stop(StopReason::LimitsDiffer {
                peer,
                theirs: theirs.limits,
                ours: self.config.replicated,
            });
            return Err(Ignored::Malformed);
        }

        Ok(())
    }

    /// Binds this replica to a membership, unless it is already bound.
    fn bind(&mut self, incarnations: &[Incarnation]) {
        if self.membership.is_some() {
            return;
        }

        let members = self.config.members.iter().zip(incarnations);
        self.membership = Some(Membership {
            epoch: EpochNumber(0),
            members: members
                .map(|(id, incarnation)| Member { id: *id, incarnation: *incarnation })
                .collect(),
            // The limits may have been copied from another group's membership.
            limits: crate::ReplicatedLimits { extras: Extras::NONE, ..self.config.replicated },
            ..Membership::default()
        });

        self.durability.set_formation(Formation::Bound);
        self.observe(Event::Bound);
    }

    fn form(&mut self) {
        if self.durability.wanted_formation() < Formation::Formed {
            self.durability.set_formation(Formation::Formed);
        }
    }

    /// View 0 starts with an empty log on every replica, so it needs no `StartView`.
    fn begin(&mut self) {
        self.observe(Event::Formed);
        self.gossip.version += 1;
        if self.primary_of(self.view) == self.roles.me {
            self.become_primary(0, self.committed_point());
            self.announce_if_durable();
        } else {
            self.set_mode(Mode::Backup(Backup::default()));
            self.start_failure_timer();
            self.report_clocks_unasked();
        }
    }
}
