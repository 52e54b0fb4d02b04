//! The text of each rule.

use super::{Rule, later, rule};

/// All rules, in the order in which docs/internals/rules.md lists them.
pub const RULES: &[Rule] = &[
    // Identity and admission.
    rule("A1", "A replica accepts messages only from members of the same cluster, group and epoch."),
    rule("A2", "Prepare, Commit and StartView are accepted only from the primary of their view."),
    rule("A3", "Votes are counted per view, as a set of senders. A duplicate adds nothing, and a new view starts with no votes."),
    rule("A4", "A replica's own vote counts under the same conditions as any other vote, including durability."),
    rule("A5", "A view number of 2^62 or more is rejected. Any lower one is accepted, however far ahead it is."),
    rule("A6", "A quorum is a majority of the configured group, not of the replicas that are currently connected."),
    // Normal operation.
    rule("B1", "The primary assigns the next op-number to each new request, appends the request to its log and proposes it.")
        .also(&["tests/it/seeds.rs: fixed_seeds_hold_all_properties"]),
    rule("B2", "A backup appends the next entry of its view, acknowledges duplicates again, and fetches missing entries."),
    rule("B3", "A Prepare or Commit of a view that the receiver has not installed proves only that the view has started. It does not apply to the receiver's log."),
    rule("B4", "An acknowledgement counts only in the view in which it was sent."),
    rule("B5", "An operation is committed once a quorum of distinct replicas has acknowledged it in the current view, even if it was proposed in an earlier view."),
    rule("B6", "A backup accepts a commit-number only up to the end of its log for the current view, and executes every operation up to that point."),
    rule("B7", "The commit-number and the number of the last executed operation never decrease."),
    rule("B8", "The primary assigns replicated time, which increases with every operation, also across views. It follows a monotonic clock, and jumps only over a period in which the group was stopped. Only a majority of the wall clocks can move it."),
    rule("B9", "A request is forwarded at most once. The replica that received it from the client sends the reply."),
    rule("B11", "Unacknowledged entries are retransmitted. A stale heartbeat does not count as proof that the primary is alive."),
    rule("B12", "The pipeline and all queues are bounded. Work that exceeds their capacity waits or is rejected."),
    rule("B13", "Log entries form a hash chain, and an acknowledgement includes the hash of the entry that it acknowledges."),
    rule("B14", "The primary of an idle group gradually lengthens its heartbeat interval and announces each new interval. A request, a vote or a tick that is almost due restores the normal interval."),
    rule("B15", "Every replica knows which replicas are reachable. The primary observes this directly and reports it to the backups."),
    rule("B16", "The primary announces a large advance of the commit-number immediately, and a small one with the next proposal or heartbeat. Once a snapshot has 16 MiB, every advance counts as large."),
    rule("B18", "Backups ping each other, and every replica reports how many more failures the group can survive. An unconfirmed link counts as broken."),
    rule("B19", "A log that fills half of its memory starts a snapshot, and one that fills all of it waits for that."),
    // View change.
    rule("C1", "A view change never waits indefinitely. Votes and logs are retransmitted, and the next view is tried after a timeout."),
    rule("C2", "A replica enters a higher view immediately. A single vote to leave the current view does not make the receiver leave it.")
        .also(&["tests/it/seeds.rs: fixed_seeds_hold_all_properties"]),
    rule("C3", "A replica that wants to leave a view votes to leave, and stays in the view until a quorum has voted."),
    rule("C5", "A replica's log is frozen from the moment it enters a view until that view starts."),
    rule("C6", "The new primary collects logs from enough distinct replicas to intersect every quorum. It chooses the log with the highest log view, and among those the highest op-number."),
    rule("C7", "A primary announces its view only after its log and its record are durable."),
    rule("C8", "StartView takes effect only if the receiver has not installed that view yet. It replaces all uncommitted entries, even if the new log is shorter."),
    rule("C9", "Operations inherited from earlier views are committed in the new view without waiting for another request."),
    rule("C10", "A primary never resumes its view after a restart. It moves to the next view."),
    rule("C11", "A primary steps down if it cannot reach a quorum, or if its storage hangs while the other replicas keep up. An idle primary does not step down."),
    later("C12", "A candidate for primary that is far behind lets another replica lead.", "this optimisation is not implemented"),
    rule("C13", "Backups vote to leave the view as soon as they learn that its primary has lost its log."),
    rule("C14", "Clients are given the latest view that has started, not the view that a replica is trying to start.")
        .also(&["vsr-actor/replica/tests/it/client/primaries.rs: the_primary_hint_ignores_a_view_that_does_not_start"]),
    rule("C15", "From any state, a quorum of replicas that can communicate converges on one view and serves requests.")
        .also(&["tests/it/seeds.rs: fixed_seeds_hold_all_properties", "tests/it/seeds.rs: five_replicas_hold_all_properties"]),
    rule("C16", "A backup suspects its primary after exactly one timeout. Jitter is added only while a replica waits for a view to start or recovers a lost log.")
        .also(&["tests/it/timers.rs: no_seed_delays_a_failover", "vsr-actor/replica/tests/it/replica/failover.rs: a_request_survives_the_crash_of_the_primary"]),
    rule("C17", "If one replica has two-way links to a quorum, a view that it leads starts and remains stable, whatever the state of the other links.")
        .also(&["tests/it/seeds.rs: fixed_seeds_hold_all_properties"]),
    rule("C18", "A replica that cannot write a new view to its storage stays in the current view. While all storages are full, the last primary remains and reads are still served.")
        .also(&["tests/it/seeds.rs: fixed_seeds_hold_all_properties"]),
    // State transfer.
    rule("C19", "A quorum with the whole log does not wait for a next primary that is behind, is recovering, or has a slow link.")
        .also(&["tests/it/capacity.rs: outages_end_after_two_overlapping_faults", "vsr-actor/replica/tests/it/replica/slow_replicas.rs: a_view_starts_within_five_timeouts_whichever_backups_catch_up"]),
    rule("C20", "A replica that is shutting down or has no state tells the others, is not chosen as a successor, and passes on a view that it would lead."),
    rule("C21", "Only a view that has failed lengthens the wait for the next. One that has committed operations or has ended in a handover does not."),
    rule("D1", "State transfer within the current view only appends to the log."),
    rule("D2", "Requesting the log of a newer view does not change the requester's state. A late response from an earlier view is dropped."),
    rule("D3", "A replica does not vote or acknowledge on the basis of an incomplete transfer. It may still take part in a view change with its unchanged log.")
        .also(&["tests/it/seeds.rs: fixed_seeds_hold_all_properties"]),
    rule("D4", "Uncommitted entries are served only by a replica that has normal status in exactly the requested view."),
    rule("D5", "A Prepare from a newer view is never appended, even if it leaves no gap in the log."),
    rule("D6", "Installing a snapshot replaces the log, the sessions and the commit-number atomically, and never moves the replica backwards."),
    rule("D7", "A request for state includes the hash at which the response must begin.")
        .also(&["vsr-core/src/suffix.rs: a_suffix_is_a_chain_from_its_base"]),
    // Snapshots.
    rule("E1", "The log is trimmed only up to a durable snapshot. The snapshot contains the state, the sessions and its position in the hash chain."),
    rule("E2", "As far as its limits allow, a replica keeps the entries needed by one that is slightly behind, unreachable or catching up. That one prefers them to another snapshot.")
        .also(&["vsr-core/src/log.rs: trimming_keeps_what_the_limits_say"]),
    rule("E3", "The new primary first chooses the best log, and then fetches any earlier operations that it lacks, as a snapshot if necessary.")
        .also(&["tests/it/seeds.rs: fixed_seeds_hold_all_properties"]),
    rule("E4", "After a restart, a replica executes all operations after its snapshot again."),
    rule("E5", "Replicas whose state machines produce different replies are detected."),
    later("E6", "A snapshot transfer sends only the parts that differ.", "this optimisation is not implemented"),
    // Crash and recovery.
    rule("F1", "No message makes a claim that a crash could invalidate. The view, the log view and the log are made durable first."),
    rule("F2", "Votes and timers do not survive a crash. The commit-number does, because every write includes it."),
    rule("F3", "A restarted replica resumes from its record and its log."),
    rule("F4", "The numbers that a replica has made durable never decrease.").also(&["tests/it/seeds.rs: fixed_seeds_hold_all_properties"]),
    rule("F5", "A log that may have lost acknowledged entries is treated as lost."),
    rule("F6", "A storage failure stops the replica.")
        .also(&["vsr-actor/replica/tests/it/replica/handle.rs: a_storage_that_fails_stops_the_replica_with_its_error"]),
    rule("F7", "A replica with a known id and an empty storage is rejected, with an error that gives the next step.")
        .also(&["vsr-actor/replica/tests/it/replica/failover.rs: a_wiped_replica_is_rejected_by_its_group"]),
    rule("F8", "A replica that lost its log starts recovery with a fresh nonce, and fetches the log from the primary of the highest view in the responses."),
    rule("F9", "A replica that loses its log still remembers which views it has left."),
    rule("F10", "In VIEW-DURABLE mode the view is durable but the log is not. A replica never recovers into a lower view."),
    rule("F11", "A group that has lost more logs than it can tolerate stops and reports why."),
    rule("F13", "The primary notifies a replica whose storage was rolled back. That replica recovers as if it had lost its log, in a view higher than any it could have promised."),
    rule("F14", "A replica whose state is damaged keeps its log and its vote, and serves that log. It fetches a snapshot, keeps the entries above it, and applies nothing until then.")
        .also(&["tests/it/exploration.rs: damaged_states_lose_nothing"]),
    later("F12", "A log whose tail may be lost is trusted up to its durable commit-number.", "this mode is not implemented"),
    // Reads.
    rule("G1", "A read that is submitted as an operation in the log sees the current state.")
        .also(&["vsr-actor/replica/tests/it/client/linearizability.rs: the_history_of_a_stormy_hour_is_linearizable"]),
    rule("G2", "The primary confirms its view with a quorum before it serves a read from its state."),
    rule("G3", "A lease expires at the primary before any replica that granted it sends its log to a later view.")
        .also(&["vsr-actor/replica/src/util/clock.rs: the_time_that_a_machine_sleeps_counts"]),
    rule("G4", "A backup serves a read once it has applied the op-number that the primary returned for that read."),
    rule("G5", "A read that waits for an unknown op-number does not displace other reads."),
    rule("G6", "A read does not expire while its replica is in touch with the group, unless it waits for an unknown op-number.")
        .also(&["tests/it/capacity.rs: outages_end_after_two_overlapping_faults"]),
    // Clients.
    rule("H1", "A request number identifies exactly one operation. A request that a view change dropped can be retried."),
    rule("H2", "A session is opened through the log, and is never reused by another client."),
    rule("H3", "The session table changes at commit, in log order, and identically on all replicas.")
        .also(&["vsr-core/src/session.rs: the_session_unused_for_longest_makes_room", "vsr-core/src/session.rs: the_table_does_not_depend_on_how_commits_are_cut_into_turns"]),
    rule("H4", "A repeated request receives the stored reply, and a request in flight is not proposed twice. An unknown session is distinguished from an evicted one."),
    rule("H5", "A request that appears in the log twice is executed once."),
    rule("H6", "Replies are part of the replicated state."),
    rule("H7", "An evicted session stays invalid, even after another session has taken its slot."),
    rule("H8", "A timeout means that the outcome of the request is unknown.")
        .also(&[
            "vsr-actor/replica/tests/it/client/outcomes.rs: an_unknown_request_is_executed_once_when_the_network_heals",
            "vsr-actor/replica/tests/it/client/resolve.rs: an_unknown_outcome_can_be_resolved_after_the_partition_heals",
        ]),
    rule("H9", "The caller's trace context is stored in the log with the request, whichever replica received it, and has no other effect."),
    // Reconfiguration.
    rule("R1", "The boundary (the reconfiguration entry) is the last operation of its epoch. Nothing is proposed after it in that epoch."),
    rule("R2", "The boundary is committed by the members of the epoch that it ends. It takes effect at a replica as soon as the replica knows that it is committed."),
    rule("R3", "Every replica starts an epoch in the epoch's first view, with a log that reaches the boundary."),
    rule("R4", "A replica enters an epoch with a single write. A snapshot contains the membership as of its own op-number."),
    rule("R5", "Only the voters of the current epoch count, identified by id and incarnation. Learners and previous incarnations have no vote."),
    rule("R6", "Replicas in different epochs exchange only the newest membership and the log with which its epoch begins."),
    rule("R7", "A removed replica keeps running until a quorum is in the next epoch, and then stops permanently."),
    rule("R8", "An incarnation enters each epoch at most once, and never enters an epoch below the one in its record.")
        .also(&["tests/it/seeds.rs: fixed_seeds_hold_all_properties"]),
    rule("R9", "Leases and pending reads end with their epoch. A replica that granted a lease is released from it once the holder has left its view."),
    rule(
        "R10",
        "Each seed, restore and force starts a history with a random id. A replica gives up its data only for its own history, or for one that names it as predecessor.",
    ),
    rule("R11", "A reconfiguration is proposed only if a quorum of the next voters has responded within a timeout, is connected, does not decline to lead, and lags by at most one pipeline of operations and bytes."),
    rule("R12", "A primary can hand over to a chosen replica without votes. After a timeout it drops the writes in flight from its log. It stays if the successor is behind or the log makes no progress."),
    rule("R13", "Replicas do not wait for the first primary of an epoch if they already abandoned that primary in the previous epoch."),
    rule(
        "R14",
        "The active version of the state machine changes only with an epoch, and only when the binaries of all voters support the new version.",
    ),
    rule("R15", "Replicas of rival histories reject each other and report the conflict. A sole voter does not serve while it receives messages from a rival."),
    rule("R16", "A replica that has continued an epoch which its group ended stops permanently, and keeps its log."),
    rule("R17", "A replica leads the first view of an epoch only if it has proposed the boundary since its last start. A backup that acknowledges a different log does not count as alive."),
    // Results in the log.
    rule("L1", "In a group that logs results, a new primary executes nothing until it has applied the log that it inherited."),
    rule("L2", "Results that are not in the log end with their view, and so does the state that they lead to. A result in parts takes effect with its last part."),
    rule("L3", "The requests behind a registration that may evict a session are executed only when it is applied. A request of an evicted session is not executed."),
    rule("L4", "A group begins to log results when it is new or activates a version, if all reachable members can. Every replica then takes a snapshot, and one that cannot log results stops."),
    rule("L5", "In a group that logs results, a primary whose version is not active hands over to a reachable voter with a lower version, unless that is shutting down. A handover that would be undone in this way is refused."),
    // Flow control.
    rule("W1", "The data for a peer leaves only while its window has room. Receipts free the window, and its size follows the measured rate of the link.")
        .also(&["tests/it/capacity.rs: outages_end_after_their_causes"]),
    rule("W2", "Timers and retries repeat only small messages. Larger data is not sent again while it may be on its way, or after it has arrived."),
    rule("W3", "Data that is still needed is sent again when the receipt for a later mark shows that it is lost. Marks are repeated until they are answered."),
    rule("W4", "A receipt that is stale, belongs to another start, or names what was never sent changes nothing. No receipt counts as an acknowledgement.")
        .also(&["vsr-core/src/flow/tests.rs: a_stale_or_malformed_receipt_changes_nothing"]),
    rule("W5", "A large log or snapshot is sent part after part without further requests, until the receiver refuses a part."),
    rule("W6", "A message whose segments keep arriving counts as a sign of life, however long it takes."),
    rule("W7", "A peer whose binary has no flow control gets whole messages, which timers repeat. Its latest declaration counts."),
    rule("W8", "No message with entries, requests or a part of a snapshot exceeds frame_bytes_max. Data that may not fit travels in segments, whatever the peer has declared.")
        .also(&["vsr-actor/replica/tests/it/transport/small_messages.rs: no_message_is_larger_in_bursts_failovers_transfers_and_joins"]),
    // Decisions of this project.
    rule("P1", "There are two durability modes, DURABLE and VIEW-DURABLE. In both, a view is durable before any message refers to it."),
    rule("P2", "Leaving a view requires a quorum of pre-votes, which change no state, expire, and are cancelled by a heartbeat. A replica left in an older view is notified. A primary may also hand over."),
    rule("P3", "DoViewChange contains the entire uncommitted log, whose size is bounded even after a restart."),
    rule("P4", "The log of a newer view is installed atomically. Its chunks are staged until then, and each chunk counts as proof that the peer is alive."),
    rule("P5", "Only replicas with normal status in a view supply the entries staged for that view. A transfer keeps one nonce throughout, and incoming messages do not each trigger a new request."),
    rule("P6", "A session is an ordered window of requests. A request after a gap waits without keeping the missing one out, a request beyond the window is rejected, and reusing a number for another operation is a conflict."),
    rule("P7", "A replica reports a session as evicted only if it has applied the session's registration and the session is no longer in the table."),
    rule("P8", "A replica that has forwarded a request never reports that the request was not executed.")
        .also(&["vsr-actor/replica/src/client/tests.rs: a_request_that_another_replica_may_have_accepted_has_an_unknown_outcome"]),
    rule("P9", "The session table changes at commit. The reply is pending until the host supplies it.")
        .also(&["vsr-core/src/session.rs: a_reply_is_pending_until_it_is_handed_in"]),
    rule("P10", "Limits that affect the replicated state belong to the group. Replicas configured with different limits do not form a group, and one that joins adopts those of the group."),
    rule("P11", "The completion of a write from before a restart is never mistaken for that of a later write."),
    rule("P12", "A group forms only once, when all members have empty storage. A member that is wiped later is no longer recognised."),
    rule("P13", "A received message that breaks the hash chain is ignored. A replica stops only if the chain is broken in its own storage."),
    rule("P14", "Replicas compare digests of their state machines' replies. A replica that disagrees with a quorum stops, also if it has computed its digests only after a restart."),
    rule("P15", "A panic in the state machine poisons every replica at the same operation, and the error identifies the panic.")
        .also(&["vsr-actor/replica/tests/it/replica/panics.rs: a_panic_poisons_every_replica_at_the_same_operation"]),
    rule("P16", "The state machine's time advances only through the log. A tick that the state machine requested is delivered once."),
    rule("P17", "Each replica replies to its own clients. Forwarding is limited by credits, takes one hop, and does not wait for heartbeats."),
    rule("P18", "Requests that are waiting at the same time form one entry, which is stored, acknowledged and committed atomically."),
    rule("P19", "Each kind of read has an explicit consistency guarantee."),
    rule("P20", "Of any two logs with the same log view, one is a prefix of the other.")
        .also(&["tests/it/seeds.rs: fixed_seeds_hold_all_properties"]),
    // Bugs observed in the Elixir original.
    rule("X1", "A new primary counts its own log twice and starts the view alone, so a committed write is lost."),
    rule("X2", "The commit-number is set before execution, so a backup permanently skips operations."),
    rule("X3", "A StartView with a lower commit-number causes an operation to execute twice."),
    rule("X4", "A Commit message advances the commit-number past missing entries, so states diverge."),
    rule("X5", "Acknowledgements are counted without regard to the sender, so a duplicate from one backup completes a quorum in a group of five."),
    rule("X6", "A Prepare from a higher view is appended to a log from a different view."),
    rule("X7", "A primary that restarts within the timeout overwrites operations that it had proposed."),
    rule("X8", "A view that was entered but never installed counts as the last normal view, so a committed write is replaced."),
    rule("X9", "A failover loses track of which requests were executed, so a retry executes again."),
    rule("X10", "When a client has two requests in flight, a retry executes one of them twice."),
    rule("X11", "A restarted replica begins at op 0, and installing a shorter log leaves the old tail in place."),
    rule("X12", "Nothing is retransmitted, so one lost Prepare leaves a backup behind permanently."),
    rule("X13", "A view change waits indefinitely if the next primary is dead or messages are lost."),
    rule("X14", "After a partition heals, the old primary ignores the newer view."),
    rule("X15", "Operations in flight during a view change stay uncommitted until another request arrives."),
    rule("X16", "A dropped request is still considered in flight, so its retry waits indefinitely."),
    rule("X17", "Two replicas forward a request to each other endlessly."),
    rule("X18", "Heartbeats carry no commit-number, so after a lost Commit a backup waits for the next operation."),
];
