//! An operator who does only what the command `recovery` says, apart from the questions.

use super::{
    code::{Job, ROOT, Types},
    group::Group,
    history::{self, Log, Starter},
    teller,
    world::world,
};
use crate::{archived::ArchivedGroup, group::SECOND};
use std::collections::BTreeSet;
use tokio::time::sleep;
use vsr_actor::actors::{Failure, prelude::*, workflows::Workflow as _};

/// When the lost start is repeated.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Repeat {
    DuringHold,
    AfterHold,
}

pub(super) async fn follow_summary(group: &ArchivedGroup<Types>, starter: Starter, job: Job) {
    let system = &group.system;
    let named: BTreeSet<_> =
        world(|world| world.records.unknown.iter().map(|sent| sent.saga.clone()).collect());
    let repeat = world(|world| {
        world.choices.pick_evenly("repeat", &[Repeat::DuringHold, Repeat::AfterHold])
    });

    // Only a saga that exists can be questioned.
    if repeat == Repeat::DuringHold || !named.is_empty() {
        repeat_start(system, starter, job.clone()).await;
    }
    for key in named {
        question(system, &key).await;
    }

    group.end_holds().await;
    sleep(SECOND / 10).await;
    repeat_start(system, starter, job).await;
}

/// Takes the last step of the summary, once the sagas have had some rounds to catch up.
pub(super) async fn resume_held_names(group: &mut ArchivedGroup<Types>, log: &mut Log) {
    // There are no repeats to delete, because all effects here are steps of sagas, and their questions show them.
    let archived = group.summary().await.archived;
    let lists_steps = archived.is_some_and(|archived| !archived.other_effects.is_empty());
    world(|world| world.report(lists_steps, "takes a saga's step for a plain effect"));

    if !group.system.stats().await.unwrap().held_effect_types.is_empty() {
        log.situations.push("a held name".into());
        history::drive(&mut Group::Archived(group), 3, log).await;
        group.system.resume_effects().await.unwrap();
    }
}

/// A repeat is harmless if the restored data has the start.
async fn repeat_start(system: &ActorSystem, starter: Starter, job: Job) {
    match starter {
        Starter::Caller => _ = system.workflow(ROOT).start(job).await.unwrap(),
        Starter::Transaction => {
            teller::try_start(system, ROOT, job).await;
            let fees = teller::fees(system).await;
            world(|world| world.report(fees != 1, "a fee does not match its start"));
        }
    }
}

/// Only its parent can start a child again, so that is questioned in place of a child that does not run.
async fn question(system: &ActorSystem, mut key: &str) {
    loop {
        match system.question_saga(Job::NAME, key).await {
            Ok(asking) if !asking.is_empty() => return,
            Ok(_) | Err(ActorError::Failed(Failure::NoWorkflow)) => {}
            Err(error) => panic!("{error}"),
        }

        let Some((parent, _)) = key.rsplit_once(':') else { return };
        key = parent;
    }
}
