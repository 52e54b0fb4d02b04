//! An operator deletes an unfinished saga, and takes its work back by hand. Until then, that work may stand.

use super::{
    code::{APART, Job, ROOT},
    operator,
    world::world,
};
use crate::group::SECOND;
use tokio::time::{sleep, timeout};
use vsr_actor::{
    RequestError,
    actors::{prelude::*, workflows::*},
};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Deletion {
    Nothing,
    OfRoot,
    /// Of the independent child with the last key.
    OfChild,
}
use Deletion::*;

pub(super) fn draw() -> Deletion {
    world(|world| {
        if !world.choices.has_deletions {
            return Nothing;
        }
        world.choices.pick("deletion", &[Nothing, OfRoot, OfChild])
    })
}

/// Adds the deletion to `situations`, if there is such a saga.
pub(super) async fn carry_out(
    system: &ActorSystem,
    deletion: Deletion,
    situations: &mut Vec<String>,
) {
    let (key, situation) = match deletion {
        Nothing => return,
        OfRoot => (last_unfinished(system, |key| key == ROOT).await, "a deleted root"),
        OfChild => (last_unfinished(system, |key| key.ends_with(APART)).await, "a deleted child"),
    };
    if let Some(key) = key {
        delete(system, &key).await;
        situations.push(situation.into());
    }
}

async fn last_unfinished(system: &ActorSystem, is_wanted: fn(&str) -> bool) -> Option<String> {
    let sagas = system.workflows(Job::NAME, None).await.unwrap();
    let unfinished = sagas.into_iter().filter(|saga| saga.ended_at.is_none());
    unfinished.map(|saga| saga.key).filter(|key| is_wanted(key)).max()
}

async fn delete(system: &ActorSystem, key: &str) {
    let saga = system.workflow::<Job>(key);
    let caller = tokio::spawn(async move { saga.result().await });
    world(|world| {
        world.taken_for_failed.remove(key);
        // A parent asks, and a cancellation waits for the answer.
        world.may_ask = true;
        world.may_go_on = true;
    });
    sleep(SECOND / 10).await;

    system.delete_workflow(Job::NAME, key).await.unwrap();
    let answer = timeout(10 * SECOND, caller).await.expect("the wait ends").unwrap();
    // The parent reacts, and the calls in flight arrive.
    sleep(SECOND).await;

    // The saga may have ended just before its deletion, so the books decide whether an error is true.
    let has_work = !operator::work_of(system, key).await.is_empty();
    world(|world| match answer {
        Ok(Ok(_)) => {}
        Ok(Err(_)) => world.report(has_work, "a deleted saga seems to have failed"),
        Err(error) => {
            assert_eq!(error, RequestError::ReplyGone.into());
            let is_misled = world.taken_for_failed.contains(key);
            world.report(is_misled, "takes a deleted child for failed");
            world.deleted.insert(key.into());
        }
    });

    delete_descendants(system, key).await;
    operator::write_off(system, |name| name.starts_with(key)).await;
    world(|world| world.forget_attempts_below(key));
}

/// They run on, and may start further children meanwhile.
async fn delete_descendants(system: &ActorSystem, key: &str) {
    loop {
        let mut sagas = system.workflows(Job::NAME, None).await.unwrap();
        sagas.retain(|saga| saga.key.starts_with(key));
        if sagas.is_empty() {
            return;
        }

        for saga in sagas {
            system.delete_workflow(Job::NAME, &saga.key).await.unwrap();
        }
        sleep(SECOND).await;
    }
}
