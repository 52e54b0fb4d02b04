//! What operators and actors can do to pending effects, and what they see of them.

use super::{
    effects::{run_beside_each_replica, until_done},
    format_1::founded,
    gateway::Gateway,
    *,
};
use crate::common::network::Network;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use vsr_actor::{
    TraceContext,
    actors::{EffectConfig, EffectStatus},
};

const HOUR: Duration = Duration::from_secs(3600);

async fn ids(system: &ActorSystem) -> Vec<Position> {
    system.effects(None).await.unwrap().iter().map(|it| it.id).collect()
}

#[tokio::test(start_paused = true)]
async fn a_command_ends_only_the_backoff_of_the_effect_that_it_names() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|it| *it = it.backoff(HOUR, HOUR));
    tokio::spawn(effects.run_in(&cluster));
    system.run("ada", [Charge(0), Charge(1), Charge(2)]).await;
    for _ in 0..3 {
        gateway.call().await;
    }
    gateway.assert_quiet().await;
    let ids = ids(&system).await;
    assert_eq!(
        (system.discard_effects(Some(ids[0])).await, system.retry_effects(None).await),
        (Ok(1), Ok(0))
    );
    system.hold_effects(None).await.unwrap();
    assert_eq!(system.discard_effects(None).await, Ok(0), "a hold gives nothing up");
    system.resume_effects().await.unwrap();
    gateway.assert_quiet().await;

    assert_eq!(system.retry_effects(Some(ids[1])).await, Ok(1));
    let call = gateway.call().await;
    assert_eq!((call.number, call.attempt.number), (1, 2));
    gateway.assert_quiet().await;
    assert_eq!(system.notes("ada").await, [GAVE_UP]);
}

#[tokio::test(start_paused = true)]
async fn more_commands_than_the_table_remembers_all_take_effect() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|it| *it = it.backoff(HOUR, HOUR));
    let once = EffectConfig::new().attempts_max(1).backoff(Duration::ZERO, Duration::ZERO);
    tokio::spawn(
        effects.on_with(once, async |_: Letter, _| Err("no such street".into())).run_in(&cluster),
    );
    system.run("ada", [vec![Charge(1)], vec![Mail(1); 300]].concat()).await;
    gateway.call().await;
    system.until(|stats| stats.failed_effects == 300).await;
    assert_eq!(system.discard_effects(None).await, Ok(300));
    system.until(|stats| stats.pending_effects == 1).await;
    gateway.assert_quiet().await;
}

#[tokio::test(start_paused = true)]
async fn a_discard_waits_for_no_hanging_attempt() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|it| *it = it.concurrency(2).timeout(HOUR));
    tokio::spawn(effects.run_in(&cluster));
    system.run("ada", [Charge(0), Charge(1), Charge(2)]).await;
    let (hanging, ids) = ([gateway.call().await, gateway.call().await], ids(&system).await);
    for id in [ids[2], ids[0]] {
        system.discard_effects(Some(id)).await.unwrap();
    }
    gateway.assert_quiet().await;
    assert_eq!(hanging.each_ref().map(|call| call.answer.is_closed()), [true, false]);
    assert_eq!(system.notes("ada").await, [GAVE_UP; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_discarded_effect_stays_until_its_actor_is_notified_or_it_is_deleted() {
    let (cluster, system) = start().await;
    let runner = tokio::spawn(Effects::new().run_in(&cluster));
    system.run("ada", [Charge(0), Charge(1)]).await;
    let ids = ids(&system).await;
    for id in &ids {
        system.discard_effects(Some(*id)).await.unwrap();
    }
    sleep(300 * SECOND).await;
    let effect = system.failing_effects(None).await.unwrap().remove(0);
    assert_eq!((effect.status, effect.progress.attempts), (EffectStatus::Discarded, 0));
    assert!(effect.progress.last_error.unwrap().contains("no function is registered"));

    assert_eq!(
        (system.delete_effect(ids[1]).await, system.delete_effect(ids[1]).await),
        (Ok(true), Ok(false))
    );
    runner.abort();
    tokio::spawn(Gateway::new(|_| ()).1.run_in(&cluster));
    until_done(&system).await;
    assert_eq!(system.notes("ada").await, [GAVE_UP]);
}

/// Its message for the actor contains all of it, and cannot be made for a success.
#[derive(Serialize, Deserialize)]
struct Parcel(String);

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Sender(Vec<usize>);

impl Actor for Sender {
    const NAME: &str = "sender";
    type Message = Result<usize, (String, String)>;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Self::Message) {
        match message {
            Ok(size) => cx.effect(Parcel("x".repeat(size))),
            Err((returned, _)) => self.0.push(returned.len()),
        }
    }
}

impl Effect for Parcel {
    const NAME: &str = "parcel";
    type Actor = Sender;
    type Output = ();

    fn into_message(self, result: Result<(), GaveUp>) -> Option<Result<usize, (String, String)>> {
        Some(Err((self.0, result.expect_err("a bug").reason)))
    }
}

#[tokio::test(start_paused = true)]
async fn a_success_without_a_message_is_not_repeated_and_the_largest_effect_can_be_returned() {
    let cluster = Cluster::in_process(1, Shared::default).await.unwrap();
    let (system, count) = (ActorSystem::new(cluster.client()), Arc::new(AtomicU64::new(0)));
    let counted = count.clone();
    let effects = Effects::new().on(move |_: Parcel, _| {
        counted.fetch_add(1, Relaxed);
        async { Ok(()) }
    });
    tokio::spawn(effects.run_in(&cluster));
    let (sender, size) = (system.actor::<Sender>("ada"), (64 << 10) - 3);
    sender.request(Ok(size)).await.unwrap();
    sleep(300 * SECOND).await;
    let status = system.effects(None).await.unwrap().remove(0).status;
    assert!(
        matches!(&status, EffectStatus::Failed(why) if why.contains("it has succeeded")),
        "{status:?}"
    );
    assert_eq!(count.load(Relaxed), 1);

    system.discard_effects(None).await.unwrap();
    until_done(&system).await;
    assert_eq!(sender.state().await.unwrap().0.0, [size]);
}

#[tokio::test(start_paused = true)]
async fn a_hold_of_one_type_outlasts_a_failover_and_spares_the_others() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|_| ());
    run_beside_each_replica(&effects.on(async |_: Letter, _| Ok(())), &cluster);
    system.hold_effects(Some("payment")).await.unwrap();
    cluster.crash(cluster.primary().await.unwrap()).await.unwrap();
    system.run("ada", [Charge(1), Mail(2)]).await;
    gateway.assert_quiet().await;
    let stats = system.stats().await.unwrap();
    assert_eq!(
        (stats.pending_effects, stats.effects_held, stats.held_effect_types),
        (1, false, vec!["payment".into()])
    );

    system.hold_effects(None).await.unwrap();
    system.resume_effect_type("payment").await.unwrap();
    gateway.assert_quiet().await;
    system.resume_effects().await.unwrap();
    assert_eq!(gateway.call().await.number, 1);
}

#[tokio::test(start_paused = true)]
async fn an_actor_knows_the_key_of_its_effect_and_gets_one_outcome_after_cancelling_it() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|it| *it = it.backoff(HOUR, HOUR));
    tokio::spawn(effects.run_in(&cluster));
    for (key, ends_before, succeeds) in
        [("backoff", true, false), ("fails", false, false), ("succeeds", false, true)]
    {
        system.run(key, [ChargeAndRemember(1)]).await;
        let (call, text) = (gateway.call().await, system.probe(key).state().await.unwrap().0.text);
        assert_eq!(call.attempt.key, text);
        let answer = (!ends_before).then_some(call.answer);
        system.run("another actor", [CancelEffect(text.parse().unwrap())]).await;
        gateway.assert_quiet().await;
        assert_eq!(system.effects(None).await.unwrap()[0].status, EffectStatus::Active);

        system.run(key, [CancelEffect(text.parse().unwrap())]).await;
        gateway.assert_quiet().await;
        answer.filter(|_| succeeds).into_iter().for_each(|answer| answer.send(7).unwrap());
        until_done(&system).await;
        assert_eq!(system.notes(key).await, [if succeeds { 7 } else { GAVE_UP }], "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_notice_of_a_cancelled_effect_waits_for_a_hold_but_for_no_backoff() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|it| *it = it.backoff(HOUR, HOUR));
    let runner = tokio::spawn(effects.clone().run_in(&cluster));
    system.run("ada", [Charge(1)]).await;
    let call = gateway.call().await;
    system.hold_effects(None).await.unwrap();
    system.run("ada", [CancelEffect(call.attempt.key.parse().unwrap())]).await;
    drop(call);
    gateway.assert_quiet().await;
    assert_eq!(system.notes("ada").await, [0; 0]);
    runner.abort();
    tokio::spawn(effects.run_in(&cluster));
    system.resume_effects().await.unwrap();
    until_done(&system).await;
}

#[tokio::test(start_paused = true)]
async fn a_trace_follows_messages_and_effects() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|_| ());
    let trace = TraceContext::new(u128::MAX - 7, 9, TraceContext::SAMPLED).unwrap();
    // Ticks deliver the messages of both calls.
    system.limit(|it| it.deliveries_per_request = 0).await;
    let traced = system.with_trace(trace);
    tokio::join!(
        traced.run("ada", [send("bob", [send("cy", [Charge(1)])])]),
        system.run("dan", [send("bob", [Charge(2)])])
    );
    system.until(|stats| stats.pending_effects == 2).await;
    let remote =
        ActorSystem::remote(Network::new(&cluster, |port| port).connect::<Machine>().await);
    assert_eq!(
        remote.overview("probe", "cy").await.unwrap().effects.first[0].progress.trace,
        Some(trace)
    );
    tokio::spawn(effects.run_in(&cluster));
    let calls = [gateway.call().await, gateway.call().await];
    assert_eq!(
        calls.map(|call| (call.number, call.attempt.trace == Some(trace))),
        [(2, false), (1, true)]
    );
}

#[tokio::test(start_paused = true)]
async fn an_overview_has_all_pending_work_of_one_actor_and_of_no_other() {
    let (_cluster, system) = start().await;
    system.limit(|it| it.effects_max = 120).await;
    for key in ["bob", "ada"] {
        let steps = [vec![Charge(1); 60], (0..70).map(Publish).collect(), vec![send(key, [Panic])]];
        system
            .run(
                key,
                [steps.concat(), vec![SetInterval("daily".into(), 86_400_000, vec![])]].concat(),
            )
            .await;
    }
    system.run("cy", [send("ada", [Charge(2)]), send("ada", [Note(1)])]).await;
    let ada = system.overview("probe", "ada").await.unwrap();
    assert_eq!(ada.actor.unwrap().timers[0].period, Some(24 * HOUR));
    assert_eq!((ada.effects.first.len(), ada.effects.total, ada.dead_letters.total), (50, 60, 1));
    assert!(ada.events.iter().map(|it| it.event.decode::<u64>().unwrap()).eq((20..70).rev()));
    assert!(
        ada.messages
            .first
            .iter()
            .map(|it| it.message.decode::<Vec<Step>>().unwrap())
            .eq([[Charge(2)], [Note(1)]])
    );
    assert!(ada.waits_for.unwrap().contains("\"payment\""));
}

#[tokio::test(start_paused = true)]
async fn format_1_runs_effects_and_refuses_what_release_34a88bf_cannot_decode() {
    let mut machines = founded::<Machine>().await;
    let replicas = machines.start_all::<Machine>().await;
    let (system, (mut gateway, effects)) =
        (ActorSystem::new(replicas[0].client()), Gateway::new(|_| ()));
    system.run("ada", [ChargeAndRemember(1)]).await;
    let before = system.position().await.unwrap();
    replicas.iter().for_each(|replica| _ = tokio::spawn(effects.clone().run(replica.clone())));
    let (first, position) = (gateway.call().await, system.position().await.unwrap());
    assert!(
        first.attempt.key == system.probe("ada").state().await.unwrap().0.text && position > before
    );
    drop(first);
    let second = gateway.call().await;
    assert_eq!(
        (second.attempt.number, system.position().await),
        (2, Ok(position)),
        "no attempt is reported"
    );

    let refusals = [
        system.failure("ada", [CancelEffect(position)]).await.into(),
        system.failure("ada", [SetInterval("t".into(), 1, vec![])]).await.into(),
        system.hold_effects(None).await.unwrap_err(),
    ];
    assert!(
        refusals.iter().all(|it| matches!(it, ActorError::Failed(Failure::NeedsFormat2 { .. }))),
        "{refusals:?}"
    );
}
