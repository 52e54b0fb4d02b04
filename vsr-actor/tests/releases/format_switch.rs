//! After the switch from format 1, no replica runs a handler on the requests that format 1 has logged.

use crate::{
    SECOND, UNRAISED, V0, V1,
    group::{Binary, Exit, FOUNDERS, MixedGroup},
};
use std::io;
use tokio::{task::JoinSet, time::sleep};
use vsr_actor::{Commit, Frozen, Payload, Snapshot, StateMachine, actors::prelude::*};

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Savings<const HAS_FEE: bool> {
    cents: u64,
}

impl<const HAS_FEE: bool> Actor for Savings<HAS_FEE> {
    const NAME: &str = "savings";
    type Message = u64;
    type Reply = u64;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, deposit: u64) -> u64 {
        let fee = if HAS_FEE { deposit / 10 } else { 0 };
        self.cents += deposit - fee;
        self.cents
    }
}

type Wrapped = Actors<Savings<false>>;

/// Founds a group of format 1, because a plain state machine logs requests instead of results.
#[derive(Default)]
struct Founder(Wrapped);

impl StateMachine for Founder {
    type Operation = <Wrapped as StateMachine>::Operation;
    type Reply = <Wrapped as StateMachine>::Reply;
    const NAMED_SINCE: Option<u32> = Wrapped::NAMED_SINCE;

    fn handle_commit(&mut self, commit: &Commit, operation: Self::Operation) -> Self::Reply {
        self.0.handle_commit(commit, operation)
    }
}

impl Snapshot for Founder {
    fn snapshot(&self) -> Frozen {
        self.0.snapshot()
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<()> {
        self.0.restore(from)
    }

    fn digest(&self) -> Option<u128> {
        self.0.digest()
    }
}

async fn group_of_format_1() -> MixedGroup {
    let mut group = MixedGroup::new();
    let mut tasks = JoinSet::new();
    let mut founders = Vec::new();
    for id in FOUNDERS {
        founders.push(group.launch::<Founder>(id, &mut tasks).await.unwrap());
    }

    // These bytes are the first request of an effect runner in format 1.
    founders[0].client().request(Payload::decode(vec![1, 1].into()).unwrap()).await.unwrap();

    for founder in founders {
        founder.shutdown().await.unwrap();
        group.restart(founder.id(), V0, Exit::Graceful).await.unwrap();
    }
    assert!(group.members().all(|members| !members.now.logs_results()));
    group
}

async fn roll_out(group: &mut MixedGroup, binary: Binary) {
    for id in group.voters {
        group.restart(id, binary, Exit::Graceful).await.unwrap();
        sleep(5 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_joiner_does_not_charge_a_new_fee_on_deposits_from_before_the_switch() {
    let mut group = group_of_format_1().await;
    for _ in 0..50 {
        group.actor::<Savings<false>>("ada").request(100).await.unwrap();
    }

    roll_out(&mut group, V1).await;
    sleep(30 * SECOND).await;
    assert!(
        group.members().any(|members| members.now.logs_results() && members.replaying.is_empty())
    );

    roll_out(&mut group, UNRAISED).await;
    group.admit_joiner(UNRAISED).await;
    assert_eq!(group.actor::<Savings<true>>("ada").request(1).await, Ok(5001));
}
