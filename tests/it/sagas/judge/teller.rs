//! Starts sagas from a transaction, and checks that it commits exactly if the workflow key is free.

use super::{code::Job, world::world};
use vsr_actor::actors::{prelude::*, workflows::KeyTaken};

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Teller {
    fees: u64,
}

#[vsr_actor::actor(name = "teller")]
impl Teller {
    #[transaction]
    fn order(&mut self, tx: &mut Transaction<Self>, key: String, job: Job) -> Result<(), KeyTaken> {
        self.fees += 1;
        tx.try_start(key, job)
    }
}

/// Returns whether the transaction has started the saga.
pub(super) async fn try_start(system: &ActorSystem, key: &str, job: Job) -> bool {
    let before = fees(system).await;
    let order = Order { key: key.into(), job };
    let is_started = system.actor::<Teller>("main").invoke(order).await.unwrap().is_ok();

    let is_right = fees(system).await == before + u64::from(is_started);
    world(|world| world.report(!is_right, "a fee does not match its start"));
    is_started
}

pub(super) async fn fees(system: &ActorSystem) -> u64 {
    let (teller, _) = system.actor::<Teller>("main").state().await.unwrap();
    teller.fees
}
