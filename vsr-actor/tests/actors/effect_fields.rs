//! An effect with a field that the binary does not know waits for one that does.

use super::{
    fields::{Long, Short, Value, long},
    *,
};
use crate::common::Directory;
use vsr_actor::actors::EffectConfig;

/// Emits its message as an effect.
#[derive(Default, Serialize, Deserialize)]
struct Emitter<T>(std::marker::PhantomData<T>);

#[derive(Serialize, Deserialize)]
#[serde(transparent)]
struct Job<T>(T);

impl<T: Value> Effect for Job<T> {
    const NAME: &str = "job";
    type Actor = Emitter<T>;
    type Output = ();

    fn into_message(self, _: Result<(), GaveUp>) -> Option<Option<T>> {
        Some(None)
    }
}

impl<T: Value> Actor for Emitter<T> {
    const NAME: &str = "emitter";
    type Message = Option<T>;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, value: Option<T>) {
        value.into_iter().for_each(|value| cx.effect(Job(value)));
    }
}

/// Stores an effect, and returns how many are pending after a binary of version 0 without its field has run.
async fn pending_after_a_rollback_from<const VERSION: u32>() -> u64 {
    let directory = Directory::new();
    started::<Actors<Emitter<Short>, 0>>(&directory, false).await.shutdown().await.unwrap();
    let replica = started::<Actors<Emitter<Long>, VERSION>>(&directory, true).await;
    ActorSystem::new(replica.client())
        .actor::<Emitter<Long>>("ada")
        .request(Some(long(1)))
        .await
        .unwrap();
    replica.shutdown().await.unwrap();

    let replica = started::<Actors<Emitter<Short>, 0>>(&directory, false).await;
    let mut config = EffectConfig::default();
    config.attempts_max = Some(3);
    tokio::spawn(
        Effects::new().on_with(config, |_: Job<Short>, _| async { Ok(()) }).run(replica.clone()),
    );
    sleep(600 * SECOND).await;
    ActorSystem::new(replica.client()).stats().await.unwrap().pending_effects
}

#[tokio::test(start_paused = true)]
async fn an_effect_with_an_unknown_field_is_neither_run_nor_given_up() {
    assert_eq!(pending_after_a_rollback_from::<1>().await, 1);
    assert_eq!(pending_after_a_rollback_from::<0>().await, 1, "the version was not raised");
}
