//! Deploys a change without a guard, and adds that guard for each saga that then no longer matches its journal.

use super::{
    code::{Types, effects},
    group::Group,
    world::world,
};
use std::collections::BTreeSet;
use vsr_actor::actors::workflows::WorkflowInfo;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Release {
    #[default]
    First,
    RaisesPrices,
    /// To each operation that can have one.
    AddsCatch,
    /// To each charge.
    AddsVoid,
}
use Release::*;

#[derive(Default)]
pub(super) struct Deploys {
    release: Release,
    /// The sagas that keep the code of the first release.
    guarded: BTreeSet<String>,
    /// The sagas that were asking at the deploy, and that the check has accepted.
    accepted: BTreeSet<String>,
}

impl Deploys {
    pub(super) fn release_for(&self, key: &str) -> Release {
        if self.guarded.contains(key) { First } else { self.release }
    }

    /// The check before the deploy has not seen the journals that a restore brings back.
    pub(super) fn forget_check(&mut self) {
        self.accepted.clear();
    }
}

/// May deploy, unless this history has done so. Adds what that has met to `situations`.
pub(super) async fn draw(group: &mut Group<'_>, situations: &mut Vec<String>) {
    if world(|world| !world.choices.has_deploys || world.deploys.release != First) {
        return;
    }
    let release =
        world(|world| world.choices.pick("deploy", &[First, RaisesPrices, AddsCatch, AddsVoid]));
    if release == First {
        return;
    }

    let stuck = group.system().workflows_needing_operator("job", None).await.unwrap().rows;
    let asking: Vec<_> = stuck.into_iter().filter(|saga| saga.question.is_some()).collect();
    let backup = group.backup().await;
    world(|world| world.deploys.release = release);
    let check = effects().check_backup::<Types, 0>(backup.join("backup"), |_, _| ()).unwrap();
    group.deploy();

    situations.push(format!("{release:?}"));
    situations.extend((!asking.is_empty()).then(|| "a deploy during a question".into()));
    let is_accepted = |saga: &WorkflowInfo| check.stuck.iter().all(|(id, _)| id.key() != saga.key);
    world(|world| {
        world.deploys.accepted =
            asking.into_iter().filter(is_accepted).map(|saga| saga.key).collect();
        // As in a failover, a step may have begun.
        world.may_go_on = true;
    });
}

/// Returns whether `reason` asks for a guard, and adds it.
pub(super) fn guard(key: &str, reason: &str) -> bool {
    if !reason.contains("guard the change") && !reason.contains("the code now") {
        return false;
    }

    world(|world| {
        if world.deploys.accepted.contains(key) || matches!(world.deploys.release, First | AddsVoid)
        {
            world.violations.insert("stuck after a harmless deploy");
        }
        world.deploys.guarded.insert(key.into());
        // The delay may use up a deadline.
        world.may_ask = true;
    });
    true
}
