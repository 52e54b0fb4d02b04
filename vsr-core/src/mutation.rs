//! Protocol rules that tests can switch off at run time, to prove that the rule is needed and its test alive.
//! Without the feature `inject` the question is answered at compile time.

macro_rules! switches {
    ($(#[$meta:meta])* enum $type:ident; $($(#[$doc:meta])* $name:ident = $text:literal,)*) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $type { $($(#[$doc])* $name,)* }

        #[cfg(feature = "inject")]
        #[allow(deprecated, reason = "the lists include deprecated switches")]
        impl $type {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Its name in scenarios and reports.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }
        }
    };
}

switches! {
    /// A rule that can be switched off, named by what is done without it. Programs may match on this list, so it is closed: new switches go
    /// into [`RuleSwitch`].
    #[cfg_attr(not(feature = "inject"), expect(unreachable_pub, dead_code, reason = "public and complete only with the feature"))]
    enum Mutation;
    /// B3: append a prepare of a higher view.
    AcceptHigherPrepare = "accept-higher-prepare",
    /// A1: take messages of other clusters, groups and epochs.
    AcceptStrangers = "accept-strangers",
    /// A2: take from anybody what only the primary may say.
    AcceptFromAnybody = "accept-from-anybody",
    /// A5: follow into any view.
    AcceptAnyView = "accept-any-view",
    /// B3: take no notice of a newer view's broadcasts.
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
    /// B14: wait no longer for the primary of an idle group than for any other.
    ExpectTheUsualPace = "expect-the-usual-pace",
    /// B14: believe whatever a heartbeat promises.
    BelieveAnyPromise = "believe-any-promise",
    /// B14: promise the interval that begins, not the longer one behind it.
    PromiseTooLittle = "promise-too-little",
    /// B14: wait as long as was promised, whatever is wanted meanwhile.
    WaitAsPromised = "wait-as-promised",
    /// B14: keep it to oneself that something is wanted.
    WakeNobody = "wake-nobody",
    /// B14: stay quiet while somebody wants to leave the view.
    SleepThroughVotes = "sleep-through-votes",
    /// B14, B15: stay quiet though a backup has not answered, and call it gone.
    QuietThoughUnanswered = "quiet-though-unanswered",
    /// B15: take everybody who was ever heard to be there.
    NeverMissAnybody = "never-miss-anybody",
    /// B15: keep from the backups who is heard.
    TellOfNobody = "tell-of-nobody",
    /// A6: half of an even group decides.
    HalfIsAQuorum = "half-is-a-quorum",
    /// C6: start a view with half of the logs of an even group, though the others have theirs.
    WaitForNoLog = "wait-for-no-log",
    /// C6: start no view without the logs of a majority, even of an even group.
    WantMoreLogs = "want-more-logs",
    /// C7: look for what the chosen log begins with only where it is known to be committed.
    IgnoreOtherLogs = "ignore-other-logs",
    /// C17: as the next primary, wait in silence for the logs of the others.
    LeadInSecret = "lead-in-secret",
    /// C17: take whoever asks for the state of the view for one that follows, though no answer gets there.
    CountWhoLeaves = "count-who-leaves",
    /// C18: give up a view that nobody else could lead either.
    AbdicateForNobody = "abdicate-for-nobody",
    /// C18: never lead a view again that was given up, whoever is still in it.
    AbdicateForGood = "abdicate-for-good",
    /// C18: leave a view though the storage stands still.
    LeaveWithoutStorage = "leave-without-storage",
    /// A6: a quorum of those who were heard of lately.
    QuorumOfConnected = "quorum-of-connected",
    /// B5: commit only what this view proposed.
    CommitOwnViewOnly = "commit-own-view-only",
    /// P18: commit a part of an entry.
    CommitInsideEntry = "commit-inside-entry",
    /// B6: execute only the newest of what was committed.
    SkipUnapplied = "skip-unapplied",
    /// B1: take what an earlier view has logged for new requests.
    ProposeLoggedAgain = "propose-logged-again",
    /// B2: append beyond a gap.
    AppendOverGap = "append-over-gap",
    /// B2: do not acknowledge again what is already there.
    AckOnce = "ack-once",
    /// B8: take the time from the own clock alone.
    TimeGoesBack = "time-goes-back",
    /// B8: take no notice of the times in the logs that were not chosen.
    ForgetTimeOfLogs = "forget-time-of-logs",
    /// B8: behind a clock that was ahead, let replicated time stand still until the own clock is there.
    TimeStandsStill = "time-stands-still",
    /// B8: jump to whatever the own clock shows, if that is later.
    FollowAnyClock = "follow-any-clock",
    /// B8: go on from the last operation, however long the group has stood still.
    ForgetStandstill = "forget-standstill",
    /// P16: propose no ticks.
    NoTicks = "no-ticks",
    /// P13: stop when a message does not fit the own log.
    StopAtBrokenChain = "stop-at-broken-chain",
    /// B12: propose without bounds.
    UnboundedPipeline = "unbounded-pipeline",
    /// B12: let requests wait without bounds.
    UnboundedQueue = "unbounded-queue",
    /// B7: take a smaller commit-number over.
    LowerCommit = "lower-commit",
    /// B6: advance the commit-number over what is not in the log of this view.
    CommitOwnSuffix = "commit-own-suffix",
    /// C8: install a start-view of an older view.
    AcceptOldStartView = "accept-old-start-view",
    /// C8: keep the own log where the new view's is shorter.
    KeepLongerLog = "keep-longer-log",
    /// C5: append what the old view proposes during a view change.
    AppendInViewChange = "append-in-view-change",
    /// C6: call a view through which this replica only passed the view of its log.
    LogViewWithoutLog = "log-view-without-log",
    /// E3: choose among the logs that follow the own one without a gap.
    ChooseWhatJoins = "choose-what-joins",
    /// C7: announce a view that is not durable.
    StartViewBeforePersisted = "start-view-before-persisted",
    /// D2: drop the uncommitted log when asking for state.
    TruncateWhenAsking = "truncate-when-asking",
    /// D2: be in the new view before its log arrived.
    EagerView = "eager-view",
    /// D3: acknowledge what is staged, as if it were the own log.
    AckStaged = "ack-staged",
    /// D3: cast no vote while entries are missing.
    NoVoteInTransfer = "no-vote-in-transfer",
    /// P4: install a newer view from a part of its log.
    InstallPartialView = "install-partial-view",
    /// D2: go on with a transfer of a view that is over.
    KeepStaleTransfer = "keep-stale-transfer",
    /// D7: answer a question about another log with this one.
    AnswerAnyHash = "answer-any-hash",
    /// P4: pieces of a log are no sign of life.
    TransferIsNoLife = "transfer-is-no-life",
    /// P4: a request for state is no answer to a heartbeat.
    AskingIsNoAnswer = "asking-is-no-answer",
    /// C18: repeat a vote although the storage has stopped since.
    KeepVainVote = "keep-vain-vote",
    /// C17: say nothing while the log of a view is written. Its primary would not know that somebody follows.
    RequestIsNoLife = "request-is-no-life",
    /// C17: fetch the log of a view from another without telling its primary.
    FetchInSilence = "fetch-in-silence",
    /// F8: ask for a lost log from the first member on in each round.
    AskFromTheFirst = "ask-from-the-first",
    /// P5: fetch in each view what was fetched in the one before.
    FetchFromTheStart = "fetch-from-the-start",
    /// P5: draw a nonce for each question.
    NonceEachRequest = "nonce-each-request",
    /// P5: ask again at each message that tells of the view.
    FetchPerMessage = "fetch-per-message",
    /// P5: stage what a replica of another view calls committed.
    StageOtherViews = "stage-other-views",
    /// H1: remember a request when it is appended, not when it is committed.
    SessionAtAppend = "session-at-append",
    /// H5, H6: forget the replies when the view changes.
    ForgetSessions = "forget-sessions",
    /// P6: admit a request whose predecessor is missing.
    AdmitGaps = "admit-gaps",
    /// P6: admit requests beyond the window.
    ExceedWindow = "exceed-window",
    /// P6, H1: answer another operation under a used number like the first.
    AnswerConflicts = "answer-conflicts",
    /// P7: call every unknown session evicted.
    EvictUnknownSessions = "evict-unknown-sessions",
    /// H7: take the session that now has the slot for the one that had it.
    AnySessionInSlot = "any-session-in-slot",
    /// H9: forget the trace of a request that is forwarded.
    ForgetTrace = "forget-trace",
    /// P8: refuse what was forwarded.
    RefuseForwarded = "refuse-forwarded",
    /// P10: work with replicas that have other replicated limits.
    IgnoreLimits = "ignore-limits",
    /// P11: take the answer to a write of an earlier boot for one of this.
    PersistedOfAnyBoot = "persisted-of-any-boot",
    /// F1: take the view of the last entry for the view of the log.
    LogViewOfLastEntry = "log-view-of-last-entry",
    /// F3: start without the log.
    ForgetLog = "forget-log",
    /// F3: leave the end of a longer log in the storage.
    LeaveOldTail = "leave-old-tail",
    /// P3: forget the commit-number in a crash.
    ForgetCommitNumber = "forget-commit-number",
    /// D2 of the design, F1: acknowledge before the entry is durable.
    AckBeforePersisted = "ack-before-persisted",
    /// F1: say what follows from a write before it, where the storage writes at once.
    WriteLast = "write-last",
    /// F1: count the own vote before the entry is durable.
    OwnVoteBeforePersisted = "own-vote-before-persisted",
    /// F1: send do-view-change before view and log are durable.
    DoViewChangeBeforePersisted = "do-view-change-before-persisted",
    /// P12: vote before all members were seen to be unformatted.
    SkipBootstrap = "skip-bootstrap",
    /// C10: a restarted primary goes on in its view.
    PrimaryResumes = "primary-resumes",
    /// B11: send nothing twice.
    NoRetransmission = "no-retransmission",
    /// B2, D1: do not ask for what is missing.
    NoStateTransfer = "no-state-transfer",
    /// C1: send votes once.
    SendVotesOnce = "send-votes-once",
    /// C1: send the own log once.
    SendDoViewChangeOnce = "send-do-view-change-once",
    /// B11: take old heartbeats for signs of life.
    StaleHeartbeatCounts = "stale-heartbeat-counts",
    /// C1: wait for ever in a view change.
    NoViewChangeTimeout = "no-view-change-timeout",
    /// C16: wait longer for the primary, too, by chance.
    JitterAtOnce = "jitter-at-once",
    /// C2, C15: take no notice of votes and logs for a higher view.
    IgnoreHigherVotes = "ignore-higher-votes",
    /// P2: leave the view without the others.
    EnterViewAlone = "enter-view-alone",
    /// P2: votes stand for ever.
    VotesNeverExpire = "votes-never-expire",
    /// P2: the own vote stands although the primary is heard.
    KeepOwnVote = "keep-own-vote",
    /// P2: do not follow a primary that wants out.
    NoHandOver = "no-hand-over",
    /// P2: do not answer heartbeats.
    NoHeartbeatAnswer = "no-heartbeat-answer",
    /// P2: a replica that is left behind is not told.
    NoStartViewAnswer = "no-start-view-answer",
    /// B11: heartbeats without a commit-number.
    HeartbeatWithoutCommit = "heartbeat-without-commit",
    /// C11: a primary that hears nobody goes on.
    NoAbdication = "no-abdication",
    /// P14: compare nothing.
    KeepDigestsSecret = "keep-digests-secret",
    /// P14: stop for one replica that says something else.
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
    /// P17: forward more than the primary has room for.
    ForwardWithoutCredit = "forward-without-credit",
    /// B9: pass a forwarded request on again.
    ForwardForwarded = "forward-forwarded",
    /// F8: rejoin with nothing where the log was lost.
    RejoinWithoutLog = "rejoin-without-log",
    /// F8: take the log of any primary that answers, whatever views others are in, and name no view when asking.
    RecoverFromAnyPrimary = "recover-from-any-primary",
    /// F8: ask with the same nonce after every crash.
    ReuseNonce = "reuse-nonce",
    /// F1, F9, F10: forget the view in a crash, with the log or without.
    ForgetView = "forget-view",
    /// F8: install a recovered log before it reaches what the primary had.
    RecoverTooLittle = "recover-too-little",
    /// F8: count a replica that recovers itself as one that answers.
    CountRecovering = "count-recovering",
    /// F8: vote while the log is lost.
    VoteWhileRecovering = "vote-while-recovering",
    /// F8: answer a recovery in a view whose log is not installed.
    AnswerBetweenViews = "answer-between-views",
    /// F8: never begin the recovery anew.
    NoRecoveryRetry = "no-recovery-retry",
    /// F11: take a replica that already gets its log for one that waits for answers.
    CountFetching = "count-fetching",
    /// P2: stay in a view that a recovering replica has promised to leave.
    IgnoreRecoveryView = "ignore-recovery-view",
    /// C13: wait for a primary that has lost its log.
    WaitForLostPrimary = "wait-for-lost-primary",
    /// F11: take all that were recovering within one round for recovering at one moment.
    StopAfterOneRound = "stop-after-one-round",
    /// P13: join a view that started without what is committed here.
    JoinViewThatLacks = "join-view-that-lacks",
    /// C2: start a view whose log was completed with what a later view has committed.
    LeadLateView = "lead-late-view",
    /// R6: take what has come of a later view's log for that of an older one.
    FetchFirstViewAgain = "fetch-first-view-again",
    /// D6: give a log of another epoch up while the host keeps a part of it.
    GiveUpBusyHost = "give-up-busy-host",
    /// F13: take no notice when the primary says that more was acknowledged than the log holds.
    IgnoreReminder = "ignore-reminder",
    /// F13: recover a log that was rolled back in the view of a record that was, too.
    TrustOldRecord = "trust-old-record",
    /// G2: serve a read without asking a quorum.
    ReadWithoutQuorum = "read-without-quorum",
    /// G2: forget that the log a view started with may be answered for.
    ReadWithoutFloor = "read-without-floor",
    /// G2: count the answer to an earlier probe for a later read.
    CountEarlierProbe = "count-earlier-probe",
    /// G2: answer the probe of a view that was left, and count that.
    ProbeAcrossViews = "probe-across-views",
    /// G2: serve what was asked in a view that is over.
    ReadSurvivesView = "read-survives-view",
    /// G3: send the log to a later view while a primary relies on this replica.
    BreakLease = "break-lease",
    /// G3: forget in a crash that a primary relies on this replica.
    ForgetLease = "forget-lease",
    /// G3: count a lease from the answers, not from the question.
    LeaseFromAnswer = "lease-from-answer",
    /// G3: give up a view whose logs a lease withholds.
    HurryUnderLease = "hurry-under-lease",
    /// G3: leave no room for clocks that differ.
    LeaseToTheEnd = "lease-to-the-end",
    /// G3: serve under a lease before the log that the view started with is known to be committed.
    LeaseWithoutFloor = "lease-without-floor",
    /// G3: count the own log for a view to lead while another primary relies on this replica.
    LeadWhileBound = "lead-while-bound",
    /// G3: send the log to a replica that was left behind while a primary relies on this one.
    AnswerWhileBound = "answer-while-bound",
    /// G3: take the primary of the view that was promised last for the primary of the log's view, after a crash.
    ExemptPrimaryToBe = "exempt-primary-to-be",
    /// F1, G3: answer a probe before the log of the view is durable.
    ProbeBeforePersisted = "probe-before-persisted",
    /// G4: serve at a backup before the primary's index is applied there.
    ReadBeforeIndex = "read-before-index",
    /// G4: take the answer to a question of an earlier boot.
    ReadIndexAcrossBoots = "read-index-across-boots",
    /// G4: serve a read after an op before that op.
    ReadAfterTooEarly = "read-after-too-early",
    /// G5: refuse reads because others wait for an op that nobody knows.
    ReadsKeepTheirPlace = "reads-keep-their-place",
    /// E1: trim the log when a snapshot begins, not when it is durable.
    TrimBeforeDurable = "trim-before-durable",
    /// H6: leave the session table out of snapshots.
    SnapshotWithoutSessions = "snapshot-without-sessions",
    /// E4: do not execute again what was committed before a restart.
    SuppressReplay = "suppress-replay",
    /// E1, D6: install a snapshot before all of its pieces are here.
    InstallPartialSnapshot = "install-partial-snapshot",
    /// D6: put pieces of different snapshots together.
    MixSnapshots = "mix-snapshots",
    /// D6: install a snapshot without a look at its digest.
    SkipSnapshotDigest = "skip-snapshot-digest",
    /// D6: install a snapshot below the own commit-number.
    SnapshotLowersCommit = "snapshot-lowers-commit",
    /// D6: keep the own log above a snapshot, whatever it follows.
    KeepUnprovenLog = "keep-unproven-log",
    /// E2: keep nothing of the log for those who are a little behind.
    KeepNoTail = "keep-no-tail",
    /// E2: trim a snapshot's log, and forget the snapshot, while somebody fetches it.
    TrimWhatIsFetched = "trim-what-is-fetched",
    /// D6: hand the host another part while one is under way.
    StageTwoAtOnce = "stage-two-at-once",
    /// D6: take what comes of a part that was given up for what comes of the one under way.
    StagedOfAnyName = "staged-of-any-name",
    /// D6: go on behind a part that could not be kept.
    KeepFailedStage = "keep-failed-stage",
    /// E1: take no other snapshot when one could not be written out.
    SnapshotFailsForGood = "snapshot-fails-for-good",
    /// B12: add to a log that cannot be trimmed because a snapshot does not get done.
    GrowWithoutBound = "grow-without-bound",
    /// B12: let a log of few operations be as large as it likes.
    BoundByOpsAlone = "bound-by-ops-alone",
    /// B12: take a view's log, however much is held already.
    JoinWithoutRoom = "join-without-room",
    /// B12: without room for a view's log ask for more of it all the same, and for no snapshot.
    AskForLogWithoutRoom = "ask-for-log-without-room",
    /// R1: propose requests behind a boundary.
    ProposeBehindBoundary = "propose-behind-boundary",
    /// R1: refuse what waits behind a boundary.
    RefuseWaiting = "refuse-waiting",
    /// R2: enter the epoch when the boundary is executed, not when it is committed.
    EnterWhenApplied = "enter-when-applied",
    /// R3: take the view along into the next epoch.
    KeepView = "keep-view",
    /// R4: let a snapshot below the boundary name the members behind it.
    SnapshotNamesNext = "snapshot-names-next",
    /// R5: take a storage for that of the member whose name it has.
    MemberById = "member-by-id",
    /// R5: count acknowledgements of learners.
    LearnersCount = "learners-count",
    /// R6: take whatever is at the boundary's op for the boundary.
    BoundaryByNumber = "boundary-by-number",
    /// R6: enter an epoch without the log that it begins with.
    EnterWithoutLog = "enter-without-log",
    /// R6: ask for the log of an epoch once.
    AskOnce = "ask-once",
    /// R6: let who has no vote wait for its primary.
    LearnersWait = "learners-wait",
    /// R6: give away what follows the boundary as if it were final.
    CarryBeyondBoundary = "carry-beyond-boundary",
    /// R6: keep it to oneself that the sender's epoch is over.
    SilentToOlder = "silent-to-older",
    /// R6: answer each message of an older epoch.
    NewsForEachMessage = "news-for-each-message",
    /// R7: stop when the boundary is committed that removes this replica.
    StopWhenCommitted = "stop-when-committed",
    /// R9: keep what was granted to a primary of the epoch before.
    KeepLease = "keep-lease",
    /// R9: be bound by a lease although its holder has left the view.
    BoundAfterHandOver = "bound-after-hand-over",
    /// R11: propose members that nobody has heard, or that lack the log.
    AnyNewcomers = "any-newcomers",
    /// R12: tell only the successor that it is to lead.
    HandOverInSecret = "hand-over-in-secret",
    /// R12: leave without a successor, so that the next in order leads, whatever it lacks.
    LeaveToAnybody = "leave-to-anybody",
    /// R10: a forced group keeps the life of its replica.
    ForceSameLife = "force-same-life",
    /// R10: a forced group goes on with the next op-number.
    ForceSameOps = "force-same-ops",
    /// R10: a forced group takes the next epoch.
    ForceNextEpoch = "force-next-epoch",
    /// R10: a group that is made of a copy belongs to the cluster of the original.
    ForceSameCluster = "force-same-cluster",
    /// R14: change over to a version of the state machine without asking who knows it.
    AssumeVersion = "assume-version",
    /// R14: execute operations of a version that the program does not know.
    RunAnyVersion = "run-any-version",
    /// R14: execute operations of a new group before its version is decided.
    BeginWithoutVersion = "begin-without-version",
    /// R14: change over although somebody holds that back.
    IgnoreHold = "ignore-hold",
    /// R13: wait for a first primary that was given up in the epoch before.
    WaitForGivenUp = "wait-for-given-up",
    /// R13: give up the first primary if anybody's boundary was inherited.
    VoteAtAnyInherited = "vote-at-any-inherited",
}

switches! {
    /// More rules that can be switched off, named by what is done without them. Unlike [`Mutation`], this list may grow.
    #[cfg_attr(not(feature = "inject"), expect(unreachable_pub, reason = "public only with the feature"))]
    #[non_exhaustive]
    enum RuleSwitch;
    /// R10: treat any membership with a higher epoch as a later state of this group.
    OrderHistoriesByEpoch = "order-histories-by-epoch",
    /// R10: a forced group does not name its predecessor.
    ForceWithoutPredecessor = "force-without-predecessor",
    /// R15: a sole voter keeps serving while it hears a rival.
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
}

/// The rules that are switched off.
#[cfg(feature = "inject")]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mutations([u64; (Mutation::ALL.len() + RuleSwitch::ALL.len()).div_ceil(64)]);

#[cfg(feature = "inject")]
impl Mutations {
    /// Switches one rule off.
    #[must_use]
    pub fn with(self, mutation: Mutation) -> Self {
        self.with_bit(mutation as usize)
    }

    /// Switches one rule off.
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
