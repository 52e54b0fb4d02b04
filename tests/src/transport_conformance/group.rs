//! Checks that run a group of three replicas with short timeouts over the transport.

use super::{
    Inbox, Lossy,
    any::{AnyNetwork, Make},
    stage::{Wrong, ids},
};
use crate::linearizability::{CallId, Model, Recorder, check};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::{
    future::poll_fn,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
    time::Duration,
};
use vsr_actor::{
    Client, Commit, Config, Handle, Limits, Membership, MemoryStorage, Message, Outcome,
    ReplicaBuilder, ReplicaId, RequestError, StateMachine, StatusName, Transport, observe::Record,
};

/// A register in which each operation stores a number and returns the previous one. The replies therefore
/// reveal lost, repeated and reordered operations.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Register {
    number: u64,
    ballast: Vec<u64>,
}

/// This number also gives the register a ballast of several hundred kilobytes.
const HEAVY: u64 = u64::MAX;

fn ballast() -> Vec<u64> {
    (0..40_000).map(|index| u64::MAX - index).collect()
}

impl StateMachine for Register {
    type Operation = u64;
    type Reply = u64;

    fn handle_commit(&mut self, _commit: &Commit, number: u64) -> u64 {
        if number == HEAVY {
            self.ballast = ballast();
        }
        std::mem::replace(&mut self.number, number)
    }
}

/// The sequential model of the register.
struct Spec;

impl Model for Spec {
    type State = u64;
    type Op = u64;
    type Reply = u64;

    fn initial() -> u64 {
        0
    }

    fn step(state: &u64, number: &u64) -> (u64, u64) {
        (*number, *state)
    }
}

struct Group<'a> {
    network: Box<dyn AnyNetwork + 'a>,
    members: Vec<Member>,
    /// If set, the transports are wrapped in [`Lossy`] with seeds derived from this one.
    seed: Option<u64>,
    limits: Limits,
    /// Whether the messages to [`ABSENT`] are withheld.
    is_absent: Arc<AtomicBool>,
    lives: u64,
    /// Set if a replica detected a rollback. No storage loses data here, so the transport must have forged an
    /// acknowledgement.
    made_up: Arc<AtomicBool>,
    has_installed_snapshot: Arc<AtomicBool>,
}

/// The replica that has to catch up by snapshot.
const ABSENT: ReplicaId = ReplicaId(2);

/// Keeps messages from the transport, which might otherwise store them until their receiver is back.
struct Withholding {
    transport: Box<dyn Transport>,
    is_absent: Arc<AtomicBool>,
}

impl Transport for Withholding {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        if to != ABSENT || !self.is_absent.load(Ordering::Relaxed) {
            self.transport.send_vsr(to, message);
        }
    }

    fn frame_bytes_max(&self) -> Option<usize> {
        self.transport.frame_bytes_max()
    }

    fn members(&mut self, members: &Membership) {
        self.transport.members(members);
    }

    fn address_of(&self, id: ReplicaId) -> Option<String> {
        self.transport.address_of(id)
    }

    fn local_port(&self) -> Option<u16> {
        self.transport.local_port()
    }
}

/// The parts of a replica that survive a crash.
struct Member {
    storage: MemoryStorage,
    /// The running replica, to which the inbox delivers.
    replica: Arc<Mutex<Option<Handle<Register>>>>,
}

impl Member {
    fn replica(&self) -> Option<Handle<Register>> {
        self.replica.lock().clone()
    }

    fn set(&self, replica: Option<Handle<Register>>) {
        // Dropping the previous handle may stop its replica, which must not happen under the lock.
        let before = std::mem::replace(&mut *self.replica.lock(), replica);
        drop(before);
    }
}

impl<'a> Group<'a> {
    async fn new(make: Make<'a>, seed: Option<u64>) -> Result<Self, Wrong> {
        Self::with_limits(make, seed, Limits::default()).await
    }

    async fn with_limits(make: Make<'a>, seed: Option<u64>, limits: Limits) -> Result<Self, Wrong> {
        let ids = ids(3);
        let member =
            |_: &ReplicaId| Member { storage: MemoryStorage::default(), replica: Arc::default() };
        let mut group = Self {
            network: make(&ids),
            members: ids.iter().map(member).collect(),
            seed,
            limits,
            is_absent: Arc::default(),
            lives: 0,
            made_up: Arc::default(),
            has_installed_snapshot: Arc::default(),
        };
        for id in ids {
            group.start(id).await?;
        }
        Ok(group)
    }

    fn member(&self, id: ReplicaId) -> &Member {
        &self.members[id.0 as usize]
    }

    async fn start(&mut self, id: ReplicaId) -> Result<(), Wrong> {
        let replica = self.member(id).replica.clone();
        let inbox = Inbox::new(move |message: Message| {
            // Messages that arrive before the replica has started are lost.
            if let Some(replica) = &*replica.lock() {
                replica.deliver(message);
            }
        });
        let transport = self.network.connect(id, inbox).await;
        let transport = Box::new(Withholding { transport, is_absent: self.is_absent.clone() });
        self.lives += 1;
        let transport: Box<dyn Transport> = match self.seed {
            None => transport,
            Some(seed) => Box::new(Lossy::new(transport, seed * 1000 + self.lives)),
        };
        let mut config = Config::default();
        config.seed = Some(self.lives);
        config.heartbeat_interval = Duration::from_millis(50);
        config.heartbeat_timeout = Duration::from_millis(250);
        config.client.deadline = DEADLINE;
        config.limits = self.limits.clone();
        let storage = self.member(id).storage.clone();
        let made_up = self.made_up.clone();
        let has_installed = self.has_installed_snapshot.clone();
        let builder = ReplicaBuilder::new(id, ids(3), Register::default())
            .observer(move |record: &Record<'_>| {
                made_up.fetch_or(record.name() == "vsr.recovery.rolled_back", Ordering::Relaxed);
                has_installed.fetch_or(record.name() == SNAPSHOT_INSTALLED, Ordering::Relaxed);
            })
            .config(config)
            .transport(transport)
            .storage(storage);
        let replica =
            builder.start().await.map_err(|error| format!("{id} cannot start: {error}"))?;
        self.member(id).set(Some(replica));
        Ok(())
    }

    /// Stops a replica as a process crash would.
    async fn crash(&mut self, id: ReplicaId) {
        let Some(replica) = self.member(id).replica() else { return };
        let mut status = replica.watch_status();
        self.member(id).set(None);
        drop(replica);
        while status.next().await.is_some() {}
        self.network.disconnect(id).await;
    }

    fn client(&self, id: ReplicaId) -> Result<Client<Register>, Wrong> {
        self.member(id)
            .replica()
            .map(|replica| replica.client())
            .ok_or_else(|| format!("{id} is not running"))
    }

    /// Returns whether no running replica has the first operations in its log.
    fn has_trimmed_logs(&self) -> bool {
        let mut statuses =
            self.members.iter().filter_map(|member| Some(member.replica()?.status().protocol));
        statuses.all(|status| status.log_ops < status.op.0 / 2)
    }

    /// Returns the primary of the latest view that any replica has started.
    fn primary(&self) -> ReplicaId {
        let statuses =
            self.members.iter().filter_map(|member| Some(member.replica()?.status().protocol));
        let normal = statuses.filter(|status| status.status == StatusName::Normal);
        normal.max_by_key(|status| status.view).map_or(ReplicaId(0), |status| status.primary)
    }
}

/// The request deadline, which is far longer than a healthy group needs.
const DEADLINE: Duration = Duration::from_secs(30);

fn failed(what: &str) -> impl Fn(RequestError) -> Wrong + '_ {
    move |error| format!("{what} failed: {error}")
}

pub(super) async fn a_group_serves(make: Make<'_>) -> Result<(), Wrong> {
    let group = Group::new(make, None).await?;
    let mut last = 0;
    for round in 0..10 {
        for id in ids(3) {
            let number = round * 10 + u64::from(id.0) + 1;
            let what = format!("request {number} at {id}");
            let reply = group.client(id)?.request(number).await.map_err(failed(&what))?;
            if reply != last {
                return Err(format!("{what} was answered with {reply}, not with {last}"));
            }
            last = number;
        }
    }
    Ok(())
}

pub(super) async fn a_group_fails_over(make: Make<'_>) -> Result<(), Wrong> {
    let mut group = Group::new(make, None).await?;
    let mut last = 0;
    for life in 0..3 {
        let mut ask = async |id: ReplicaId, client: Client<Register>, when: &str| {
            let number = last + 1;
            let what = format!("a request at {id}, {when},");
            let reply = client.request(number).await.map_err(failed(&what))?;
            let right = reply == std::mem::replace(&mut last, number);
            if right {
                Ok(())
            } else {
                Err(format!("{what} was answered with {reply}, not with {}", number - 1))
            }
        };
        let survivor = ReplicaId(life);
        ask(survivor, group.client(survivor)?, "before the crash").await?;
        let mut victim = group.primary();
        if victim == survivor {
            victim = ReplicaId((life + 1) % 3);
        }
        group.crash(victim).await;
        ask(survivor, group.client(survivor)?, "after the crash of a replica").await?;
        group.start(victim).await?;
        ask(victim, group.client(victim)?, "which was restarted").await?;
    }
    Ok(())
}

const SNAPSHOT_INSTALLED: &str = "vsr.state_transfer.snapshot_installed";

pub(super) async fn a_replica_catches_up_by_snapshot(make: Make<'_>) -> Result<(), Wrong> {
    let mut limits = Limits::default();
    limits.snapshot_interval_ops = 20;
    limits.log_keep_ops = 5;
    let mut group = Group::with_limits(make, None, limits).await?;

    let client = group.client(ReplicaId(0))?;
    client.request(1).await.map_err(failed("the first request"))?;
    group.is_absent.store(true, Ordering::Relaxed);
    group.crash(ABSENT).await;

    // Snapshots are written in the background, so the requests continue until the log is trimmed.
    let mut last = HEAVY;
    client.request(last).await.map_err(failed("a request during the absence"))?;
    for number in 2..10_000 {
        if number > 100 && group.has_trimmed_logs() {
            break;
        }
        client.request(number).await.map_err(failed("a request during the absence"))?;
        last = number;
    }

    group.is_absent.store(false, Ordering::Relaxed);
    group.start(ABSENT).await?;
    let read = |register: &Register| (register.number, register.ballast == ballast());
    let seen = group.client(ABSENT)?.read_linearizable(read).await;
    if seen.map_err(failed("a read at the replica that was absent"))? != (last, true) {
        return Err(format!("{ABSENT} has caught up with another state than the group's"));
    }
    if !group.has_installed_snapshot.load(Ordering::Relaxed) {
        return Err(format!("{ABSENT} has caught up without a snapshot"));
    }
    Ok(())
}

/// The number of requests that each client sends.
const ASKED: u64 = 40;

pub(super) async fn a_bad_network_loses_nothing(make: Make<'_>) -> Result<(), Wrong> {
    for seed in 1..4 {
        let mut group = Group::new(make, Some(seed)).await?;
        let (recorder, made_up) = (Recorder::new(), group.made_up.clone());
        let clients: Vec<_> =
            ids(3).into_iter().map(|id| group.client(id)).collect::<Result<_, _>>()?;
        let asking =
            clients.iter().enumerate().map(|(index, client)| ask(client, index as u64, &recorder));
        let mut asking: Vec<_> = asking.map(Box::pin).collect();
        // Meanwhile two replicas crash, one of them as primary, and come back.
        let crashing = async {
            for round in 0..2 {
                tokio::time::sleep(Duration::from_millis(150)).await;
                let victim = if round == 0 {
                    group.primary()
                } else {
                    ReplicaId((group.primary().0 + 1) % 3)
                };
                group.crash(victim).await;
                tokio::time::sleep(Duration::from_millis(300)).await;
                group.start(victim).await?;
            }
            Ok::<_, Wrong>(())
        };
        let mut crashing = pin!(crashing);
        let (mut over, mut not_executed, mut asked) = (false, Vec::new(), 0);
        poll_fn(|context| {
            if !over && let Poll::Ready(ended) = crashing.as_mut().poll(context) {
                ended?;
                over = true;
            }
            asking.retain_mut(|client| match client.as_mut().poll(context) {
                Poll::Ready((answered, refused)) => {
                    asked += answered;
                    not_executed.extend(refused);
                    false
                }
                Poll::Pending => true,
            });
            if over && asking.is_empty() { Poll::Ready(Ok::<_, Wrong>(())) } else { Poll::Pending }
        })
        .await?;
        drop(asking);
        if made_up.load(Ordering::Relaxed) {
            return Err(format!(
                "seed {seed}: a primary got an acknowledgement that no replica had sent"
            ));
        }
        if asked < ASKED {
            return Err(format!(
                "seed {seed}: only {asked} of {} requests were answered",
                3 * ASKED
            ));
        }
        let calls = recorder.into_calls_without(&not_executed);
        check::<Spec>(&calls)
            .map_err(|violation| format!("seed {seed}: {violation}; the calls: {calls:?}"))?;
    }
    Ok(())
}

/// A client gives up after this many consecutive failures.
const IN_VAIN: u32 = 3;

/// Runs one client until it is done or its replica stops. Returns the number of replies, and the calls that
/// were certainly not executed.
async fn ask(
    client: &Client<Register>,
    index: u64,
    recorder: &Recorder<u64, u64>,
) -> (u64, Vec<CallId>) {
    let (mut answered, mut not_executed, mut in_vain) = (0, Vec::new(), 0);
    for item in 1..=ASKED {
        let number = index * 1000 + item;
        let call = recorder.invoke(number);
        match client.request(number).await {
            Ok(reply) => {
                recorder.returned(call, reply);
                answered += 1;
                in_vain = 0;
            }
            Err(error) => {
                if error.outcome() == Outcome::NotExecuted {
                    not_executed.push(call);
                }
                in_vain += 1;
                if in_vain == IN_VAIN || matches!(error, RequestError::Stopped { .. }) {
                    break;
                }
            }
        }
    }
    (answered, not_executed)
}
