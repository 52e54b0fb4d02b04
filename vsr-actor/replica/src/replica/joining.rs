//! A replica before it has joined its group: waits for its id and members if necessary, and opens its
//! storage.

use super::{
    background::Job,
    checkpoints::{self, Checkpoints, Found},
    crash_reports::CrashReports,
    outbox::Outbox,
    replay::{
        Replay,
        mark::Mark,
        program_id,
        unordered::{ReplyOrder, UnorderedReplies},
    },
    tail::Tail,
    task::{Joined, Mailbox, ReadyToRun, ReplicaTask, depths, run},
    types::exchange::Exchange,
    user_code::UserCode,
    writes::Writes,
};
use crate::{
    Config, Dump, Health, LogStorage, Persisted, ReplicaError, StorageError,
    callbacks::Host,
    client::{
        SessionReady,
        endpoints::{EndpointGuard, Endpoints},
        read_job::ReadJob,
    },
    codec::Description,
    error::called,
    guard::Guard,
    observe::{Listeners, Telemetry},
    replica::{
        control::{BackupCheckpoint, Control, Done, Pause},
        members::MembersCell,
        status::{Publisher, StatusCell},
    },
    storage::{Pinned, types_file},
    util::{
        clock::Clock,
        tasks::{Boxed, Work},
    },
};
use std::{
    future::{pending, poll_fn},
    sync::{Arc, OnceLock},
    task::Poll,
};
use tokio::{
    runtime,
    sync::{mpsc, oneshot},
    task::AbortHandle,
    time::sleep_until,
};
use vsr_core::{
    Effect, Limits, LogState, OpNumber, Replica, ReplicaId, ReplicatedLimits, Restored, Status,
};

pub(crate) struct JoiningReplica {
    pub(crate) config: Config,
    /// The group's limits, shared with the clients of this replica.
    pub(crate) formed_with: Arc<OnceLock<ReplicatedLimits>>,
    pub(crate) user: UserCode,
    pub(crate) outbox: Outbox,
    pub(crate) storage: Box<dyn LogStorage>,
    pub(crate) tail: Option<Arc<Tail>>,
    pub(crate) mailbox: Mailbox,
    pub(crate) endpoints: Endpoints,
    pub(crate) index: usize,
    /// Whether this is a new replica of an existing group.
    pub(crate) joins: bool,
    /// The endpoint's queues, once it opens.
    pub(crate) clients: mpsc::Sender<SessionReady>,
    pub(crate) reads: mpsc::Sender<ReadJob>,
    pub(crate) listeners: Listeners,
    pub(crate) clock: Clock,
    pub(crate) pause: Arc<Pause>,
    /// Counts the starts of this replica.
    pub(crate) start: u64,
    pub(crate) runtime: runtime::Handle,
}

/// What a handle needs of a running task.
pub(super) struct Spawned {
    pub(super) status: StatusCell,
    pub(super) members: MembersCell,
    pub(super) task: AbortHandle,
    /// See [`Replay::watch`].
    pub(super) replayed: Option<oneshot::Receiver<()>>,
}

/// The protocol, started from the stored data, and the parts that were opened with it.
struct Opened {
    core: Replica,
    persisted: Persisted,
    effects: Vec<Effect>,
    exchange: Exchange,
    replay: Replay,
    checkpoints: Option<Box<Checkpoints>>,
    guard: Arc<Guard>,
    crash_reports: CrashReports,
}

/// What ends the wait for `set_cluster`.
enum JoinRequest {
    Join(ReplicaId, Vec<ReplicaId>, Done),
    Leave,
}

impl JoiningReplica {
    /// Spawns the replica's task. Without `members`, it waits for `set_cluster`. The future is boxed, so that it
    /// is compiled once.
    pub(super) fn spawn(
        self,
        id: ReplicaId,
        members: Vec<ReplicaId>,
    ) -> Boxed<'static, Result<Spawned, ReplicaError>> {
        Box::pin(async move {
            let runtime = self.runtime.clone();
            let mut replayed = None;
            let (status, members, work): (_, _, Work) = if members.is_empty() && !self.joins {
                let (publisher, status, members) =
                    Publisher::new(Health::NotJoined, Status::not_joined(id));
                (status, members, Box::pin(self.wait_and_run(id, publisher)))
            } else {
                let mut task = self.join(id, members).await?;
                replayed = task.replay.watch();
                let (publisher, status, members) =
                    Publisher::new(Health::Running, task.core.status());
                (status, members, Box::pin(run(ReadyToRun { task, publisher })))
            };

            Ok(Spawned { status, members, task: runtime.spawn(work).abort_handle(), replayed })
        })
    }

    /// Opens the storage and joins the group. On failure, calls the server's `terminate`.
    async fn join(
        mut self,
        id: ReplicaId,
        members: Vec<ReplicaId>,
    ) -> Result<ReplicaTask, ReplicaError> {
        match self.open(id, &members).await {
            Ok(opened) => Ok(self.into_task(id, members, opened)),
            Err(error) => {
                let mut telemetry = self.telemetry(id);
                self.user.terminate(Some(&error), &mut telemetry).await;
                Err(error)
            }
        }
    }

    /// Opens and checks the stored data, and starts the protocol from it.
    async fn open(&mut self, id: ReplicaId, members: &[ReplicaId]) -> Result<Opened, ReplicaError> {
        let persisted = Persisted::default();
        let mut restored = self.storage.open(persisted.clone()).await?;
        if let Some(membership) =
            restored.record.as_ref().and_then(|record| record.membership.as_ref())
        {
            super::limits::keep_limits(
                &mut self.config,
                membership.limits,
                &self.formed_with,
                &persisted,
            );
        }

        // A replica that joins does not know yet whether its group has leases.
        let may_have_leases =
            self.config.replicated.lease_ms > 0 || (self.joins && self.formed_with.get().is_none());
        self.clock = self.clock.suited_to(may_have_leases);

        let (checkpoints, is_damaged) = self.open_records(&mut restored, &persisted).await?;
        self.check_types(&restored, &persisted).await?;

        let has_data = restored.snapshot.is_some() || !restored.entries.is_empty();
        let exchange = Exchange::new(
            (self.config.cluster, self.config.group),
            has_data || self.user.machine.types().description().is_empty(),
        );

        let machine_type = self.user.machine.of_type;
        if let Some(reason) = (machine_type.unfit)() {
            // Only a new group is refused. An existing one may never meet the harmful values, and must be
            // able to replace its replicas.
            if restored.record.is_none() && !self.joins {
                return Err(ReplicaError::Unfit { reason });
            }
            persisted
                .note(format!("some values may fail to decode, or decode incorrectly: {reason}"));
        }

        let replay = self.plan_replay(&mut restored).await?;
        let (guard, crash_reports) = self.open_guard().await;

        let config = self.protocol_config(id, members, &restored, checkpoints.as_deref());
        self.warn_of_actor_risks(checkpoints.is_some(), &persisted);

        let mut effects = Vec::new();
        let start = if is_damaged { Replica::start_without_state } else { Replica::start };
        let mut core = start(self.clock.now(), config, restored, &mut effects)?;
        core.set_writes_at_once(self.storage.writes_at_once());
        if let Some(small_frames) = &self.user.small_frames {
            small_frames.check_description(&self.user.machine.types().description(), &core)?;
        }

        if machine_type.can_log_results && core.status().op > OpNumber(0) && !core.logs_results() {
            let next = core.status().version.saturating_add(1);
            persisted.note(format!(
                "the actors of this group still have format 1, in which a changed handler changes the past. \
                 Once every replica runs this release with unchanged handlers, deploy `Actors<_, {next}>`: the \
                 group switches to format 2 when that version becomes active"
            ));
        }

        Ok(Opened { core, persisted, effects, exchange, replay, checkpoints, guard, crash_reports })
    }

    /// Returns the protocol's configuration for this replica's state machine and stored data.
    fn protocol_config(
        &mut self,
        id: ReplicaId,
        members: &[ReplicaId],
        restored: &Restored,
        checkpoints: Option<&Checkpoints>,
    ) -> vsr_core::Config {
        let machine_type = self.user.machine.of_type;
        let mut config =
            self.config.core(id, members.to_vec(), self.config.seed_of(id, self.start));
        config.joins = self.joins;
        config.version = machine_type.version;
        config.can_log_results = machine_type.can_log_results;

        // A newer version must not become active until the survey has found all stored values
        // readable.
        let active_version = restored
            .record
            .as_ref()
            .and_then(|record| record.membership.as_ref())
            .map_or(0, |membership| membership.version);
        config.holds_version |=
            machine_type.version > active_version && self.user.machine.guarded().is_some();

        if checkpoints.is_some_and(Checkpoints::is_on_disk) {
            checkpoints::bound_memory(&mut config, self.config.actor_memory_bytes);

            // The default limit protects memory. These snapshots go to the disk instead, which stalls
            // when it is full.
            if config.limits.snapshot_bytes_max == Limits::default().snapshot_bytes_max {
                config.limits.snapshot_bytes_max = u64::MAX;
            }
        }

        // Without names, replicas of earlier releases compare the digest of whole replies.
        if machine_type.named_since == Some(0) {
            config.digested_reply_bytes = machine_type.compared_reply_bytes;
        }

        config
    }

    /// Warns of the guarantees that actors lose with this build or storage. The actors still work,
    /// so the start is not refused.
    fn warn_of_actor_risks(&mut self, has_records: bool, persisted: &Persisted) {
        if self.user.machine.guarded().is_none() {
            return;
        }

        if cfg!(panic = "abort") {
            persisted.note(
                "this program was built with `panic = \"abort\"`, so a panic in a handler ends the \
                 process instead of failing one message: remove that setting from Cargo.toml",
            );
        }

        let is_durable = self.storage.types_file().is_some();
        if is_durable && !has_records {
            persisted.note(
                "the log is on disk, but all actors stay in memory: to bound the memory, use a \
                 `FileLog` and enable the feature `disk` of vsr-actor",
            );
        }
    }

    async fn open_guard(&mut self) -> (Arc<Guard>, CrashReports) {
        let guard = Arc::new(Guard::new(self.config.handler_timeout));
        let types_file = self.user.machine.guarded().and_then(|machine| {
            machine.set_guard(guard.clone());
            self.storage.types_file()
        });
        let crash_reports =
            CrashReports::open(&guard, types_file, self.user.machine.of_type.name).await;
        (guard, crash_reports)
    }

    /// Opens the records of a state machine that keeps its state on disk, if the storage supports
    /// that. Also returns whether they are damaged.
    async fn open_records(
        &mut self,
        restored: &mut Restored,
        persisted: &Persisted,
    ) -> Result<(Option<Box<Checkpoints>>, bool), StorageError> {
        let Some(engine_set) = self.user.machine.on_disk().and_then(|_| self.storage.engine_set())
        else {
            return Ok((None, false));
        };

        let records_config = checkpoints::records_config(engine_set.clone(), &self.config);
        let found = checkpoints::open(&records_config, restored, persisted).await?;
        let is_damaged = matches!(found, Found::Damaged);
        let opened = if let Found::Intact(checkpoint) = found { Some(checkpoint) } else { None };

        let has_state =
            restored.snapshot.is_some() && restored.log != LogState::Lost && !is_damaged;
        let erased_through = checkpoints::last_erasure(engine_set.clone(), has_state).await;
        if let Some(machine) = self.user.machine.on_disk() {
            machine.disk_status().erased_through = erased_through;
        }

        let checkpoints = Checkpoints::new(engine_set, opened.as_deref());
        if let Some(machine) = self.user.machine.on_disk() {
            machine.attach(records_config.clone(), opened.clone());
        }
        Ok((Some(Box::new(checkpoints)), is_damaged))
    }

    /// Reads the note of the previous run, which the replay of the log is compared with.
    async fn plan_replay(&mut self, restored: &mut Restored) -> Result<Replay, StorageError> {
        let Some(file) = self.storage.types_file().map(|types| Mark::path(&types)) else {
            return Ok(Replay::default());
        };

        let machine_type = self.user.machine.of_type;
        let order = (machine_type.reply_order)();
        let mut job = Job::start(move || {
            let program =
                if order == ReplyOrder::Chosen { program_id(machine_type.name) } else { [0; 3] };
            Mark::read(&file).map(|mark| (Pinned::around(&file).ok(), file, mark, program))
        });
        job.done().await;
        let (directory, file, mark, program) = job
            .take()
            .flatten()
            .ok_or_else(|| StorageError::new("the runtime was shut down"))??;

        if order != ReplyOrder::Fixed {
            let snapshot =
                restored.snapshot.as_ref().map(|snapshot| snapshot.op()).unwrap_or_default();
            self.user.machine.unordered_replies = Some(UnorderedReplies::after(snapshot));
        }

        let mut replay = Replay::new(&self.user.machine.of_type, file, mark, restored);
        replay.program = program;
        replay.directory = directory.map(Arc::new);
        Ok(replay)
    }

    /// Refuses stored data that was written with other types, and stores the description of the present ones.
    async fn check_types(
        &mut self,
        restored: &Restored,
        persisted: &Persisted,
    ) -> Result<(), StorageError> {
        let types = self.user.machine.types().clone();
        types.warn_through(persisted.clone());

        let snapshot = restored.snapshot.clone();
        let entries = restored.entries.clone();
        let is_new = snapshot.is_none() && entries.is_empty() && restored.log != LogState::Lost;
        let version = restored
            .record
            .as_ref()
            .and_then(|record| record.membership.as_ref())
            .map(|membership| membership.version);

        let Some(file) = self.storage.types_file() else {
            // This storage keeps no description to compare its data with.
            return types.check_stored(Description::default(), None, &[], version);
        };

        // The check runs on another thread, because the log may be long and the disk slow.
        let mut job = Job::start(move || {
            let stored = if is_new { Description::default() } else { types_file::read(&file)? };
            types.check_stored(
                stored,
                snapshot.as_ref().map(|snapshot| snapshot.state()),
                &entries,
                version,
            )?;
            types.keep_in(file)
        });
        job.done().await;
        job.take().flatten().ok_or_else(|| StorageError::new("the runtime was shut down"))?
    }

    fn into_task(self, id: ReplicaId, members: Vec<ReplicaId>, opened: Opened) -> ReplicaTask {
        let Opened {
            core,
            persisted,
            effects,
            exchange,
            replay,
            checkpoints,
            guard,
            crash_reports,
        } = opened;
        let Self { config, formed_with, user, outbox, storage, tail, mailbox, .. } = self;
        let Self { endpoints, index, clients, reads, clock, pause, listeners, joins, .. } = self;
        let telemetry = Telemetry::new(config.group, core.status(), clock, listeners);

        // Clients choose the encoding by the version, so they must have it before the task first runs.
        let mut endpoint = EndpointGuard::open(endpoints, index, id, clients, reads);
        let knows_version = !joins || core.membership().is_some();
        endpoint.announce_version(knows_version.then(|| core.status().version));
        if user.machine.of_type.can_log_results {
            endpoint.announce_guard(&guard);
        }

        let writes = Writes::new(storage, persisted);
        ReplicaTask::new(Joined {
            core,
            effects,
            user,
            outbox,
            guard,
            crash_reports,
            checkpoints,
            exchange,
            replay,
            writes,
            tail,
            mailbox,
            endpoint,
            telemetry,
            config,
            formed_with,
            clock,
            pause,
            members,
        })
    }

    fn telemetry(&self, id: ReplicaId) -> Telemetry {
        Telemetry::new(
            self.config.group,
            Status::not_joined(id),
            self.clock,
            self.listeners.clone(),
        )
    }

    /// Runs the callbacks until `set_cluster` is called, and then joins the group and runs the replica.
    async fn wait_and_run(mut self, id: ReplicaId, publisher: Publisher) {
        let mut telemetry = self.telemetry(id);
        let (id, members, done) = match self.wait(id, &mut telemetry).await {
            Ok(JoinRequest::Join(id, members, done)) => (id, members, done),
            ended => {
                // The replica stops without having joined.
                let commands = &mut self.mailbox.control;
                let ended =
                    self.user.fail_unanswered(ended.map(drop), commands, &mut self.outbox).await;
                self.user.terminate(ended.as_ref().err(), &mut telemetry).await;
                let dropped = called("drop", || drop(self));
                publisher.end(ended.and(dropped).map_or_else(Health::Failed, |()| Health::Stopped));
                return;
            }
        };

        // Drop the provisional metrics before the joined replica registers its own.
        drop(telemetry);
        match self.join(id, members).await {
            Ok(task) => {
                publisher.joined(task.core.status());
                let _ = done.send(Ok(()));
                run(ReadyToRun { task, publisher }).await;
            }
            Err(error) => {
                publisher.end(Health::Failed(error.clone()));
                let _ = done.send(Err(error));
            }
        }
    }

    /// Runs commands and callbacks until the replica is told to join or to stop.
    async fn wait(
        &mut self,
        id: ReplicaId,
        telemetry: &mut Telemetry,
    ) -> Result<JoinRequest, ReplicaError> {
        let status = Status::not_joined(id);
        loop {
            let deadline =
                self.user.host.as_deref().and_then(Host::deadline).map(|at| self.clock.instant(at));
            let host = &mut self.user.host;
            let due = async {
                match deadline {
                    Some(at) => sleep_until(at).await,
                    None => pending().await,
                }
            };

            let command = tokio::select! {
                biased;
                command = self.mailbox.control.recv() => Some(command),
                () = poll_fn(|context| host.as_mut().map_or(Poll::Pending, |host| host.poll_next(context))) => None,
                () = due => None,
            };

            match command {
                None => {}
                // The senders are gone only with the last handle, which aborts this task.
                Some(None) => return Ok(JoinRequest::Leave),
                Some(Some(command)) => {
                    if let Some(request) = self.handle_control(id, command)? {
                        return Ok(request);
                    }
                }
            }

            let wants_to_stop =
                self.user.run_callbacks(self.clock.monotonic(), || status, telemetry)?;
            telemetry.check()?;
            if wants_to_stop {
                return Ok(JoinRequest::Leave);
            }
        }
    }

    fn handle_control(
        &mut self,
        id: ReplicaId,
        command: Control,
    ) -> Result<Option<JoinRequest>, ReplicaError> {
        match command {
            Control::Shutdown { .. } => return Ok(Some(JoinRequest::Leave)),
            Control::SetCluster(id, members, done) => {
                let core = self.config.core(id, members.clone(), 0);
                match core.validate() {
                    Ok(()) => return Ok(Some(JoinRequest::Join(id, members, done))),
                    Err(error) => {
                        let _ = done.send(Err(crate::ConfigError::Protocol(error).into()));
                    }
                }
            }
            Control::SetLog(log, done) => {
                self.storage = log;
                let _ = done.send(Ok(()));
            }
            // There is no state to back up yet.
            Control::FreezeForBackup(result) => drop(result.send(None)),
            Control::CheckpointForBackup(_, result) => drop(result.send(BackupCheckpoint::None)),
            #[cfg(feature = "archive")]
            Control::SnapshotForArchive(_, result) => drop(result.send(BackupCheckpoint::None)),
            // Dropping the command reports to the caller that this replica is not the primary.
            Control::Members(command) => drop(command),
            Control::Dump(result) => {
                let _ = result.send(self.dump(id));
            }
            Control::Fail(failed) => {
                self.outbox.push_failed(Some(failed));
                self.user.send_replies(&mut self.outbox)?;
            }
        }

        Ok(None)
    }

    fn dump(&self, id: ReplicaId) -> Dump {
        Dump {
            cluster: self.config.cluster,
            group: self.config.group,
            members: Vec::new(),
            protocol: Status::not_joined(id),
            behind: Vec::new(),
            flows: Vec::new(),
            mailboxes: depths(&self.mailbox, self.user.host.as_deref()),
            waiting_requests: 0,
            waiting_registrations: 0,
            waiting_reads: 0,
            pending_writes: 0,
            storage_stalled: None,
            writing_snapshot: false,
            snapshot_failed: None,
            callbacks: self.user.host.as_deref().map(Host::dump),
        }
    }
}
