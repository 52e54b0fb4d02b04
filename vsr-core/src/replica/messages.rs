//! Checks and dispatches incoming messages (rules A1, A5 and P12), and adds the sender's identity to outgoing
//! ones.

use super::{Mode, Replica, operation::normal::HeartbeatInfo, repair::log_send::offset_of};
use crate::{
    effect::Effect,
    event::{Event, Ignored},
    id::{Hash, OpNumber, ReplicaId, ViewNumber},
    message::{Body, Message, MessageName},
    mutation::Mutation,
    nonces::GetStateKind,
    snapshot::Held,
};

impl Replica {
    pub(super) fn on_message(&mut self, message: Message) {
        let from = message.from;
        let name = message.body.name();
        // Flow control must know which forwarded requests have arrived, even if the protocol then
        // drops them.
        if let Body::Request(run) = &message.body
            && self.admit(&message).is_ok()
        {
            self.note_arrived_requests(from, message.view, run);
        }

        let result = if message.flow_kind().is_some() && self.has_windows() {
            self.on_frame(&message)
        } else {
            self.on_protocol_message(message)
        };
        self.report_ignored(from, name, result);
    }

    #[inline]
    pub(super) fn on_protocol_message(&mut self, message: Message) -> Result<(), Ignored> {
        match self.admit(&message) {
            Ok(sender) => {
                self.note_heard(sender);
                self.dispatch(sender, message)
            }
            Err(reason) => self.on_message_from_outside(message, reason),
        }
    }

    #[inline]
    pub(super) fn report_ignored(
        &mut self,
        from: ReplicaId,
        message: MessageName,
        result: Result<(), Ignored>,
    ) {
        if let Err(reason) = result
            && !matches!(self.mode, Mode::Stopped)
        {
            self.observe(Event::Ignored { from, message, reason });
        }
    }

    /// Checks the sender and the view (rules A1, A5 and P12). Returns the sender's index.
    #[inline]
    pub(super) fn admit(&self, message: &Message) -> Result<usize, Ignored> {
        let accepts_strangers = self.mutated(Mutation::AcceptStrangers);

        // Views and op-numbers mean nothing across groups, and quorums differ between epochs.
        if message.cluster != self.config.cluster && !accepts_strangers {
            return Err(Ignored::OtherCluster);
        }
        if message.group != self.config.group && !accepts_strangers {
            return Err(Ignored::OtherGroup);
        }
        if message.epoch != self.epoch() && !accepts_strangers {
            return Err(Ignored::OtherEpoch(message.epoch));
        }

        let sender = self.config.members.iter().position(|id| *id == message.from);
        let is_other = |sender: &usize| *sender != self.roles.me && *sender < self.roles.members;
        let sender = sender.filter(is_other).ok_or(Ignored::NotAMember)?;

        // A replica follows any higher view, so without a bound one absurd view number could use up
        // the range (rule A5).
        let fits = message.view.is_within_bounds() && message.view.epoch() == message.epoch;
        if !fits && !self.mutated(Mutation::AcceptAnyView) {
            return Err(Ignored::ViewTooHigh);
        }

        // Bootstrap messages are how replicas learn each other's incarnations. In any other
        // message, another incarnation is a wiped storage that has forgotten its promises
        // (rule R5).
        if matches!(message.body, Body::Bootstrap(_)) || self.mutated(Mutation::SkipBootstrap) {
            return Ok(sender);
        }
        match &self.membership {
            Some(membership) if !membership.is_at(sender, message.incarnation) => {
                Err(Ignored::OtherIncarnation)
            }
            _ if matches!(self.mode, Mode::Bootstrapping(_)) => Err(Ignored::Bootstrapping),
            _ => Ok(sender),
        }
    }

    fn dispatch(&mut self, sender: usize, message: Message) -> Result<(), Ignored> {
        let view = message.view;
        // Learners count towards no quorum, so they take no part in view changes, probes or
        // recoveries (rule R5).
        if sender.max(self.roles.me) >= self.roles.voters && message.body.is_for_voters() {
            return Err(Ignored::NoVote);
        }

        // A recovering replica may have lost entries that it acknowledged. If it took part in a
        // view change, a committed operation could be lost (rule F8).
        if matches!(self.mode, Mode::Recovering(_)) && !self.concerns_recovery(&message.body) {
            if matches!(message.body, Body::StartViewChange)
                && self.mutated(Mutation::VoteWhileRecovering)
            {
                self.cast_vote();
            }
            if matches!(message.body, Body::DoViewChange(_)) {
                self.decline_to_lead(sender, view);
            }
            return Err(Ignored::Recovering);
        }

        match message.body {
            Body::Prepare { entry, commit, beat } => {
                self.on_prepare(sender, view, entry, commit, beat)
            }
            Body::PrepareOk { op, hash } => self.on_prepare_ok(sender, view, op, hash),
            Body::Bootstrap(body) => self.on_bootstrap(sender, message.incarnation, *body),
            Body::Request(run) => self.on_forwarded(sender, view, &run),
            Body::Commit { commit, beat, pace, heard } => self.on_commit(
                sender,
                view,
                commit,
                beat,
                HeartbeatInfo { pace, heard: Some(heard) },
            ),
            Body::StartViewChange => self.on_start_view_change(sender, view),
            Body::DoViewChange(body) => self.on_do_view_change(sender, view, Some(*body)),
            Body::StartView(body) => self.on_start_view(sender, view, *body),
            Body::GetState { view: wanted, after, hash, nonce, held } => {
                let kind = GetStateKind::of(nonce);
                self.dispatch_get_state(sender, kind, wanted, (after, hash), held.as_deref())
            }
            Body::NewState(body) => self.on_new_state(message.from, view, *body),
            Body::Digests(told) => self.on_digests(sender, told),
            Body::Recovery { nonce, boot } => self.on_recovery(sender, view, nonce, boot),
            Body::RecoveryResponse(body) => self.on_recovery_response(sender, view, *body),
            Body::Probe { id } => self.on_probe(sender, view, id),
            Body::ProbeOk { id } => self.on_probe_ok(sender, view, id),
            Body::ReadIndex { nonce, id, leased } => {
                self.on_read_index(sender, view, nonce, id, leased)
            }
            Body::ReadIndexOk { nonce, id, index } => {
                self.on_read_index_ok(sender, view, nonce, id, index)
            }
            Body::Wake => self.on_wake(view),
        }
    }

    fn dispatch_get_state(
        &mut self,
        sender: usize,
        kind: GetStateKind,
        view: ViewNumber,
        (after, hash): (OpNumber, Hash),
        held: Option<&Held>,
    ) -> Result<(), Ignored> {
        match kind {
            // A request for a description gets here only if the host does not know such requests. The sender
            // learns that from the ordinary answer.
            GetStateKind::Transfer(_) | GetStateKind::Description => {
                self.on_get_state(sender, view, after, hash, kind.nonce(), held)
            }
            GetStateKind::Reminder => self.on_reminder(sender, view, after),
            GetStateKind::Version(kind) => {
                self.on_version_message(sender, kind, (after, hash), held)
            }
            // The highest offset marks a write, which may take longer than a fetch.
            GetStateKind::Writing => self.hear_get_state(sender, view, after, u64::MAX),
            GetStateKind::Fetching => self.hear_get_state(sender, view, after, offset_of(held)),
            GetStateKind::WantsToLead => {
                self.hear_get_state(sender, view, after, offset_of(held))?;
                self.on_wants_to_lead(sender, view)
            }
        }
    }

    pub(super) fn send(&mut self, to: usize, body: Body) {
        self.send_to(self.id_of(to), body);
    }

    pub(super) fn send_to(&mut self, to: ReplicaId, body: Body) {
        let message = self.message(body);
        self.out.push(Effect::Send { to, message });
    }

    /// Adds this replica's identity and view to a message body.
    #[inline]
    pub(super) fn message(&self, body: Body) -> Message {
        assert!(
            self.durability.view() >= self.view
                || self.mutated(Mutation::DoViewChangeBeforePersisted),
            "no message names a view that is not durable (rule F1)"
        );
        Message {
            cluster: self.config.cluster,
            group: self.config.group,
            epoch: self.epoch(),
            view: self.view,
            from: self.config.replica,
            incarnation: self.incarnation,
            body,
        }
    }

    pub(super) fn broadcast(&mut self, body: impl Fn() -> Body) {
        for to in self.others() {
            self.send(to, body());
        }
    }
}
