//! The network between the replicas, which takes a moment, and can lose messages or cut a replica off.

use std::time::Duration;
use tokio::{
    sync::{mpsc::Receiver, watch},
    time::sleep,
};
use vsr_actor::{Handle, InProcessNetwork, Message, ReplicaId, StateMachine, Transport};
use vsr_test_support::Random;

/// Requests that arrive meanwhile share an entry.
const LATENCY: Duration = Duration::from_millis(1);

const CAPACITY: usize = 1024;

#[derive(Clone, Copy, Default)]
pub(crate) struct Damage {
    pub(crate) isolated: Option<ReplicaId>,
    /// The share of messages that are lost, in percent.
    pub(crate) losses: u64,
}

#[derive(Default)]
pub(crate) struct Network {
    inner: InProcessNetwork,
    pub(crate) damage: watch::Sender<Damage>,
}

impl Network {
    pub(super) fn connect(&self, id: ReplicaId, random: Random) -> (Cable, Receiver<Message>) {
        let (inner, arrived) = self.inner.connect(id, CAPACITY);
        (Cable { id, inner, damage: self.damage.subscribe(), random }, arrived)
    }
}

pub(super) struct Cable {
    id: ReplicaId,
    inner: Box<dyn Transport>,
    damage: watch::Receiver<Damage>,
    random: Random,
}

impl Transport for Cable {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        let Damage { isolated, losses } = *self.damage.borrow();
        let is_cut = isolated == Some(self.id) || isolated == Some(to);
        if !is_cut && self.random.below(100) >= losses {
            self.inner.send_vsr(to, message);
        }
    }
}

pub(super) async fn deliver<M: StateMachine>(mut arrived: Receiver<Message>, replica: Handle<M>) {
    while let Some(first) = arrived.recv().await {
        sleep(LATENCY).await;

        replica.deliver(first);
        while let Ok(next) = arrived.try_recv() {
            replica.deliver(next);
        }
    }
}
