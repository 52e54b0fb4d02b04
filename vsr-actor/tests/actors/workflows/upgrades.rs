//! Rolling upgrades that change the input and the retention of a workflow.

use super::*;
use crate::common::machines::Machines;
use vsr_actor::Handle;

#[derive(Serialize, Deserialize)]
struct OldBooking {
    nights: u64,
}

impl Workflow for OldBooking {
    const NAME: &str = "booking";
    const RETENTION: Duration = Duration::MAX;
    type Signal = ();
    type Output = u64;
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Booking {
    nights: u64,
    /// Declared in `introduced_in`.
    #[serde(default)]
    extra_nights: u64,
    /// Deliberately missing from `introduced_in`.
    #[serde(default)]
    free_nights: u64,
}

impl Workflow for Booking {
    const NAME: &str = "booking";
    const RETENTION: Duration = Duration::from_secs(60);
    type Signal = ();
    /// The number of nights to pay for.
    type Output = u64;

    fn introduced_in(input: &Self) -> u32 {
        u32::from(input.extra_nights > 0)
    }
}

struct Rollout {
    machines: Machines,
    old: [Handle<Actors<Run<OldBooking>>>; 3],
}

impl Rollout {
    /// Returns a group in which only the primary has the old binary, and a client with the new one.
    async fn start() -> (Self, ActorSystem) {
        let mut machines = Machines::new();
        let old = machines.start_all().await;
        let effects = Effects::new().workflow(async |booking: OldBooking, _| Ok(booking.nights));
        tokio::spawn(effects.run(old[0].clone()));
        sleep(SECOND).await;

        let mut rollout = Self { machines, old };
        rollout.upgrade(1).await;
        let system = rollout.upgrade(2).await;
        assert!(rollout.old[0].status().protocol.is_primary);
        (rollout, system)
    }

    async fn upgrade(&mut self, index: usize) -> ActorSystem {
        self.old[index].shutdown().await.unwrap();
        let replica = self.machines.start::<Actors<Run<Booking>, 1>>(self.old[index].id()).await;
        let effects = Effects::new().workflow(async |booking: Booking, _| {
            Ok(booking.nights + booking.extra_nights - booking.free_nights)
        });
        tokio::spawn(effects.run(replica.clone()));
        sleep(SECOND).await;

        ActorSystem::new(replica.client()).with_deadline(60 * SECOND)
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_is_refused_while_the_primary_would_lose_one_of_its_fields() {
    let (mut rollout, system) = Rollout::start().await;
    let flow = system.workflow("key");
    let booking = Booking { nights: 7, extra_nights: 0, free_nights: 2 };
    assert_contains(
        &flow.start(booking).await.unwrap_err().to_string(),
        "does not know its field `Start.free_nights`",
    );

    rollout.upgrade(0).await;
    assert_eq!(flow.start(booking).await, Ok(true));
    assert_eq!(flow.result().await, Ok(Ok(5)));
}

#[tokio::test(start_paused = true)]
async fn a_start_waits_for_the_version_that_introduced_its_input() {
    let (mut rollout, system) = Rollout::start().await;
    let flow = system.workflow("key");
    let mut start =
        std::pin::pin!(flow.start(Booking { nights: 7, extra_nights: 2, free_nights: 0 }));
    timeout(5 * SECOND, &mut start).await.expect_err("the start waits");

    rollout.upgrade(0).await;
    assert_eq!(start.await, Ok(true));
    assert_eq!(flow.result().await, Ok(Ok(9)));
}

#[tokio::test(start_paused = true)]
async fn a_lowered_retention_applies_to_workflows_that_ended_before_the_upgrade() {
    let (mut rollout, system) = Rollout::start().await;
    let flow = ActorSystem::new(rollout.old[0].client()).workflow("key");
    flow.start(OldBooking { nights: 7 }).await.unwrap();
    assert_eq!(flow.result().await, Ok(Ok(7)));

    rollout.upgrade(0).await;
    let flow = system.workflow::<Booking>("key");
    sleep(50 * SECOND).await;
    assert_eq!(flow.result().await, Ok(Ok(7)));

    sleep(15 * SECOND).await;
    assert_eq!(flow.status().await, Ok(None));
}
