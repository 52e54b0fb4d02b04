//! The result of an effect needs a version that is not active yet.

use crate::{SECOND, V1, V2, group::MixedGroup};
use std::cell::Cell;
use tokio::time::sleep;
use vsr_actor::actors::{ActorLimits, Retry, prelude::*};

thread_local! {
    /// In virtual time, effects run on the test's thread.
    static ATTEMPTS: Cell<u64> = const { Cell::new(0) };
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct OldPayee {
    confirmed: u64,
}

#[vsr_actor::actor(name = "payee")]
impl OldPayee {
    #[message(struct = OldPayOut)]
    fn pay_out(&mut self, _is_declined: bool) {}
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Payee {
    confirmed: u64,
}

#[vsr_actor::actor(name = "payee")]
impl Payee {
    #[message]
    fn pay_out(&mut self, cx: &mut ActorContext<Self>, is_declined: bool) {
        cx.effect(Wire { is_declined });
    }

    #[message(since = 2)]
    fn confirm(&mut self) {
        self.confirmed += 1;
    }
}

#[derive(Serialize, Deserialize)]
struct Wire {
    is_declined: bool,
}

impl Effect for Wire {
    const NAME: &str = "wire";
    type Actor = Payee;
    type Output = ();

    fn into_message(self, _: Result<(), GaveUp>) -> Option<PayeeMessage> {
        Some(Confirm.into())
    }
}

fn effects() -> Effects {
    Effects::new().on(async |wire: Wire, _| {
        ATTEMPTS.set(ATTEMPTS.get() + 1);
        if wire.is_declined { Err(Retry::never("declined").into()) } else { Ok(()) }
    })
}

async fn held_group() -> MixedGroup {
    let mut group = MixedGroup::founded_by(V1).await;
    group.try_out(V2).await;
    group.run_effects(effects);
    group
}

async fn pay_out(group: &MixedGroup, count: u64) {
    for number in 0..count {
        group.actor("ada").invoke(PayOut { is_declined: number % 10 == 9 }).await.unwrap();
    }
    sleep(5 * SECOND).await;
}

async fn assert_all_confirmed(group: &MixedGroup, count: u64) {
    sleep(5 * SECOND).await;
    assert_eq!((ATTEMPTS.get(), group.state::<Payee>("ada").await.confirmed), (count, count));

    let stats = group.system().stats().await.unwrap();
    assert_eq!((stats.pending_effects, stats.failures_total), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn early_results_stop_no_other_effect_and_outlast_a_rollback() {
    let mut group = held_group().await;
    pay_out(&group, 100).await;
    assert_eq!((ATTEMPTS.get(), group.state::<Payee>("ada").await.confirmed), (100, 0));

    group.deploy(V1).await.unwrap();
    group.run_effects(Effects::new);
    let waiting = group.system().effects(None).await.unwrap().remove(0);
    assert_eq!(waiting.name(), "(early-result)");
    group.system().discard_effects(Some(waiting.id)).await.unwrap();
    sleep(5 * SECOND).await;

    group.deploy(V2).await.unwrap();
    group.run_effects(effects);
    assert_all_confirmed(&group, 100).await;
}

#[tokio::test(start_paused = true)]
async fn early_results_beyond_the_limit_wait_in_memory_until_the_activation() {
    let group = held_group().await;
    let mut limits = ActorLimits::default();
    limits.effects_max = 3;
    group.system().set_limits(limits).await.unwrap();

    pay_out(&group, 3).await;
    pay_out(&group, 2).await;
    let effects = group.system().effects(None).await.unwrap();
    assert_eq!(effects.iter().filter(|effect| effect.name() == Wire::NAME).count(), 2);

    group.change(|change| change.version(2)).await;
    assert_all_confirmed(&group, 5).await;
}
