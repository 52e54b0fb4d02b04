//! Causes troubles at random times. Most of them last until they are drawn again, so that they overlap.

use super::{plan::Plan, verdict::Situations};
use crate::world::{ArchivedGroup, Outage, SECOND, Subject, Weather, keys};
use tokio::time::sleep;
use vsr_actor::{Handle, Membership, ReplicaId};
use vsr_test_support::Random;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Trouble {
    Outage,
    FlakyStore,
    StaleListings,
    Crash,
    /// All replicas crash.
    Blackout,
    /// A replica stops gracefully, and starts again.
    Restart,
    Isolation,
    LossyNetwork,
    NewDisk,
    /// A replica with a new id replaces a member.
    NewMember,
    /// A learner joins or leaves.
    Learner,
    Activation,
    KeyRotation,
}

impl Trouble {
    pub(super) const OF_STORE: &[Self] = &[Self::Outage, Self::FlakyStore, Self::StaleListings];

    pub(super) const OF_GROUP: &[Self] = &[
        Self::Crash,
        Self::Blackout,
        Self::Restart,
        Self::Isolation,
        Self::LossyNetwork,
        Self::NewDisk,
        Self::NewMember,
        Self::Learner,
        Self::Activation,
        Self::KeyRotation,
    ];
}

pub(super) struct Troubles<'a, S: Subject> {
    group: &'a mut ArchivedGroup<S>,
    random: Random,
    /// The lines of the key file.
    keys: Vec<u64>,
    learner: Option<ReplicaId>,
    last_id: ReplicaId,
}

impl<'a, S: Subject> Troubles<'a, S> {
    pub(super) fn new(group: &'a mut ArchivedGroup<S>, random: Random) -> Self {
        let last_id = group.ids().pop().unwrap();
        Self { group, random, keys: Vec::new(), learner: None, last_id }
    }

    /// Starts the group, and returns once the troubles are over. The customers still call.
    pub(super) async fn cause_all(mut self, plan: &Plan) -> Situations {
        let mut caused = Vec::new();
        self.keys.push(plan.first_key);

        if plan.troubles.contains(&Trouble::Activation) {
            self.group.found_in_earlier_release().await;
        }
        // The store may fail before the group has its line.
        if self.random.below(3) == 0 {
            caused.push(plan.troubles[0]);
            self.cause(plan.troubles[0]).await;
        }
        self.group.start_all().await;
        drop(self.group.primary().await);
        self.group.customers.set_active(true);

        for _ in 0..6 + self.random.below(14) {
            let pause = self.random.pick(&[50, 3000, 8000, 15_000]);
            sleep(self.random.millis(pause)).await;

            let trouble = self.random.pick(&plan.troubles);
            caused.push(trouble);
            self.cause(trouble).await;
        }

        sleep(self.random.millis(10_000)).await;
        self.group.weather.send_replace(Weather::default());
        self.heal_group().await;
        caused.iter().map(|trouble| format!("{trouble:?}")).collect()
    }

    async fn cause(&mut self, trouble: Trouble) {
        let victim = self.victim();
        let mut weather = *self.group.weather.borrow();
        let outage = self.random.pick(&[
            Outage::Refusing,
            Outage::Silent,
            Outage::Of(victim),
            Outage::OfAllBut(victim),
        ]);
        let percent = self.random.pick(&[0, 10, 25, 40]);

        match trouble {
            Trouble::Outage => weather.outage = weather.outage.xor(Some(outage)),
            Trouble::FlakyStore => weather.failures = percent,
            Trouble::StaleListings => weather.staleness = SECOND * percent as u32 / 4,
            Trouble::Crash => self.crash_or_start(victim).await,
            Trouble::Blackout => self.black_out().await,
            Trouble::Restart => {
                self.group.stop(victim).await;
                self.group.start(victim).await;
            }
            Trouble::Isolation => self.group.network.damage.send_modify(|damage| {
                damage.isolated = damage.isolated.xor(Some(victim));
            }),
            Trouble::LossyNetwork => {
                self.group.network.damage.send_modify(|damage| damage.losses = percent / 2);
            }
            Trouble::NewDisk => {
                self.heal_group().await;
                self.group.replace_disk(victim).await;
            }
            Trouble::NewMember => self.replace_member(victim).await,
            Trouble::Learner => match self.learner.take() {
                Some(id) => self.remove_learner(id).await,
                None => self.learner = Some(self.add_learner().await),
            },
            Trouble::Activation => self.activate().await,
            Trouble::KeyRotation => self.rotate_keys().await,
        }
        self.group.weather.send_replace(weather);
    }

    /// Returns a voter, which is more often the primary.
    fn victim(&mut self) -> ReplicaId {
        let mut voters = self.group.ids();
        voters.retain(|id| Some(*id) != self.learner);
        let any = self.random.pick(&voters);

        let prefers_primary = self.random.below(2) == 0;
        self.group.last_primary().filter(|_| prefers_primary).map_or(any, Handle::id)
    }

    async fn crash_or_start(&mut self, victim: ReplicaId) {
        if self.group.running().contains(&victim) {
            self.group.crash(victim).await;
        } else {
            self.group.start_all().await;
        }
    }

    async fn black_out(&mut self) {
        for id in self.group.running() {
            self.group.crash(id).await;
        }

        sleep(self.random.millis(3000)).await;
        self.group.start_all().await;
    }

    /// An operator does this before a change of the members. The troubles of the store continue.
    async fn heal_group(&mut self) {
        self.group.network.damage.send_replace(Default::default());
        self.group.start_all().await;
        self.group.change(|change| change, |_| true).await;
    }

    async fn replace_member(&mut self, old: ReplicaId) {
        let new = self.add_learner().await;
        self.group.change(|change| change.instead_of(old, new), |now| !has(now, old)).await;
        self.group.retire(old).await;
    }

    async fn add_learner(&mut self) -> ReplicaId {
        self.heal_group().await;
        self.last_id.0 += 1;
        let id = self.last_id;

        self.group.start_newcomer(id).await;
        self.group.change(|change| change.learner(id, ""), |now| has(now, id)).await;
        id
    }

    async fn remove_learner(&mut self, id: ReplicaId) {
        self.heal_group().await;
        self.group.change(|change| change.without(id), |now| !has(now, id)).await;
        self.group.retire(id).await;
    }

    async fn activate(&mut self) {
        self.heal_group().await;

        let next = S::VERSION.min(self.group.primary().await.members().now.version + 1);
        self.group.change(|change| change.version(next), |now| now.version == next).await;
    }

    /// Takes the next step of a rotation: all replicas learn a new key, and then they use it.
    async fn rotate_keys(&mut self) {
        let newest = *self.keys.iter().max().unwrap();
        if self.keys[0] == newest {
            self.keys.push(newest + 1);
        } else {
            self.keys.rotate_right(1);
        }

        self.group.settings.keys = keys(&self.keys);
        self.group.roll().await;
    }
}

fn has(membership: &Membership, id: ReplicaId) -> bool {
    membership.everybody().any(|member| member.id == id)
}
