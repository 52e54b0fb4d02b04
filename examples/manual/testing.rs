//! The examples of `docs/testing.md`.

use std::{error::Error, time::Duration};
use vsr_server::{
    prelude::*,
    vsr_actor::{Config, LinkSpeed},
};
use vsr_test::{ActorRequest, ActorSimulation};

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Default, Serialize, Deserialize)]
struct Room {
    guests: Vec<String>,
}

#[actor(name = "room", derive(Debug))]
impl Room {
    /// Admits up to two guests, each for an hour.
    #[transaction]
    fn enter(&mut self, tx: &mut Transaction<Self>, guest: String) -> Result<(), String> {
        if self.guests.len() == 2 {
            return Err("the room is full".into());
        }
        self.guests.push(guest.clone());
        tx.set_timer(guest.clone(), HOUR, Leave { guest }.into());
        Ok(())
    }

    #[message]
    fn leave(&mut self, guest: String) {
        self.guests.retain(|other| *other != guest);
    }

    #[message]
    fn hang(&mut self) {
        loop {
            std::thread::park();
        }
    }
}

#[test]
fn a_guest_leaves_after_an_hour() -> Result<(), Box<dyn Error>> {
    let mut room = TestActor::<Room>::new("sauna");
    room.invoke(Enter { guest: "ada".into() })??;
    assert_eq!(room.state().guests, ["ada"]);

    room.advance(HOUR)?;
    assert!(room.state().guests.is_empty());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_guest_outlasts_a_failover() -> Result<(), Box<dyn Error>> {
    let cluster = Cluster::in_process(3, Actors::<Room>::default).await?;
    let room = ActorSystem::new(cluster.client()).actor::<Room>("sauna");
    room.invoke(Enter { guest: "ada".into() }).await??;

    cluster.crash(cluster.primary().await?).await?;
    assert_eq!(room.state().await?.0.guests, ["ada"]);
    Ok(cluster.shutdown().await?)
}

#[tokio::test(start_paused = true)]
async fn a_call_waits_for_a_round_trip_between_replicas() -> Result<(), Box<dyn Error>> {
    let cluster = Cluster::in_process(3, Actors::<Room>::default).await?;
    let room = ActorSystem::new(cluster.client()).actor::<Room>("sauna");
    cluster.set_links(LinkSpeed::megabits(100).delay(Duration::from_millis(40)));

    let start = tokio::time::Instant::now();
    room.invoke(Enter { guest: "ada".into() }).await??;
    assert!(start.elapsed() >= Duration::from_millis(80));
    Ok(cluster.shutdown().await?)
}

#[tokio::test] // without `start_paused`
async fn a_handler_that_hangs_times_out() -> Result<(), Box<dyn Error>> {
    let mut config = Config::default();
    config.handler_timeout = Duration::from_millis(200);
    let cluster = Cluster::builder(1, Actors::<Room>::default).config(config).start().await?;

    let room = ActorSystem::new(cluster.client()).actor::<Room>("sauna");
    let result = room.invoke(Hang).await;
    assert!(matches!(result, Err(ActorError::Failed(Failure::TimedOut { .. }))));
    Ok(cluster.shutdown().await?)
}

#[test]
fn no_fault_overfills_a_room() -> Result<(), vsr_test::Failure> {
    ActorSimulation::new(1, Actors::<Room>::default)
        .workload(|random, _client| {
            let guest = random.pick(&["ada", "bob", "eve"]).into();
            ActorRequest::invoke("sauna", Enter { guest })
        })
        .invariant(|actors| match actors.iter::<Room>().find(|(_, room)| room.guests.len() > 2) {
            Some((key, _)) => Err(format!("{key} is overfull")),
            None => Ok(()),
        })
        .seeds(2)
        .run()?;
    Ok(())
}
