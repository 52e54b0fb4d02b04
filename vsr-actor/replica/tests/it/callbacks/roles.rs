//! A new primary has its state, and what a server starts through `as_primary` ends with its role.

use super::jobs::{Change, MILLISECOND, SECOND, World};
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;
use vsr_replica::{
    CallError, Config, Handle, Outcome, ReplicaId, RequestError, Rule, Verdict, prelude::*,
};

const MINUTE: Duration = Duration::from_secs(60);
const PRIMARY: ReplicaId = ReplicaId(0);
const BACKUP: ReplicaId = ReplicaId(1);

#[tokio::test(start_paused = true)]
async fn a_new_primary_finds_every_acknowledged_job() {
    let world = World::default();
    let cluster = world.start(Config::default()).await;
    let _latency = cluster.rule(|_, _, _| Verdict::Delay(MILLISECOND));

    let client = cluster.client_at(PRIMARY).unwrap();
    for job in 1..=3 {
        world.add(&client, job).await.unwrap();
    }
    cluster.crash(PRIMARY).await.unwrap();

    sleep(5 * SECOND).await;
    assert_eq!(world.seen().wrongs, [""; 0]);
    assert_eq!(world.seen().started, [1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_restart_of_all_replicas_starts_no_finished_job() {
    let world = World::default();
    let cluster = world.start(Config::default()).await;
    let _latency = cluster.rule(|_, _, _| Verdict::Delay(MILLISECOND));

    let client = cluster.client();
    let mut tickets = Vec::new();
    for job in 0..5000 {
        tickets.push(client.submit(Change::Add(job)).await.unwrap());
    }
    sleep(5 * SECOND).await;
    assert_eq!(world.seen().finished.len(), 5000);

    for id in cluster.ids() {
        cluster.crash(*id).await.unwrap();
    }
    for id in cluster.ids() {
        cluster.restart(*id).await.unwrap();
    }
    sleep(5 * SECOND).await;
    assert_eq!(world.seen().roles, 2);
    assert_eq!(world.seen().started.len(), 5000);
}

/// Replicates one number, and does what a test tells it to.
#[derive(Default, Serialize, Deserialize)]
struct Rate {
    percent: u64,
    #[serde(skip)]
    infos: Vec<&'static str>,
    /// What `handle_continue` submits.
    #[serde(skip)]
    next_percent: u64,
    #[serde(skip)]
    role_changes: u32,
    /// Whether the end of a role has a continuation.
    #[serde(skip)]
    cleans_up: bool,
}

impl StateMachine for Rate {
    type Operation = u64;
    type Reply = ();

    fn handle_commit(&mut self, _: &Commit, percent: u64) {
        self.percent = percent;
    }
}

impl VsrServer for Rate {
    fn handle_continue(&mut self, ctx: &mut Context<Self>) -> Next {
        self.infos.push("continued");
        ctx.request_detached(self.next_percent)
    }

    fn handle_idle(&mut self, _: &mut Context<Self>) -> Next {
        self.infos.push("idle");
        Next::Wait
    }

    fn role_changed(&mut self, is_primary: bool, _: &mut Context<Self>) -> Next {
        self.role_changes += 1;
        if !self.cleans_up {
            return Next::Wait;
        }

        self.infos.push(if is_primary { "began" } else { "ended" });
        if is_primary { Next::Wait } else { Next::Continue }
    }
}

type Script = Box<dyn FnOnce(&mut Rate, ReplyToken<()>, &mut Context<Rate>) -> Next + Send>;

impl HandleCall<Script> for Rate {
    type Answer = ();

    fn handle_call(&mut self, run: Script, from: ReplyToken<()>, ctx: &mut Context<Self>) -> Next {
        run(self, from, ctx)
    }
}

impl HandleInfo<&'static str> for Rate {
    fn handle_info(&mut self, info: &'static str, _: &mut Context<Self>) -> Next {
        self.infos.push(info);
        Next::Wait
    }
}

/// A rate that the next callback submits.
struct Fetched(u64, Next);

impl HandleInfo<Fetched> for Rate {
    fn handle_info(&mut self, Fetched(percent, next): Fetched, _: &mut Context<Self>) -> Next {
        self.next_percent = percent;
        next
    }
}

struct Bank {
    cluster: Cluster<Rate>,
    primary: Handle<Rate>,
    _latency: Rule,
}

impl Bank {
    /// Starts a group whose primary has set the rate to 1 through its role.
    async fn start() -> Self {
        Self::with(Config::default()).await
    }

    async fn with(config: Config) -> Self {
        let builder = Cluster::server_builder(3, Rate::default).config(config).seed(7);
        let cluster = builder.start().await.unwrap();
        let latency = cluster.rule(|_, _, _| Verdict::Delay(MILLISECOND));
        let bank = Self { primary: cluster.handle(PRIMARY).unwrap(), cluster, _latency: latency };

        sleep(SECOND).await;
        bank.set_as_primary(1).await.unwrap();
        bank
    }

    async fn run(&self, script: impl FnOnce(&mut Context<Rate>) + Send + 'static) {
        let script: Script = Box::new(|_, from, ctx| {
            script(ctx);
            from.reply(());
            Next::Wait
        });
        self.primary.server().call(script).await.unwrap();
    }

    async fn set_as_primary(&self, percent: u64) -> Result<(), CallError> {
        let script: Script =
            Box::new(move |_, from, ctx| ctx.as_primary().unwrap().request(percent, from, drop));
        self.primary.server().call_timeout(script, MINUTE).await
    }

    /// Lets the others set the rate to 3 while the primary is cut off, and returns the rate once it is back.
    async fn rate_after_failover(&self) -> u64 {
        let client = self.cluster.client_at(BACKUP).unwrap();
        client.request(3).await.unwrap();
        sleep(MINUTE).await;

        self.cluster.heal();
        sleep(MINUTE).await;
        client.read_linearizable(|rate| rate.percent).await.unwrap()
    }

    async fn infos(&self) -> Vec<&'static str> {
        self.primary.client().read_stale(|rate| rate.infos.clone()).await.unwrap().value
    }
}

#[tokio::test(start_paused = true)]
async fn a_former_primary_does_not_bring_back_an_old_rate() {
    let bank = Bank::start().await;
    bank.cluster.isolate(PRIMARY).unwrap();
    bank.run(|ctx| _ = ctx.as_primary().unwrap().request_detached(2)).await;
    assert_eq!(bank.rate_after_failover().await, 3);
}

#[tokio::test(start_paused = true)]
async fn a_request_of_the_server_itself_outlives_the_role() {
    let bank = Bank::start().await;
    bank.cluster.isolate(PRIMARY).unwrap();
    bank.run(|ctx| _ = ctx.request_detached(2)).await;
    assert_eq!(bank.rate_after_failover().await, 2);
}

#[tokio::test(start_paused = true)]
async fn an_info_of_the_role_and_its_continuation_submit_through_the_role() {
    let bank = Bank::start().await;
    bank.cluster.isolate(PRIMARY).unwrap();
    bank.run(|ctx| ctx.as_primary().unwrap().spawn(async { Fetched(2, Next::Continue) })).await;
    assert_eq!(bank.rate_after_failover().await, 3);
}

#[tokio::test(start_paused = true)]
async fn the_idle_timer_outlives_the_role_whose_info_has_set_it() {
    let bank = Bank::start().await;
    bank.run(|ctx| ctx.as_primary().unwrap().spawn(async { Fetched(2, Next::Idle(MINUTE)) })).await;
    sleep(SECOND).await;
    bank.primary.hand_over(Some(BACKUP)).await.unwrap();

    sleep(5 * MINUTE).await;
    assert_eq!(bank.infos().await, ["idle"]);
}

#[tokio::test(start_paused = true)]
async fn a_primary_that_wakes_up_as_a_backup_forwards_no_request_of_its_role() {
    let bank = Bank::start().await;
    let mute = bank
        .cluster
        .rule(|from, _, _| if from == PRIMARY { Verdict::Drop } else { Verdict::Deliver });
    bank.run(|ctx| _ = ctx.as_primary().unwrap().request_detached(2)).await;

    // It finds the next view and a resent request in one turn, before its role ends.
    bank.cluster.pause(PRIMARY).unwrap();
    let client = bank.cluster.client_at(BACKUP).unwrap();
    client.request(3).await.unwrap();
    drop(mute);
    bank.cluster.resume(PRIMARY).unwrap();

    sleep(MINUTE).await;
    assert_eq!(client.read_linearizable(|rate| rate.percent).await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn the_server_and_its_role_each_get_their_continuation() {
    let bank = Bank::start().await;
    let before = bank.primary.status().protocol.op;
    bank.run(|ctx| {
        ctx.continue_after();
        ctx.as_primary().unwrap().continue_after();
    })
    .await;

    // The server's own session is opened first.
    sleep(SECOND).await;
    assert_eq!(bank.primary.status().protocol.op.0, before.0 + 3);
}

#[tokio::test(start_paused = true)]
async fn the_continuation_of_a_roles_end_comes_before_the_next_role() {
    let bank = Bank::start().await;
    let script: Script = Box::new(|rate, from, _| {
        rate.cleans_up = true;
        from.reply(());
        Next::Wait
    });
    bank.primary.server().call(script).await.unwrap();

    let change = bank.primary.members().now.change().at(BACKUP, "elsewhere:1");
    bank.primary.change(change).await.unwrap();
    sleep(SECOND).await;
    assert_eq!(bank.infos().await, ["ended", "continued", "began"]);
}

#[tokio::test(start_paused = true)]
async fn a_role_that_has_started_nothing_outlasts_a_change_of_members() {
    let cluster = Cluster::servers(3, Rate::default).await.unwrap();
    sleep(SECOND).await;
    cluster.add().await.unwrap();

    let client = cluster.handle(PRIMARY).unwrap().client();
    assert_eq!(client.read_linearizable(|rate| rate.role_changes).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn the_handle_resolves_a_request_of_a_role_that_has_ended() {
    let mut config = Config::default();
    config.client.deadline = 100 * MILLISECOND;
    let bank = Bank::with(config).await;
    bank.cluster.isolate(PRIMARY).unwrap();

    let Err(CallError::Request(error)) = bank.set_as_primary(2).await else { panic!("a reply") };
    sleep(MINUTE).await;
    let resolved = bank.primary.resolve(error.request().unwrap()).await;
    assert!(matches!(resolved, Err(RequestError::RoleEnded { .. })), "{resolved:?}");
}

#[tokio::test(start_paused = true)]
async fn a_caller_learns_that_the_role_has_ended() {
    let bank = Bank::start().await;
    bank.cluster.isolate(PRIMARY).unwrap();

    let error = bank.set_as_primary(2).await.unwrap_err();
    assert!(matches!(error, CallError::Request(RequestError::RoleEnded { .. })), "{error}");
    assert_eq!(error.outcome(), Outcome::Unknown);
    bank.run(|ctx| assert!(ctx.as_primary().is_none())).await;
}

#[tokio::test(start_paused = true)]
async fn the_work_and_the_timers_of_the_role_end_with_it_and_the_others_stay() {
    let bank = Bank::start().await;
    let resource = Arc::new(());
    let held = resource.clone();
    bank.run(move |ctx| {
        ctx.send_after(MINUTE, "timer of the server");
        let primary = ctx.as_primary().unwrap();
        primary.send_after(MILLISECOND, "early timer");
        primary.send_after(MINUTE, "late timer");
        primary.send_interval(MINUTE, "interval");
        primary.spawn(async move {
            sleep(MINUTE).await;
            drop(held);
            "work"
        });
    })
    .await;

    sleep(SECOND).await;
    bank.primary.hand_over(Some(BACKUP)).await.unwrap();
    sleep(SECOND).await;
    assert_eq!(Arc::strong_count(&resource), 1);

    sleep(2 * MINUTE).await;
    assert_eq!(bank.infos().await, ["early timer", "timer of the server"]);
}

#[tokio::test(start_paused = true)]
async fn each_context_cancels_the_timers_of_the_other() {
    let bank = Bank::start().await;
    bank.run(|ctx| {
        let of_server = ctx.send_after(SECOND, "of the server");
        let of_role = ctx.as_primary().unwrap().send_after(SECOND, "of the role");
        assert!(ctx.as_primary().unwrap().cancel(of_server));
        assert!(ctx.cancel(of_role));
    })
    .await;

    sleep(MINUTE).await;
    assert_eq!(bank.infos().await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_waits_behind_a_change_of_members_stays_in_its_view() {
    let bank = Bank::start().await;
    let _slow = bank.cluster.rule(|_, _, _| Verdict::Delay(20 * MILLISECOND));
    let change = bank.primary.members().now.change().at(BACKUP, "elsewhere:1");

    let submit = async {
        sleep(5 * MILLISECOND).await;
        bank.set_as_primary(2).await
    };
    let (changed, submitted) = tokio::join!(bank.primary.change(change), submit);
    changed.unwrap();
    let error = submitted.unwrap_err();
    assert_eq!((error.outcome(), error.is_retryable()), (Outcome::NotExecuted, true), "{error}");

    sleep(MINUTE).await;
    assert_eq!(bank.cluster.client().read_linearizable(|rate| rate.percent).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_first_executes_the_requests_of_the_role() {
    let bank = Bank::start().await;
    bank.run(|ctx| {
        let primary = ctx.as_primary().unwrap();
        (2..=3000).for_each(|percent| _ = primary.request_detached(percent));
    })
    .await;

    bank.primary.shutdown().await.unwrap();
    assert_eq!(bank.cluster.client().read_linearizable(|rate| rate.percent).await, Ok(3000));
}

/// Continues for as long as it has the role.
#[derive(Default, Serialize, Deserialize)]
struct Busy {
    #[serde(skip)]
    has_role: bool,
}

impl StateMachine for Busy {
    type Operation = ();
    type Reply = ();

    fn handle_commit(&mut self, _: &Commit, (): ()) {}
}

impl VsrServer for Busy {
    fn role_changed(&mut self, is_primary: bool, ctx: &mut Context<Self>) -> Next {
        self.has_role = is_primary;
        self.handle_continue(ctx)
    }

    fn handle_continue(&mut self, ctx: &mut Context<Self>) -> Next {
        assert_eq!(ctx.as_primary().is_some(), self.has_role);
        if self.has_role { Next::Continue } else { Next::Wait }
    }
}

#[tokio::test(start_paused = true)]
async fn a_continuation_has_the_role_until_its_end_is_reported() {
    let cluster = Cluster::servers(3, Busy::default).await.unwrap();
    cluster.isolate(PRIMARY).unwrap();

    // No virtual time passes by itself while a server is busy.
    for _ in 0..200 {
        tokio::time::advance(10 * MILLISECOND).await;
    }
    let former = cluster.handle(PRIMARY).unwrap().client().read_stale(|busy| busy.has_role).await;
    assert!(!former.unwrap().value);
}

/// Each role's work holds a lock.
#[derive(Default, Serialize, Deserialize)]
struct Exclusive {
    #[serde(skip)]
    lock: Arc<tokio::sync::Mutex<()>>,
    #[serde(skip)]
    found_it_free: Vec<bool>,
}

impl StateMachine for Exclusive {
    type Operation = ();
    type Reply = ();

    fn handle_commit(&mut self, _: &Commit, (): ()) {}
}

impl VsrServer for Exclusive {
    fn role_changed(&mut self, _: bool, ctx: &mut Context<Self>) -> Next {
        let Some(primary) = ctx.as_primary() else { return Next::Wait };
        let guard = self.lock.clone().try_lock_owned();
        self.found_it_free.push(guard.is_ok());

        primary.spawn(async move {
            let _guard = guard;
            std::future::pending::<()>().await
        });
        Next::Wait
    }
}

impl HandleInfo<()> for Exclusive {
    fn handle_info(&mut self, (): (), _: &mut Context<Self>) -> Next {
        Next::Wait
    }
}

#[tokio::test(start_paused = true)]
async fn the_work_of_a_role_has_exited_when_the_next_role_begins() {
    let cluster = Cluster::servers(3, Exclusive::default).await.unwrap();
    let primary = cluster.handle(PRIMARY).unwrap();
    sleep(SECOND).await;
    primary.change(primary.members().now.change().at(BACKUP, "elsewhere:1")).await.unwrap();

    sleep(MILLISECOND).await;
    let found = primary.client().read_stale(|server| server.found_it_free.clone()).await;
    assert_eq!(found.unwrap().value, [true, true]);
}
