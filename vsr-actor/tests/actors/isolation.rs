//! A limit that one type or one kind of failure has reached holds up no others.

use super::*;
use vsr_actor::actors::Retry;

/// Counts its messages.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Bystander(u64);

impl Actor for Bystander {
    const NAME: &str = "bystander";
    /// The number of hops to itself.
    type Message = u64;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, hops: u64) {
        self.0 += 1;
        if hops > 0 {
            cx.send::<Self>(cx.key(), hops - 1);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn dead_letters_and_waiting_messages_pause_only_their_type() {
    let cluster = Cluster::in_process(1, Shared::default).await.unwrap();
    let system = ActorSystem::new(cluster.client());
    system.limit(|limits| (limits.dead_letters_max, limits.queue_max) = (1, 10)).await;
    let sends: Vec<_> = (0..60).map(|key| send(&key.to_string(), [Panic])).collect();
    system.run("ada", sends).await;
    sleep(SECOND).await;
    let stats = system.stats().await.unwrap();
    assert_eq!((stats.dead_letters, stats.queued_messages), (11, 49));

    let bystander = system.actor::<Bystander>("bob");
    bystander.request(2).await.unwrap();
    assert_eq!(bystander.state().await.unwrap().0.0, 3);
}

#[tokio::test(start_paused = true)]
async fn an_effect_can_be_replaced_while_its_type_is_full() {
    let (cluster, system) = start().await;
    let pay = async |Payment(number), _| if number == 0 { Err("down".into()) } else { Ok(number) };
    tokio::spawn(Effects::new().on(pay).run_in(&cluster));
    system.limit(|limits| limits.effects_max = 1).await;
    system.run("ada", [Charge(0)]).await;
    let id = system.effects(None).await.unwrap()[0].id;

    let foreign = system.failure("bob", [CancelEffect(id), Charge(1)]).await;
    assert!(matches!(foreign, Failure::Overloaded { .. }), "{foreign}");
    system.run("ada", [timer("replace", 1000, [CancelEffect(id), Charge(7)])]).await;
    system.until(|stats| stats.pending_effects + stats.timers + stats.queued_messages == 0).await;
    assert!(system.notes("ada").await.contains(&7));
}

#[tokio::test(start_paused = true)]
async fn failed_effects_have_ten_times_the_room_of_the_others() {
    let (cluster, system) = start().await;
    tokio::spawn(
        Effects::new().on(async |_: Letter, _| Err(Retry::never("gone").into())).run_in(&cluster),
    );
    system.limit(|limits| limits.effects_max = 1).await;
    for count in 1..=10 {
        system.run("ada", [Mail(count)]).await;
        system.until(|stats| stats.failed_effects == count).await;
    }

    assert!(matches!(system.failure("ada", [Mail(0)]).await, Failure::Overloaded { .. }));
}

#[tokio::test(start_paused = true)]
async fn a_type_is_deleted_with_its_timers_and_dead_letters() {
    let (_cluster, system) = start().await;
    let sends: Vec<_> =
        (0..1500).map(|key| send(&key.to_string(), [timer("t", 3_600_000, [])])).collect();
    system.run("ada", sends).await;
    system.run("ada", [send("ada", [Panic]), send("bob", [Panic])]).await;
    system.actor::<Counter>("ada").request(5).await.unwrap();
    system.until(|stats| stats.dead_letters == 2).await;

    assert_eq!(system.delete_actor("probe", "ada").await, Ok(true));
    assert_eq!(system.delete_actor("probe", "ada").await, Ok(false));
    let mut deleted = 0;
    while let count @ 1.. = system.delete_actors("probe").await.unwrap() {
        deleted += count;
    }

    let stats = system.stats().await.unwrap();
    assert_eq!((deleted, stats.timers, stats.dead_letters), (1501, 0, 0));
    assert_eq!((stats.actors["probe"], stats.actors["counter"]), (0, 1));
}
