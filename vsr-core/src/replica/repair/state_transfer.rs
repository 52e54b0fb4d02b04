//! The receiving side of a state transfer (section D, rules P4 and P5): fetches the entries missing in the
//! current view, the log of a newer view, or the entries that a new primary lacks.
//!
//! Requesting a log changes no state. The log of another view is staged separately, and replaces the local
//! log only when it is complete. Each transfer has one nonce, which all its responses carry. A new primary
//! that completes the chosen log takes only the entries that the owner of that log knew to be committed.
//!
//! A view's log is accepted even if it overfills the local log, because the view may need this replica. If
//! the result would exceed twice the log's limits, the replica first waits for its own snapshot or fetches
//! one.

use super::{
    lost_state::snapshot_request,
    transfer::{Added, Purpose, Transfer},
};
use crate::{
    event::{Event, Ignored},
    id::{Hash, OpNumber, ReplicaId, ViewNumber},
    log::Point,
    message::{Body, NewState, Part},
    mutation::{Mutation, RuleSwitch},
    nonces::GetStateKind,
    replica::{Mode, Replica, failover::failure_timer::Sign},
    snapshot::Arrived,
    stop::StopReason,
    suffix::Suffix,
};
use alloc::boxed::Box;

impl Replica {
    /// Starts to fetch the log of a view that has started without this replica, and changes nothing else
    /// (rules B3 and D2).
    pub(crate) fn learn_of_view(&mut self, view: ViewNumber, source: usize) {
        let is_fetching = self.transfer.as_ref().is_some_and(|transfer| transfer.view >= view)
            && !self.mutated(Mutation::FetchPerMessage);
        if self.mutated(Mutation::IgnoreNewerView) {
            return;
        }

        if !is_fetching && self.begin_transfer(view, self.id_of(source)) {
            self.jump_if_mutated(view);
            self.fetch();
        }
    }

    /// Fetches entries that are missing in the current view (rule D1).
    pub(crate) fn fetch_missing(&mut self, source: usize, target: OpNumber) {
        if self.mutated(Mutation::NoStateTransfer)
            || !self.begin_transfer(self.view, self.id_of(source))
        {
            return;
        }

        if let Some(transfer) = &mut self.transfer {
            transfer.target = transfer.target.max(target);
            if transfer.asked_at.is_none() {
                self.fetch();
            }
        }
    }

    /// Returns the view to fetch when `view` or any later one will do. Entries fetched for a later view must
    /// not be used for an older one (rule R6).
    pub(crate) fn view_to_fetch(&self, view: ViewNumber) -> ViewNumber {
        if self.mutated(Mutation::FetchFirstViewAgain) { view } else { view.max(self.fetched_view) }
    }

    /// Ensures that a transfer of `view` is in progress. Returns `false` if one of a higher view already is.
    pub(crate) fn begin_transfer(&mut self, view: ViewNumber, source: ReplicaId) -> bool {
        if let Some(transfer) = &self.transfer
            && transfer.view >= view
        {
            return transfer.view == view;
        }

        self.abort_transfer();
        let asked_last = self.asked_last.filter(|_| !self.mutated(Mutation::AskFromTheFirst));
        let mut transfer = Transfer {
            view,
            nonce: self.draw_transfer_nonce(),
            source,
            other: asked_last.unwrap_or(source),
            asked_at: None,
            failed_attempts: 0,
            target: OpNumber(0),
            start_op: None,
            commit: OpNumber(0),
            staged: Suffix::default(),
            bytes: 0,
            compares: false,
        };

        self.forget_overtaken_snapshots();
        let arrived = self.arrived.as_ref().map(|arrived| arrived.snapshot.point());
        transfer.restart_at(arrived.unwrap_or_else(|| self.committed_point()));
        // Reuse the committed entries of an aborted transfer, so that a long catch-up does not
        // start again with every view.
        transfer.add(&self.log, &core::mem::take(&mut self.fetched));
        self.transfer = Some(transfer);
        true
    }

    /// Aborts the current transfer, but keeps its committed entries, because fetching them may take longer
    /// than a view lasts.
    pub(crate) fn abort_transfer(&mut self) {
        let chosen = match &self.mode {
            Mode::ViewChange(change) => change.chosen_suffix().map(|chosen| chosen.base),
            _ => None,
        };
        let Some(Transfer { view, mut staged, commit, other, .. }) = self.transfer.take() else {
            return;
        };

        self.asked_last = Some(other);
        // Uncommitted entries are valid only for their view. The base of the chosen log is its
        // owner's commit-number.
        let committed = if view == self.view { chosen.unwrap_or(commit) } else { commit };
        staged.entries.retain(|entry| entry.last() <= committed);
        if staged.op() > self.fetched.op() && !self.mutated(Mutation::FetchFromTheStart) {
            self.fetched = staged;
        }
    }

    /// Asks the source for the next entries or chunk.
    pub(crate) fn fetch(&mut self) {
        // The request names this replica's view, which must survive a crash (rule F1).
        if self.durability.view() < self.view || self.use_whole_snapshot() {
            return;
        }

        let now = self.now.monotonic;
        let end = self.log.end();
        let purpose = self.purpose();
        let has_room = self.has_room_to_stage() || self.mutated(Mutation::AskForLogWithoutRoom);
        let fresh_nonce =
            self.mutated(Mutation::NonceEachRequest).then(|| self.draw_transfer_nonce());

        let asks_for_entries = self.asks_for_entries();
        let oldest_useful = self.oldest_useful_snapshot(self.commit);

        let Some(transfer) = &mut self.transfer else { return };
        transfer.asked_at = Some(now);
        transfer.nonce = fresh_nonce.unwrap_or(transfer.nonce);

        // A gap is filled at the end of the local log. Another view's log continues what is staged,
        // because the local entries above the commit-number may not belong to it.
        let fills_gap = purpose == Some(Purpose::FillGap);
        let (after, hash) = if fills_gap && asks_for_entries {
            (end.op, end.hash)
        } else if !fills_gap && transfer.compares {
            (OpNumber(0), Hash::default())
        } else if !fills_gap && has_room {
            (transfer.staged.op(), transfer.staged.hash())
        } else {
            // Without a state, or without capacity for more entries, only a snapshot helps.
            snapshot_request(oldest_useful)
        };

        let to = transfer.source;
        let view = transfer.view;
        let nonce = transfer.nonce;
        let held = self.held_above(after).map(Box::new);
        self.observe(Event::GetStateSent { to, view, after });

        let primary = self.id_of(self.primary_of(self.view));
        let question = |nonce, held| Body::GetState { view, after, hash, nonce, held };
        let joins = view == self.view && purpose == Some(Purpose::JoinView);
        if joins && to != primary && !self.mutated(Mutation::FetchInSilence) {
            // Whichever replica sends the log, the primary must know that this backup is about to follow
            // (rule C17).
            self.send_to(primary, question(GetStateKind::Fetching.nonce(), held.clone()));
        }

        self.send_to(to, question(nonce, held));
    }

    /// Repeats the request, at most once per heartbeat interval.
    pub(crate) fn fetch_again(&mut self) {
        let now = self.now.monotonic;
        let interval = self.config.heartbeat_interval;
        let is_due = |transfer: &Transfer| {
            transfer.asked_at.is_none_or(|asked_at| now >= asked_at.after(interval))
        };
        if !self.transfer.as_ref().is_some_and(is_due) {
            return;
        }

        if self.purpose() != Some(Purpose::FillGap) {
            // The log may have capacity by now.
            self.use_what_is_staged(false);
        }

        // After a rollback, the kept entries may be unknown to the group, and then no replica
        // answers. So while nothing arrives, every second request starts from op 0.
        let doubts_own_log =
            matches!(&self.mode, Mode::Recovering(recovering) if recovering.keeps_committed);
        let Some(mut transfer) = self.transfer.take_if(|transfer| is_due(transfer)) else { return };
        transfer.compares =
            doubts_own_log && !transfer.compares && transfer.staged.entries.is_empty();

        let host_is_busy = self.host_is_busy() && !self.mutated(Mutation::GiveUpBusyHost);
        let feeder = self.feeder();
        if transfer.view.epoch() > self.epoch() && !host_is_busy && feeder.is_none() {
            transfer.failed_attempts += 1;
            if transfer.failed_attempts > 4 * self.places() {
                // That view's log may be gone from every replica. Start again with the log that its
                // epoch began with, which some replica has.
                return self.forget_what_was_fetched();
            }
        }

        // Stay with a replica that is feeding this one, because another would send the same data
        // again.
        if let Some(feeder) = feeder {
            transfer.source = feeder;
        } else if transfer.asked_at.is_some() {
            self.ask_another(&mut transfer);
        }

        self.transfer = Some(transfer);
        self.fetch();
    }

    /// Alternates between the view's primary and the other replicas. The primary waits for replicas that
    /// fetch its log, and may be the only one that is reachable.
    fn ask_another(&self, transfer: &mut Transfer) {
        let me = self.config.replica;
        let (all, primary) = self.holders_of(transfer.view);
        if transfer.source != primary && primary != me {
            transfer.source = primary;
            return;
        }

        let last = all.iter().position(|id| *id == transfer.other).unwrap_or_default();
        let mut candidates = (1..=all.len()).map(|step| all[(last + step) % all.len()]);
        if let Some(other) = candidates.find(|id| *id != me && *id != primary) {
            transfer.source = other;
            transfer.other = other;
        }
    }

    pub(crate) fn on_new_state(
        &mut self,
        from: ReplicaId,
        view: ViewNumber,
        body: NewState,
    ) -> Result<(), Ignored> {
        let Some(transfer) = &self.transfer else { return Err(Ignored::StaleNonce) };

        // A replica outside the epoch accepts the log of any view in it, and then enters that view (rule R6).
        let from_outside = transfer.view.epoch() > self.epoch() || !self.has_vote();
        let is_later =
            from_outside && body.view > transfer.view && body.view.epoch() == transfer.view.epoch();
        if transfer.nonce != body.nonce || transfer.view != body.view && !is_later {
            return Err(Ignored::StaleNonce);
        }
        if matches!(&body.part, Part::Entries(suffix) if !suffix.is_intact()) {
            return Err(Ignored::Malformed);
        }

        if is_later {
            self.begin_transfer(body.view, from);
        }

        // Only a replica that is normal in the view has that view's log (rule P5). A new primary
        // needs only committed entries, which any replica can supply.
        let is_log_of_view = (body.normal && (view == body.view || from_outside))
            || self.mutated(Mutation::StageOtherViews);
        let purpose = self.purpose();
        let completes = purpose == Some(Purpose::CompleteChoice);
        if !is_log_of_view && !completes {
            return Err(Ignored::NotServable);
        }
        if completes && view > self.view && !self.mutated(Mutation::LeadLateView) {
            // The others have left the view that this replica was to lead. Their later commits do not belong
            // to its log.
            self.follow_into(view)?;
            return Err(Ignored::NewerView);
        }

        let NewState { start_op, commit, normal, part, .. } = body;
        if !completes {
            self.note_view(normal.then_some(start_op), commit);
        }

        match (part, purpose) {
            (Part::Snapshot(piece), _) => self.on_piece(from, &piece),
            (Part::Entries(suffix), Some(Purpose::FillGap)) => {
                self.append_missing(from, commit, suffix)
            }
            (Part::Entries(mut suffix), Some(Purpose::CompleteChoice)) => {
                self.keep_what_is_final(&mut suffix);
                self.stage(from, &suffix)
            }
            (Part::Entries(suffix), _) => self.stage(from, &suffix),
        }
    }

    /// Returns the purpose of the current transfer.
    pub(crate) fn purpose(&self) -> Option<Purpose> {
        let is_of_own_view = self.transfer.as_ref()?.view == self.view;
        Some(match &self.mode {
            Mode::Backup(_) if is_of_own_view => Purpose::FillGap,
            Mode::ViewChange(change) if is_of_own_view && change.chosen.is_some() => {
                Purpose::CompleteChoice
            }
            Mode::Recovering(_) => Purpose::Recover,
            _ => Purpose::JoinView,
        })
    }

    /// Records the start and the commit-number of the view, as reported by a replica that is normal in it.
    pub(crate) fn note_view(&mut self, start_op: Option<OpNumber>, commit: OpNumber) {
        if let Some(transfer) = &mut self.transfer {
            transfer.start_op = start_op.or(transfer.start_op);
            transfer.commit = transfer.commit.max(commit);
        }
    }

    /// A new primary takes from others only the entries that the chosen log's owner knew to be committed
    /// (rule P5).
    fn keep_what_is_final(&self, suffix: &mut Suffix) {
        if let Mode::ViewChange(change) = &self.mode
            && let Some(chosen) = change.chosen_suffix()
        {
            suffix.entries.retain(|entry| entry.last() <= chosen.base);
        }
    }

    /// Appends entries of the current view from a feed. After `Full`, the caller offers them again.
    pub(crate) fn append_fed(
        &mut self,
        from: ReplicaId,
        commit: OpNumber,
        suffix: &Suffix,
    ) -> Result<(), Ignored> {
        if !self.takes_missing_entries() {
            return Err(Ignored::Recovering);
        }

        if !self.has_no_room() {
            if !suffix.is_intact() {
                return Err(Ignored::Malformed);
            }

            let result = self.append_missing(from, commit, suffix.clone());
            if result.is_err() || self.log.op() >= suffix.op() {
                return result;
            }
            if self.writes_at_once {
                // No input will report that this turn's write has made room.
                self.timers.repeat_at = self.now.monotonic;
            }
        }
        Err(Ignored::Full)
    }

    /// Appends missing entries of the current view (rule D1).
    fn append_missing(
        &mut self,
        from: ReplicaId,
        commit: OpNumber,
        suffix: Suffix,
    ) -> Result<(), Ignored> {
        let before = self.log.op();
        let after = suffix.base;
        for entry in suffix.entries {
            let end = self.log.end();
            if entry.last() <= end.op {
                continue;
            }
            if entry.first() != end.op.next() || entry.parent() != end.hash {
                return Err(Ignored::ChainBroken);
            }
            // The rest is fetched again once the log has room (rule B12).
            if self.has_no_room() {
                break;
            }
            self.append(entry);
        }

        let op = self.log.op();
        if op > before {
            self.observe(Event::NewStateReceived { from, after, op });
            self.note_log_source(from);
            self.note_progress(self.view);
        }
        self.end_transfer_or(op > before, commit);
        if op > before { Ok(()) } else { Err(Ignored::NothingNew) }
    }

    /// Ends the transfer if the log has reached its target, and otherwise asks for more if `fetch` is set.
    pub(crate) fn end_transfer_or(&mut self, fetch: bool, commit: OpNumber) {
        self.learn_commit(commit);
        let op = self.log.op();
        let has_state = self.has_state();
        if self.transfer.take_if(|transfer| op >= transfer.target && has_state).is_some() {
            self.log_source = None;
        }

        if fetch && self.transfer.is_some() {
            self.fetch();
        }
    }

    /// Stages entries of another view's log, which replaces the local log once it is complete (rule P4).
    pub(crate) fn stage(&mut self, from: ReplicaId, suffix: &Suffix) -> Result<(), Ignored> {
        let committed = self.committed_point();
        let Some(transfer) = &mut self.transfer else { return Err(Ignored::StaleNonce) };
        let before = transfer.staged.op();
        let added = transfer.add(&self.log, suffix);
        let view = transfer.view;
        let op = transfer.staged.op();

        // If nothing was staged, the source contradicts entries that this replica has committed,
        // and no retry can repair that.
        if added == Added::Contradiction && !self.restart_staging() {
            self.stop(StopReason::Divergence { op: committed.op });
            return Ok(());
        }

        if op > before {
            self.observe(Event::NewStateReceived { from, after: before, op });
            self.note_log_source(from);
            self.note_progress(view);
            self.acknowledge_staged_if_mutated();
        }

        // Entries that are not needed to enter the view must not keep the replica out of it.
        if !self.has_room_to_stage()
            && let Some(transfer) = &mut self.transfer
        {
            transfer.keep_what_is_needed();
        }

        self.use_what_is_staged(op > before);
        if op > before { Ok(()) } else { Err(Ignored::NothingNew) }
    }

    /// Counts progress in a transfer as a heartbeat if this replica waits for nothing else, so that a long
    /// catch-up is not aborted (rule P4).
    pub(crate) fn note_progress(&mut self, view: ViewNumber) {
        if let Some(transfer) = &mut self.transfer {
            transfer.failed_attempts = 0;
        }
        self.fetched_view = self.fetched_view.max(view);
        self.postpone_vote(Sign::Fetched(view));
    }

    /// Restarts staging after a contradiction. Returns `false` if nothing was staged, which means that the
    /// contradiction is with the committed log.
    fn restart_staging(&mut self) -> bool {
        let committed = self.committed_point();
        let Some(transfer) = &mut self.transfer else { return true };
        if transfer.staged.entries.is_empty() && self.arrived.is_none() {
            return false;
        }

        transfer.restart_at(committed);
        self.arrived = None;
        true
    }

    /// Restarts staging after a complete snapshot.
    pub(crate) fn stage_snapshot(&mut self, arrived: Arrived) {
        if let Some(transfer) = &mut self.transfer {
            transfer.restart_at(arrived.snapshot.point());
            self.arrived = Some(arrived);
        }
    }

    /// Uses the staged log if it is complete, and otherwise asks for more.
    pub(crate) fn use_what_is_staged(&mut self, progress: bool) {
        if self.purpose() == Some(Purpose::CompleteChoice) {
            self.complete_choice(progress);
        } else if !self.install_view() {
            self.fetch_after_piece(progress);
        }
    }

    /// Asks again immediately after progress. Without progress, it waits for the request in flight.
    fn fetch_after_piece(&mut self, progress: bool) {
        if progress || self.transfer.as_ref().is_some_and(|transfer| transfer.asked_at.is_none()) {
            self.fetch();
        }
    }

    /// Installs the staged view if its log is complete, from the local commit-number to the start of the
    /// view.
    fn install_view(&mut self) -> bool {
        let partial = self.mutated(Mutation::InstallPartialView);
        let too_little = self.mutated(Mutation::RecoverTooLittle);

        // Installing a part of the log would be unsafe: the replica would claim this `log_view` in
        // the next view change, and its short log could displace one with committed entries (rule
        // P4). A recovering replica also needs all that it may have acknowledged, up to `target`.
        let is_whole = self.transfer.as_ref().is_some_and(|transfer| {
            let Some(start_op) = transfer.start_op else { return false };
            let needed = if too_little { start_op } else { start_op.max(transfer.target) };
            (transfer.staged.op() >= needed || partial) && self.has_room_to_stage()
        });
        let Some(transfer) = self.transfer.take_if(|_| is_whole) else { return false };
        let view = transfer.view;
        let start_op = transfer.start_op.unwrap_or_default();
        let commit = transfer.commit;

        let next = if view.epoch() > self.epoch() {
            // Another epoch's log is only usable if it contains the boundary that the newer membership names.
            let next = self
                .take_newer(view.epoch())
                .filter(|membership| transfer.has(membership.since, membership.since_hash));
            if next.as_ref().is_none_or(|next| self.stops_at(next)) {
                return true;
            }
            next
        } else {
            None
        };

        // A view starts with everything committed before it. One that does not was started by
        // replicas that lost committed entries, so this replica must not join it (rule P13).
        if start_op < self.commit
            && self.log_view < view
            && !self.mutated(Mutation::JoinViewThatLacks)
        {
            self.stop(StopReason::Divergence { op: self.commit });
            return true;
        }

        if !self.install_log(transfer) {
            return true;
        }

        let (recovered, keeps_committed) = match &self.mode {
            Mode::Recovering(recovering) => (true, recovering.keeps_committed),
            _ => (false, false),
        };
        if let Some(next) = next {
            self.enter_epoch(next, view, start_op);
        } else {
            self.become_backup();
            self.view = view;
            self.log_view = view;
            self.start_op = start_op;
            self.durability.record_changed();
        }

        if recovered {
            if !keeps_committed {
                self.durability.reset();
            }
            self.observe(Event::Recovered { view, op: self.log.op() });
        }

        if self.mutated(Mutation::LowerCommit) {
            self.set_commit(commit.min(self.log.op()));
        }
        self.learn_commit(commit);
        let known = commit.min(self.log.op());
        if matches!(self.mode, Mode::ViewChange(_))
            && known > self.commit
            && self.log.ends_at(known)
        {
            // The replica left the view immediately, so `learn_commit` did nothing. Its uncommitted log must
            // still stay within its limit.
            self.set_commit(known);
        }

        self.follow();
        let op = self.log.op();
        let primary = self.id_of(self.primary_of(view));
        self.observe(Event::ViewInstalled { view, op });
        self.observe(Event::ViewStarted { view, primary, start_op });
        true
    }

    /// Whether the log has capacity for the staged entries. Even a full log accepts a view's log, because the
    /// group may need this replica. But a replica whose snapshot never completes would grow with every view,
    /// and a source may have kept more entries than any log holds. So at twice its limits it waits for a
    /// snapshot.
    pub(crate) fn has_room_to_stage(&self) -> bool {
        let Some(transfer) =
            self.transfer.as_ref().filter(|transfer| transfer.reached() > self.log.op())
        else {
            return true;
        };

        let limits = &self.config.limits;
        let staged_ops = transfer.reached().0 - transfer.staged.base.0;
        // A received snapshot replaces the local log.
        let keeps_log = self.arrived.is_none();
        let (ops, bytes) = if keeps_log {
            (transfer.reached().0 - self.log.base().0, self.log.bytes() + transfer.bytes)
        } else {
            (staged_ops, transfer.bytes)
        };
        let bytes_max = limits.log_bytes_max.min(self.log_memory_max());
        if ops / 2 <= limits.log_ops_max && bytes / 2 <= bytes_max {
            return true;
        }

        // A source that has committed more than a whole log has a newer snapshot, or is about to
        // write one.
        let has_newer_snapshot = staged_ops.saturating_sub(limits.pipeline_ops_max)
            > limits.log_ops_max
            || transfer.bytes.saturating_sub(limits.pipeline_bytes_max as u64) > bytes_max;
        let fetches_snapshot =
            has_newer_snapshot && !self.switched_off(RuleSwitch::InstallAllThatWasKept);
        let awaits_own_snapshot = keeps_log
            && (self.snapshot_in_progress() || self.snapshot_is_owed() || !self.has_state());
        !(fetches_snapshot || awaits_own_snapshot) || self.mutated(Mutation::JoinWithoutRoom)
    }

    /// Completes the chosen log, which begins at its owner's commit-number. Missing entries below that come
    /// from other replicas.
    pub(crate) fn complete_choice(&mut self, progress: bool) {
        let Mode::ViewChange(change) = &self.mode else { return };
        let (Some(source), Some(chosen)) = (change.chosen, change.chosen_suffix().cloned()) else {
            return;
        };

        let committed = self.committed_point();
        let source = if source == self.roles.me { (source + 1) % self.replicas() } else { source };
        if !self.begin_transfer(self.view, self.id_of(source)) {
            return;
        }

        let ignores_others = self.mutated(Mutation::IgnoreOtherLogs);
        let (Some(transfer), Mode::ViewChange(change)) = (&mut self.transfer, &self.mode) else {
            return;
        };
        let mut added = transfer.add(&self.log, &chosen);
        if added == Added::Gap && !ignores_others {
            // A replica with the missing entries may not know that they are committed, and then will not
            // serve them. But it has sent its log in the view change.
            for part in change.logs_to(chosen.base, chosen.base_hash) {
                transfer.add(&self.log, &part);
            }
            added = transfer.add(&self.log, &chosen);
        }

        match added {
            Added::Entries | Added::Nothing if self.has_room_to_stage() => self.start_view(),
            Added::Entries | Added::Nothing | Added::Gap => self.fetch_after_piece(progress),
            Added::Contradiction if self.restart_staging() => self.fetch_after_piece(false),
            Added::Contradiction => self.stop(StopReason::Divergence { op: committed.op }),
        }
    }

    /// Replaces the local log with the staged one, which must contain all committed entries. If it does not,
    /// stops the replica and returns `false` (rule P13).
    pub(crate) fn install_log(&mut self, transfer: Transfer) -> bool {
        let Transfer { staged, .. } = transfer;
        let lowers_commit = self.mutated(Mutation::SnapshotLowersCommit);
        let mut unproven = false;

        // A snapshot at or below the commit-number would move the replica backwards (rule D6).
        if let Some(arrived) = self
            .arrived
            .take()
            .filter(|arrived| arrived.snapshot.op() > self.commit || lowers_commit)
        {
            self.replace_log(arrived);
            unproven = self.mutated(Mutation::KeepUnprovenLog);
        }

        if staged.op() < self.log.op() && (unproven || self.mutated(Mutation::KeepLongerLog)) {
            return true;
        }

        // Find the last operation that both logs share. The hashes form a chain, so one equal hash
        // proves that all earlier entries are equal too.
        let joined = self.log.hash_at(staged.base) == Some(staged.base_hash);
        let mut common = if joined { staged.base } else { OpNumber(0) };
        for entry in &staged.entries {
            if self.log.hash_at(entry.last()) == Some(entry.hash()) {
                common = common.max(entry.last());
            }
        }

        // Committed entries are final, so a log that would replace one is never installed.
        if common < self.commit || self.log.point_at(common).is_none() {
            self.stop(StopReason::Divergence { op: self.commit });
            return false;
        }

        // The tail goes even if the new log is shorter. Kept entries would count as part of this
        // view in the next view change (rule C8).
        self.truncate_above(common);

        for entry in staged.entries {
            if entry.first() > common {
                self.append(entry);
            }
        }
        true
    }

    /// Drops the entries above `op`, if there are any, from the log and with the next write from the storage.
    pub(crate) fn truncate_above(&mut self, op: OpNumber) {
        if op < self.log.op() {
            self.observe(Event::Truncated { above: op, until: self.log.op() });
            self.log.truncate_above(op);
            self.durability.truncated(op);
        }
    }

    /// Replaces the whole log with a snapshot (rule D6). The state, the sessions, the commit-number and the
    /// log base change together.
    pub(crate) fn replace_log(&mut self, arrived: Arrived) {
        let base = arrived.snapshot.point();
        #[cfg(feature = "inject")]
        let unproven = self.mutated(Mutation::KeepUnprovenLog).then(|| self.log.clone());
        self.log.restart(base);
        self.durability.truncated(OpNumber(0));
        #[cfg(feature = "inject")]
        if let Some(unproven) = unproven.filter(|log| log.op() > base.op) {
            self.log = unproven.rebased(base);
        }

        self.durability.snapshot_taken(arrived.snapshot.clone());
        self.observe_step(Event::CommitAdvanced { from: self.commit, to: base.op });
        self.commit = base.op;
        self.resume_from(arrived);
    }

    pub(crate) fn committed_point(&self) -> Point {
        self.log
            .point_at(self.commit)
            .expect("the commit-number is the end of an entry that is held")
    }
}
