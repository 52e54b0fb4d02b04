//! The pass that stores every actor in the shape of the active version.

use super::*;
use crate::common::Directory;
use std::ops::RangeInclusive;
use vsr_actor::{ErrorChain, Handle};

/// Version 1 turns euros into cents, and version 2 no longer has that code.
#[derive(Default, Serialize, Deserialize)]
struct Purse(u64);

thread_local! {
    /// The amount for which `upgrade` has a bug, and whether the code was removed. A pass runs on the test's thread.
    static UNLUCKY: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
    static IS_REMOVED: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

impl Actor for Purse {
    const NAME: &str = "purse";
    type Message = u64;
    type Reply = u64;

    fn upgrade(&mut self, versions: RangeInclusive<u32>) {
        assert_ne!(self.0, UNLUCKY.get());
        if versions.contains(&1) && !IS_REMOVED.get() {
            self.0 *= 100;
        }
    }

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, amount: u64) -> u64 {
        self.0 += amount;
        self.0
    }
}

async fn deploy<const VERSION: u32>(
    directory: &Directory,
) -> (Handle<Actors<Purse, VERSION>>, ActorSystem) {
    IS_REMOVED.set(VERSION > 1);
    let replica = started(directory, false).await;
    let system = ActorSystem::new(replica.client());
    (replica, system)
}

/// Stores the amounts from 1 to `count`. A pass visits a hundred of them in a second.
async fn purses(count: u64) -> Directory {
    let directory = Directory::new();
    let (replica, system) = deploy::<0>(&directory).await;
    system.limit(|limits| limits.deliveries_per_tick = 1).await;
    let fill =
        async |euros: u64| system.actor::<Purse>(euros.to_string()).request(euros).await.unwrap();
    futures_util::future::join_all((1..=count).map(fill)).await;
    replica.shutdown().await.unwrap();
    directory
}

async fn assert_that_version_2_is_refused(directory: &Directory) {
    let error = deploy::<2>(directory).await.0.join().await.unwrap_err();
    assert!(ErrorChain(&error).to_string().contains("until the migration has ended"), "{error}");
}

async fn assert_that_version_2_has_cents(directory: &Directory, count: u64) {
    let (replica, system) = deploy::<2>(directory).await;
    assert_eq!(replica.members().now.version, 2);
    for euros in (1..=count).step_by(6) {
        assert_eq!(system.actor::<Purse>(euros.to_string()).request(0).await, Ok(100 * euros));
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_version_waits_for_a_migration_that_was_interrupted() {
    let directory = purses(600).await;
    let (replica, system) = deploy::<1>(&directory).await;
    let progress = system.stats().await.unwrap().migrations.remove(0);
    assert!((1..600).contains(&progress.visited) && progress.total == 600, "{progress:?}");
    replica.shutdown().await.unwrap();
    assert_that_version_2_is_refused(&directory).await;

    let (replica, system) = deploy::<1>(&directory).await;
    system.until(|stats| stats.migrations.is_empty()).await;
    replica.shutdown().await.unwrap();
    assert_that_version_2_has_cents(&directory, 600).await;
}

#[tokio::test(start_paused = true)]
async fn an_actor_whose_upgrade_has_failed_is_named_and_is_migrated_after_a_fix() {
    let directory = purses(20).await;
    let replica: Handle<Actors<Purse, 1>> = started(&directory, true).await;
    let system = ActorSystem::new(replica.client());

    // The trial has passed by now.
    UNLUCKY.set(13);
    replica.change(replica.members().now.change().version(1)).await.unwrap();
    let stats = system.until(|stats| stats.unreadable_values == 1).await;
    assert!(stats.unreadable_reasons[0].contains(r#"purse "13""#), "{stats:?}");
    replica.shutdown().await.unwrap();

    UNLUCKY.set(0);
    assert_that_version_2_is_refused(&directory).await;
    deploy::<1>(&directory).await.0.shutdown().await.unwrap();
    assert_that_version_2_has_cents(&directory, 20).await;
}
