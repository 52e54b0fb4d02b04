//! Protocol rules that tests can switch off at run time, to prove that each rule is needed and that a test
//! covers it. Without the feature `inject`, the checks are removed at compile time.

macro_rules! switches {
    ($(#[$meta:meta])* enum $type:ident; $($(#[$doc:meta])* $name:ident = $text:literal,)*) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $type { $($(#[$doc])* $name,)* }

        #[cfg(feature = "inject")]
        #[allow(deprecated, reason = "the lists include deprecated switches")]
        impl $type {
            /// All variants.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns the name used in scenarios and reports.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }
        }
    };
}

switches! {
    /// A deliberate violation of one protocol rule, named after the faulty behaviour.
    ///
    /// Each description starts with the id of the rule. Programs may match on this enum, so it gains no
    /// variants: new ones go into [`RuleSwitch`].
    #[cfg_attr(not(feature = "inject"), expect(unreachable_pub, dead_code, reason = "public and complete only with the feature"))]
    enum Mutation;
    /// B3: append a prepare of a higher view.
    AcceptHigherPrepare = "accept-higher-prepare",
    /// A1: accept messages from other clusters, groups and epochs.
    AcceptStrangers = "accept-strangers",
    /// A2: accept the primary's messages from any replica.
    AcceptFromAnybody = "accept-from-anybody",
    /// A5: accept view numbers that are out of range.
    AcceptAnyView = "accept-any-view",
    /// B3: ignore the broadcasts of a newer view.
    IgnoreNewerView = "ignore-newer-view",
    /// C6: choose the new view's log by op-number, whatever its log view.
    ChooseByOp = "choose-by-op",
    /// C6: choose the log that came last.
    ChooseLast = "choose-last",
    /// A3: count do-view-change messages, not their senders.
    CountDuplicateVotes = "count-duplicate-votes",
    /// A3: count messages of start-view-change, not their senders.
    CountDuplicateLeaves = "count-duplicate-leaves",
    /// A3: keep the votes of one view in the next.
    KeepVotes = "keep-votes",
    /// A3: count acknowledgements, not their senders.
    CountDuplicateAcks = "count-duplicate-acks",
    /// B4: count acknowledgements of other views.
    AckAcrossViews = "ack-across-views",
    /// P13: count acknowledgements of another log.
    AckWithoutHash = "ack-without-hash",
    /// B14: do not extend the timeout in an idle group.
    ExpectTheUsualPace = "expect-the-usual-pace",
    /// B14: accept any heartbeat interval that the primary announces.
    BelieveAnyPromise = "believe-any-promise",
    /// B14: announce the current interval instead of the longer next one.
    PromiseTooLittle = "promise-too-little",
    /// B14: keep the extended timeout although there is work.
    WaitAsPromised = "wait-as-promised",
    /// B14: do not send `Wake` when there is work.
    WakeNobody = "wake-nobody",
    /// B14: keep the idle interval although a replica has voted to leave the view.
    SleepThroughVotes = "sleep-through-votes",
    /// B14, B15: keep the idle interval although a backup has not answered, and report it as down.
    QuietThoughUnanswered = "quiet-though-unanswered",
    /// B15: never mark a member as down.
    NeverMissAnybody = "never-miss-anybody",
    /// B15: do not report the reachable members to the backups.
    TellOfNobody = "tell-of-nobody",
    /// A6: treat half of an even group as a quorum.
    HalfIsAQuorum = "half-is-a-quorum",
    /// C6: start a view with half of the logs of an even group, although no log is lost.
    WaitForNoLog = "wait-for-no-log",
    /// C6: require the logs of a majority even if half of an even group has lost them.
    WantMoreLogs = "want-more-logs",
    /// C7: do not complete the chosen log from the other logs received.
    IgnoreOtherLogs = "ignore-other-logs",
    /// C17: as the next primary, do not call for the missing logs.
    LeadInSecret = "lead-in-secret",
    /// C17: count a backup as reachable although its state requests make no progress.
    CountWhoLeaves = "count-who-leaves",
    /// C18: step down although no other replica could lead.
    AbdicateForNobody = "abdicate-for-nobody",
    /// C18: never resume after stepping down.
    AbdicateForGood = "abdicate-for-good",
    /// C18: leave a view although the storage hangs.
    LeaveWithoutStorage = "leave-without-storage",
    /// A6: compute the quorum from the reachable replicas.
    QuorumOfConnected = "quorum-of-connected",
    /// B5: commit only what this view proposed.
    CommitOwnViewOnly = "commit-own-view-only",
    /// P18: commit a part of an entry.
    CommitInsideEntry = "commit-inside-entry",
    /// B6: execute only the newest committed entry.
    SkipUnapplied = "skip-unapplied",
    /// B1: propose requests again that an earlier view has logged.
    ProposeLoggedAgain = "propose-logged-again",
    /// B2: append beyond a gap.
    AppendOverGap = "append-over-gap",
    /// B2: do not acknowledge a duplicate.
    AckOnce = "ack-once",
    /// B8: take the time from the local wall clock alone.
    TimeGoesBack = "time-goes-back",
    /// B8: ignore the timestamps of the logs that were not chosen.
    ForgetTimeOfLogs = "forget-time-of-logs",
    /// B8: after a clock that was ahead, stop replicated time until the local clock catches up.
    TimeStandsStill = "time-stands-still",
    /// B8: jump to the local wall clock whenever it is ahead.
    FollowAnyClock = "follow-any-clock",
    /// B8: ignore the group's downtime.
    ForgetStandstill = "forget-standstill",
    /// P16: propose no ticks.
    NoTicks = "no-ticks",
    /// P13: stop when a message does not match the local log.
    StopAtBrokenChain = "stop-at-broken-chain",
    /// B12: ignore the limits of the pipeline.
    UnboundedPipeline = "unbounded-pipeline",
    /// B12: ignore the limits of the request queue.
    UnboundedQueue = "unbounded-queue",
    /// B7: adopt a lower commit-number.
    LowerCommit = "lower-commit",
    /// B6: commit entries that are not in the log of this view.
    CommitOwnSuffix = "commit-own-suffix",
    /// C8: install a start-view of an older view.
    AcceptOldStartView = "accept-old-start-view",
    /// C8: keep the local log if the new view's is shorter.
    KeepLongerLog = "keep-longer-log",
    /// C5: append what the old view proposes during a view change.
    AppendInViewChange = "append-in-view-change",
    /// C6: raise the log view without installing that view's log.
    LogViewWithoutLog = "log-view-without-log",
    /// E3: choose only among the logs that connect to the local one.
    ChooseWhatJoins = "choose-what-joins",
    /// C7: announce a view that is not durable.
    StartViewBeforePersisted = "start-view-before-persisted",
    /// D2: drop the uncommitted log when asking for state.
    TruncateWhenAsking = "truncate-when-asking",
    /// D2: enter the new view before its log has arrived.
    EagerView = "eager-view",
    /// D3: acknowledge staged entries as if they were in the log.
    AckStaged = "ack-staged",
    /// D3: cast no vote while entries are missing.
    NoVoteInTransfer = "no-vote-in-transfer",
    /// P4: install a newer view from a part of its log.
    InstallPartialView = "install-partial-view",
    /// D2: continue the transfer of a view that has ended.
    KeepStaleTransfer = "keep-stale-transfer",
    /// D7: answer a state request although its hash does not match.
    AnswerAnyHash = "answer-any-hash",
    /// P4: do not count progress in a transfer as a heartbeat.
    TransferIsNoLife = "transfer-is-no-life",
    /// P4: do not count a state request as an answer to a heartbeat.
    AskingIsNoAnswer = "asking-is-no-answer",
    /// C18: repeat a vote although the storage has since hung.
    KeepVainVote = "keep-vain-vote",
    /// C17: do not notify the primary while writing the log of its view.
    RequestIsNoLife = "request-is-no-life",
    /// C17: do not notify the primary while fetching its log from another replica.
    FetchInSilence = "fetch-in-silence",
    /// F8: in each recovery round, start asking at the first member.
    AskFromTheFirst = "ask-from-the-first",
    /// P5: discard the fetched entries when the view changes.
    FetchFromTheStart = "fetch-from-the-start",
    /// P5: draw a new nonce for each request.
    NonceEachRequest = "nonce-each-request",
    /// P5: ask again for each message from the newer view.
    FetchPerMessage = "fetch-per-message",
    /// P5: stage committed entries from a replica in another view.
    StageOtherViews = "stage-other-views",
    /// H1: remember a request when it is appended, not when it is committed.
    SessionAtAppend = "session-at-append",
    /// H5, H6: forget the replies when the view changes.
    ForgetSessions = "forget-sessions",
    /// P6: admit a request whose predecessor is missing.
    AdmitGaps = "admit-gaps",
    /// P6: admit requests beyond the window.
    ExceedWindow = "exceed-window",
    /// P6, H1: treat a different operation under a used number as a duplicate.
    AnswerConflicts = "answer-conflicts",
    /// P7: report every unknown session as evicted.
    EvictUnknownSessions = "evict-unknown-sessions",
    /// H7: confuse a session with the one that now has its slot.
    AnySessionInSlot = "any-session-in-slot",
    /// H9: forget the trace of a request that is forwarded.
    ForgetTrace = "forget-trace",
    /// P8: refuse forwarded requests when the view ends.
    RefuseForwarded = "refuse-forwarded",
    /// P10: work with replicas that have other replicated limits.
    IgnoreLimits = "ignore-limits",
    /// P11: accept the completion of a write from an earlier boot.
    PersistedOfAnyBoot = "persisted-of-any-boot",
    /// F1: derive the log view from the last entry.
    LogViewOfLastEntry = "log-view-of-last-entry",
    /// F3: start without the log.
    ForgetLog = "forget-log",
    /// F3: leave truncated entries in the storage.
    LeaveOldTail = "leave-old-tail",
    /// P3: forget the commit-number in a crash.
    ForgetCommitNumber = "forget-commit-number",
    /// F1: acknowledge before the entry is durable.
    AckBeforePersisted = "ack-before-persisted",
    /// F1: emit the effects of a write before the write, if the storage writes at once.
    WriteLast = "write-last",
    /// F1: count the primary's own log before the entry is durable.
    OwnVoteBeforePersisted = "own-vote-before-persisted",
    /// F1: send do-view-change before view and log are durable.
    DoViewChangeBeforePersisted = "do-view-change-before-persisted",
    /// P12: vote before the group is formed.
    SkipBootstrap = "skip-bootstrap",
    /// C10: resume a view as its primary after a restart.
    PrimaryResumes = "primary-resumes",
    /// B11: never resend entries.
    NoRetransmission = "no-retransmission",
    /// B2, D1: do not fetch missing entries.
    NoStateTransfer = "no-state-transfer",
    /// C1: send votes once.
    SendVotesOnce = "send-votes-once",
    /// C1: send the log only once.
    SendDoViewChangeOnce = "send-do-view-change-once",
    /// B11: treat old heartbeats as signs of life.
    StaleHeartbeatCounts = "stale-heartbeat-counts",
    /// C1: never time out in a view change.
    NoViewChangeTimeout = "no-view-change-timeout",
    /// C16: add jitter to the first timeout too.
    JitterAtOnce = "jitter-at-once",
    /// C2, C15: ignore votes and logs for a higher view.
    IgnoreHigherVotes = "ignore-higher-votes",
    /// P2: leave the view without a quorum of votes.
    EnterViewAlone = "enter-view-alone",
    /// P2: never let votes expire.
    VotesNeverExpire = "votes-never-expire",
    /// P2: keep a vote although the primary is reachable again.
    KeepOwnVote = "keep-own-vote",
    /// P2: do not join the vote of a primary that steps down.
    NoHandOver = "no-hand-over",
    /// P2: do not answer heartbeats.
    NoHeartbeatAnswer = "no-heartbeat-answer",
    /// P2: do not answer a replica in an older view.
    NoStartViewAnswer = "no-start-view-answer",
    /// B11: send heartbeats without the commit-number.
    HeartbeatWithoutCommit = "heartbeat-without-commit",
    /// C11: never step down.
    NoAbdication = "no-abdication",
    /// P14: send no digests.
    KeepDigestsSecret = "keep-digests-secret",
    /// P14: stop as soon as one replica has a different digest.
    StopForOneDigest = "stop-for-one-digest",
    /// P14, E1: leave the digest out of snapshots.
    DigestNotInSnapshot = "digest-not-in-snapshot",
    /// P17: leave a backup's client waiting for the next heartbeat.
    NoCommitNudge = "no-commit-nudge",
    /// B16: leave a large commit to the next proposal or heartbeat.
    LargeCommitWaits = "large-commit-waits",
    /// Has no effect.
    #[deprecated(note = "backups no longer defer applying")]
    DeferWhatIsAwaited = "defer-what-is-awaited",
    /// Has no effect.
    #[deprecated(note = "backups no longer defer applying")]
    DeferInFullLog = "defer-in-full-log",
    /// P17: forward more than the primary has capacity for.
    ForwardWithoutCredit = "forward-without-credit",
    /// B9: pass a forwarded request on again.
    ForwardForwarded = "forward-forwarded",
    /// F8: rejoin with an empty log after losing it.
    RejoinWithoutLog = "rejoin-without-log",
    /// F8: recover from any primary that answers, and ignore the view in recovery requests.
    RecoverFromAnyPrimary = "recover-from-any-primary",
    /// F8: ask with the same nonce after every crash.
    ReuseNonce = "reuse-nonce",
    /// F1, F9, F10: forget the view in a crash.
    ForgetView = "forget-view",
    /// F8: install a recovered log before it reaches the primary's op-number.
    RecoverTooLittle = "recover-too-little",
    /// F8: count the response of a replica that is itself recovering.
    CountRecovering = "count-recovering",
    /// F8: vote while the log is lost.
    VoteWhileRecovering = "vote-while-recovering",
    /// F8: answer a recovery in a view whose log is not installed.
    AnswerBetweenViews = "answer-between-views",
    /// F8: never start a new round of recovery.
    NoRecoveryRetry = "no-recovery-retry",
    /// F11: count a replica that is already fetching its log as lost.
    CountFetching = "count-fetching",
    /// P2: stay in a view that a recovering replica has promised to leave.
    IgnoreRecoveryView = "ignore-recovery-view",
    /// C13: wait for a primary that has lost its log.
    WaitForLostPrimary = "wait-for-lost-primary",
    /// F11: conclude from a single round that too many logs are lost.
    StopAfterOneRound = "stop-after-one-round",
    /// P13: join a view that lacks locally committed entries.
    JoinViewThatLacks = "join-view-that-lacks",
    /// C2: complete the chosen log with entries that a later view has committed.
    LeadLateView = "lead-late-view",
    /// R6: use entries fetched for a later view in the log of an older one.
    FetchFirstViewAgain = "fetch-first-view-again",
    /// D6: abort the transfer of another epoch's log while the host is storing a chunk.
    GiveUpBusyHost = "give-up-busy-host",
    /// F13: ignore the primary's reminder of acknowledged entries.
    IgnoreReminder = "ignore-reminder",
    /// F13: trust the view in the record after a rollback.
    TrustOldRecord = "trust-old-record",
    /// G2: serve a read without asking a quorum.
    ReadWithoutQuorum = "read-without-quorum",
    /// G2: serve a read without waiting for the log that the view started with.
    ReadWithoutFloor = "read-without-floor",
    /// G2: count the answer to an earlier probe for a later read.
    CountEarlierProbe = "count-earlier-probe",
    /// G2: answer the probe of a view that was left, and count that.
    ProbeAcrossViews = "probe-across-views",
    /// G2: serve unconfirmed reads after their view has ended.
    ReadSurvivesView = "read-survives-view",
    /// G3: send the log to a later view during a granted lease.
    BreakLease = "break-lease",
    /// G3: forget a granted lease in a crash.
    ForgetLease = "forget-lease",
    /// G3: count a lease from the responses instead of from the probe.
    LeaseFromAnswer = "lease-from-answer",
    /// G3: let a view time out while a lease withholds its logs.
    HurryUnderLease = "hurry-under-lease",
    /// G3: allow no margin for clock drift.
    LeaseToTheEnd = "lease-to-the-end",
    /// G3: serve under a lease before the log that the view started with is known to be committed.
    LeaseWithoutFloor = "lease-without-floor",
    /// G3: use the local log to lead a new view during a granted lease.
    LeadWhileBound = "lead-while-bound",
    /// G3: send the log to a replica in an older view during a granted lease.
    AnswerWhileBound = "answer-while-bound",
    /// G3: after a crash, exempt the primary of the promised view from the lease, instead of the primary of
    /// the log view.
    ExemptPrimaryToBe = "exempt-primary-to-be",
    /// F1, G3: answer a probe before the log of the view is durable.
    ProbeBeforePersisted = "probe-before-persisted",
    /// G4: serve at a backup before the primary's index is applied there.
    ReadBeforeIndex = "read-before-index",
    /// G4: accept a read index that an earlier boot asked for.
    ReadIndexAcrossBoots = "read-index-across-boots",
    /// G4: serve a read before the operation that it waits for.
    ReadAfterTooEarly = "read-after-too-early",
    /// G5: refuse reads because the queue is full of reads that wait for unknown operations.
    ReadsKeepTheirPlace = "reads-keep-their-place",
    /// E1: trim the log when a snapshot begins, not when it is durable.
    TrimBeforeDurable = "trim-before-durable",
    /// H6: leave the session table out of snapshots.
    SnapshotWithoutSessions = "snapshot-without-sessions",
    /// E4: do not execute again what was committed before a restart.
    SuppressReplay = "suppress-replay",
    /// E1, D6: install a snapshot before all its chunks have arrived.
    InstallPartialSnapshot = "install-partial-snapshot",
    /// D6: combine chunks of different snapshots.
    MixSnapshots = "mix-snapshots",
    /// D6: install a snapshot without checking its digest.
    SkipSnapshotDigest = "skip-snapshot-digest",
    /// D6: install a snapshot below the local commit-number.
    SnapshotLowersCommit = "snapshot-lowers-commit",
    /// D6: keep the local log above an installed snapshot without checking that it follows it.
    KeepUnprovenLog = "keep-unproven-log",
    /// E2: keep no entries below a snapshot.
    KeepNoTail = "keep-no-tail",
    /// E2: drop a snapshot and its log while another replica is fetching them.
    TrimWhatIsFetched = "trim-what-is-fetched",
    /// D6: pass the host a chunk while it is still storing another.
    StageTwoAtOnce = "stage-two-at-once",
    /// D6: accept the result of an abandoned chunk for the current one.
    StagedOfAnyName = "staged-of-any-name",
    /// D6: continue after a chunk that could not be stored.
    KeepFailedStage = "keep-failed-stage",
    /// E1: never retry a failed snapshot.
    SnapshotFailsForGood = "snapshot-fails-for-good",
    /// B12: keep appending to a full log while its snapshot is stuck.
    GrowWithoutBound = "grow-without-bound",
    /// B12: ignore the log's limit in bytes.
    BoundByOpsAlone = "bound-by-ops-alone",
    /// B12: accept a view's log regardless of the log's limits.
    JoinWithoutRoom = "join-without-room",
    /// B12: keep asking for entries instead of a snapshot although the log is full.
    AskForLogWithoutRoom = "ask-for-log-without-room",
    /// R1: propose requests after a reconfiguration entry.
    ProposeBehindBoundary = "propose-behind-boundary",
    /// R1: refuse the requests that wait for a reconfiguration.
    RefuseWaiting = "refuse-waiting",
    /// R2: enter the epoch when the reconfiguration entry is applied, not when it is committed.
    EnterWhenApplied = "enter-when-applied",
    /// R3: keep the view number in the next epoch.
    KeepView = "keep-view",
    /// R4: put the new membership in a snapshot below the reconfiguration entry.
    SnapshotNamesNext = "snapshot-names-next",
    /// R5: identify a member by its id alone.
    MemberById = "member-by-id",
    /// R5: count acknowledgements of learners.
    LearnersCount = "learners-count",
    /// R6: identify the reconfiguration entry by its op-number alone.
    BoundaryByNumber = "boundary-by-number",
    /// R6: enter an epoch without the log that it begins with.
    EnterWithoutLog = "enter-without-log",
    /// R6: ask for the log of an epoch once.
    AskOnce = "ask-once",
    /// R6: let a learner wait indefinitely for its primary.
    LearnersWait = "learners-wait",
    /// R6: serve the entries after the reconfiguration entry as if they were final.
    CarryBeyondBoundary = "carry-beyond-boundary",
    /// R6: do not answer a sender in an older epoch.
    SilentToOlder = "silent-to-older",
    /// R6: answer each message of an older epoch.
    NewsForEachMessage = "news-for-each-message",
    /// R7: stop as soon as this replica's removal is committed.
    StopWhenCommitted = "stop-when-committed",
    /// R9: keep a lease granted in the previous epoch.
    KeepLease = "keep-lease",
    /// R9: keep a granted lease although its holder has left the view.
    BoundAfterHandOver = "bound-after-hand-over",
    /// R11: propose voters that are unreachable or lack the log.
    AnyNewcomers = "any-newcomers",
    /// R12: announce a handover only to the successor.
    HandOverInSecret = "hand-over-in-secret",
    /// R12: shut down without a handover, so that the next replica leads even if it lags.
    LeaveToAnybody = "leave-to-anybody",
    /// R10: a forced group keeps the incarnation of its replica.
    ForceSameLife = "force-same-life",
    /// R10: a forced group continues with the next op-number.
    ForceSameOps = "force-same-ops",
    /// R10: a forced group takes the next epoch.
    ForceNextEpoch = "force-next-epoch",
    /// R10: a group created from a copy stays in the cluster of the original.
    ForceSameCluster = "force-same-cluster",
    /// R14: activate a version of the state machine without checking that the members support it.
    AssumeVersion = "assume-version",
    /// R14: execute operations of a version that the binary does not support.
    RunAnyVersion = "run-any-version",
    /// R14: execute operations of a new group before its version is decided.
    BeginWithoutVersion = "begin-without-version",
    /// R14: activate a version although a member holds it back.
    IgnoreHold = "ignore-hold",
    /// R13: wait for a first primary whose view was abandoned in the previous epoch.
    WaitForGivenUp = "wait-for-given-up",
    /// R13: vote against the first primary whenever the reconfiguration entry was inherited, whichever
    /// replica proposed it.
    VoteAtAnyInherited = "vote-at-any-inherited",
}

switches! {
    /// More deliberate violations of protocol rules. Unlike [`Mutation`], this enum may gain variants.
    #[cfg_attr(not(feature = "inject"), expect(unreachable_pub, reason = "public only with the feature"))]
    #[non_exhaustive]
    enum RuleSwitch;
    /// R10: treat any membership with a higher epoch as a later state of this group.
    OrderHistoriesByEpoch = "order-histories-by-epoch",
    /// R10: a forced group does not name its predecessor.
    ForceWithoutPredecessor = "force-without-predecessor",
    /// R15: a sole voter keeps serving although it knows of a rival.
    ServeBesideRival = "serve-beside-rival",
    /// R15: a new history does not contact the other replicas in its configuration.
    StartInSecret = "start-in-secret",
    /// R16: keep serving an epoch that the group has ended.
    ServeFromFork = "serve-from-fork",
    /// F13: write a record without the view of the log that was lost.
    ForgetLostLogView = "forget-lost-log-view",
    /// R17: lead the first view of an epoch without having proposed it since the last start.
    LeadFirstViewAgain = "lead-first-view-again",
    /// R17: a first voter that may have been rolled back sends its log at once.
    OfferSuspectLog = "offer-suspect-log",
    /// R17: count an acknowledgement of another log as a sign of life.
    OtherLogIsAlive = "other-log-is-alive",
    /// R11: count a silent member as present during the primary's grace period.
    SilenceIsPresence = "silence-is-presence",
    /// R11: measure what a member lacks in operations only.
    CountOpsOnly = "count-ops-only",
    /// R11: change to voters that cannot reach each other.
    ChangeWithoutLinks = "change-without-links",
    /// R12: hand over to a silent member during the primary's grace period.
    HandOverToSilent = "hand-over-to-silent",
    /// R14: believe a version that a member reported long ago.
    TrustOldVersions = "trust-old-versions",
    /// B14: slow down the heartbeats although a tick is about to be due.
    SleepThroughTicks = "sleep-through-ticks",
    /// B18: assume that backups reach each other.
    AssumeLinks = "assume-links",
    /// P14: do not answer digests that differ.
    TellDigestsOnlyAtFirst = "tell-digests-only-at-first",
    /// L1: execute requests before the log of earlier views is applied.
    ExecuteBeforeInherited = "execute-before-inherited",
    /// L2: let the host continue from the results that it computed in an earlier view.
    KeepUnloggedResults = "keep-unlogged-results",
    /// L3: execute the requests behind a registration that may evict their session.
    ExecutePastEviction = "execute-past-eviction",
    /// L4: begin to log results without checking that the members can.
    AssumeResults = "assume-results",
    /// L4: take no snapshot when the group begins to log results.
    KeepRequests = "keep-requests",
    /// L5: keep leading although a voter has an older binary.
    LeadBesideOlderBinary = "lead-beside-older-binary",
    /// E2: keep no trimmed entries for a member that is unreachable.
    KeepNothingForAbsent = "keep-nothing-for-absent",
    /// E2: start a snapshot from any replica, although another one is sending entries.
    TakeAnySnapshot = "take-any-snapshot",
    /// B12: install all the entries that another replica has kept, however many there are.
    InstallAllThatWasKept = "install-all-that-was-kept",
    /// B8: after a restart, jump to the local wall clock, whatever the other replicas report.
    TrustOwnClock = "trust-own-clock",
    /// P6: let the requests behind a gap fill the queue, so that the missing one is refused.
    HeldFillsQueue = "held-fills-queue",
    /// P10: join a group with the configured limits instead of the group's.
    KeepOwnLimits = "keep-own-limits",
    /// W1: send each new entry at once, however full the window is.
    SendBeyondWindow = "send-beyond-window",
    /// W2: repeat unacknowledged entries at each heartbeat, whatever their size.
    RepeatEntries = "repeat-entries",
    /// W2: repeat the log of a view change at each heartbeat, whatever its size.
    RepeatLogs = "repeat-logs",
    /// W2: forward each copy of a request.
    RepeatRequests = "repeat-requests",
    /// W2: answer a repeated state request although the first answer is on its way.
    RepeatAnswers = "repeat-answers",
    /// W3: never repeat a mark.
    MarkOnce = "mark-once",
    /// W3: do not resend the entries that a receipt shows to be lost.
    IgnoreLostEntries = "ignore-lost-entries",
    /// W3: do not forward requests again that a receipt shows to be lost.
    IgnoreLostRequests = "ignore-lost-requests",
    /// W5: send only one part of a log or a snapshot for each request.
    OnePartPerRequest = "one-part-per-request",
    /// W6: time out on a peer whose segments keep arriving.
    SegmentsAreNoLife = "segments-are-no-life",
    /// W7: send segments to a peer of an earlier release.
    AssumeWindows = "assume-windows",
    /// C19: wait for a next primary, however far it is behind.
    WaitForSlowPrimary = "wait-for-slow-primary",
    /// G6: refuse a read after a timeout, although the replica is in touch with its group.
    ExpireReadsInTouch = "expire-reads-in-touch",
    /// R12: abandon a handover because writes are still in flight.
    HandOverOnlyWhenCommitted = "hand-over-only-when-committed",
    /// F14: give up an intact log because the state is damaged.
    GiveUpLogWithState = "give-up-log-with-state",
    /// F14: drop the entries above the snapshot that repairs the state.
    CutLogAtRepair = "cut-log-at-repair",
    /// F14: take no snapshot for a replica that needs a newer one.
    NoSnapshotOnRequest = "no-snapshot-on-request",
    /// F14: fetch no missing entries until the state has arrived.
    GapWaitsForState = "gap-waits-for-state",
    /// F14: do not vote against a dead primary while the state is arriving.
    RepairPostponesVote = "repair-postpones-vote",
    /// C20: do not tell the others of a shutdown.
    LeaveInSilence = "leave-in-silence",
    /// C20: start a view without a state, or during a shutdown.
    LeadAlthoughDeclining = "lead-although-declining",
    /// C20: let the others time out on a view that this replica will not start.
    DeclineInSilence = "decline-in-silence",
    /// R11: count a voter that has no state or is shutting down towards the next quorum.
    CountWhoDeclines = "count-who-declines",
    /// C21: wait longer for a view because earlier ones have ended, although they worked.
    CountViewsThatWorked = "count-views-that-worked",
    /// L5: return the role to an earlier release that has just handed it over.
    GiveWayToFormerPrimary = "give-way-to-former-primary",
    /// L5: hand over to a newer binary, which gives the role back.
    HandOverInVain = "hand-over-in-vain",
    /// B8: let a running primary steer the time towards its own wall clock.
    SteerByOwnClock = "steer-by-own-clock",
    /// B8: count a voter that has not reported its time as agreeing with this replica's clock.
    SilenceConfirmsClock = "silence-confirms-clock",
    /// B8: decide how far the time jumps without waiting for the voters' reports.
    JumpBeforeReports = "jump-before-reports",
    /// B19: take no snapshot when the log fills its memory.
    SnapshotByIntervalAlone = "snapshot-by-interval-alone",
}

/// The rules that are switched off.
#[cfg(feature = "inject")]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mutations([u64; (Mutation::ALL.len() + RuleSwitch::ALL.len()).div_ceil(64)]);

#[cfg(feature = "inject")]
impl Mutations {
    /// Returns these mutations with `mutation` added.
    #[must_use]
    pub fn with(self, mutation: Mutation) -> Self {
        self.with_bit(mutation as usize)
    }

    /// Returns these mutations with `switch` added.
    #[must_use]
    pub fn with_switch(self, switch: RuleSwitch) -> Self {
        self.with_bit(Mutation::ALL.len() + switch as usize)
    }

    fn with_bit(mut self, bit: usize) -> Self {
        self.0[bit / 64] |= 1 << (bit % 64);
        self
    }

    pub(crate) fn contains(self, mutation: Mutation) -> bool {
        self.has_bit(mutation as usize)
    }

    pub(crate) fn contains_switch(self, switch: RuleSwitch) -> bool {
        self.has_bit(Mutation::ALL.len() + switch as usize)
    }

    fn has_bit(self, bit: usize) -> bool {
        self.0[bit / 64] & 1 << (bit % 64) != 0
    }
}
