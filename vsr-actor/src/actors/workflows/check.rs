//! Replays stored journals with new code, before a deploy.

use super::{replay::Replay, runner::NO_CODE};
use crate::{
    ReplicaError,
    actors::{
        effects::Effects,
        handler::type_list::ActorTypes,
        machine::Actors,
        model::{ActorId, Encoded},
        workflow_data::stored::Stored,
    },
};
use smol_str::SmolStr;
use std::{collections::BTreeSet, path::Path};

const ENDED: &str = "it has ended, but one that gets as far before the deploy would become stuck";

/// The result of [`Effects::check_workflows`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WorkflowCheck {
    /// The number of workflows that have not ended.
    pub replayed: u64,
    /// Those that would become stuck, each with the reason.
    pub stuck: Vec<(ActorId, String)>,
    /// The number of those that are stuck already, and would stay so. A saga that only awaits an answer is not among them.
    pub still_stuck: u64,
    /// What the check cannot prove about the workflows that would continue, such as that a changed message is harmless.
    /// It also has the ended workflows that the code no longer matches, because the next one to get that far during the
    /// deploy would become stuck.
    pub warnings: Vec<(ActorId, String)>,
}

#[derive(Default)]
struct Findings {
    check: WorkflowCheck,
    /// The ended workflows that the code does not match, each with its version and the reason.
    ended: Vec<(ActorId, u32, String)>,
    /// The types and the versions of the other workflows.
    unfinished: BTreeSet<(SmolStr, u32)>,
}

impl Findings {
    /// An ended workflow matters only while another can have its version, so the guard of an old one may be removed.
    fn finish(mut self, active: u32) -> WorkflowCheck {
        for (actor, version, reason) in self.ended {
            if version >= active || self.unfinished.contains(&(actor.type_name.clone(), version)) {
                self.check.warnings.push((actor, format!("{ENDED}: {reason}")));
            }
        }
        self.check
    }
}

impl Effects {
    /// Replays the journal of every unfinished workflow with the registered code, and runs no step. `actors` is
    /// usually the state that [`Backup::load`](crate::Backup::load) returns.
    ///
    /// It also replays the workflows that have ended and not expired, as far as their [timelines](super::Timeline) have
    /// kept the values.
    ///
    /// # Panics
    /// If the actors are on a disk that fails.
    #[must_use]
    pub fn check_workflows<T: ActorTypes, const VERSION: u32>(
        &self,
        actors: &Actors<T, VERSION>,
    ) -> WorkflowCheck {
        let mut findings = Findings::default();
        actors.visit_workflows(&mut |actor, record| {
            self.check_one(VERSION, actor, record, &mut findings)
        });
        findings.finish(actors.active_version())
    }

    /// Like [`check_workflows`](Self::check_workflows), for a backup that may be larger than the memory. `progress`
    /// gets the bytes that are done, and their total.
    ///
    /// # Errors
    /// Those of [`Backup::load`](crate::Backup::load). If `VERSION` is higher than that of the backup, it also tries the migration of
    /// all actors, decodes the pending effects, and names the first for which that fails.
    pub fn check_backup<T: ActorTypes, const VERSION: u32>(
        &self,
        file: impl AsRef<Path>,
        mut progress: impl FnMut(u64, u64),
    ) -> Result<WorkflowCheck, ReplicaError> {
        let actors = Actors::<T, VERSION>::default();
        self.__declare_to(&actors);

        let mut findings = Findings::default();
        let (_, loaded) =
            actors.visit_backup(file.as_ref(), true, &mut progress, &mut |actor, record| {
                self.check_one(VERSION, actor, record, &mut findings);
            })?;
        Ok(findings.finish(loaded.active_version()))
    }

    fn check_one(&self, version: u32, actor: &ActorId, record: &Encoded, findings: &mut Findings) {
        let stored = Stored::in_record(record);
        // A saga that asks needs matching code once it has its answer.
        let was_stuck = stored.as_ref().is_ok_and(|stored| {
            stored.progress.stuck.is_some() && stored.safeguards.declared.question().is_none()
        });
        let replayed = match (stored, self.workflows.get(actor.type_name())) {
            (Err(failure), _) => Err(failure.to_string()),
            (Ok(stored), code) if !stored.progress.is_unfinished() => {
                let replayed = code.map(|code| Replay::check_ended(code, version, actor, &stored));
                if let Some(Err(reason)) = replayed {
                    findings.ended.push((actor.clone(), stored.progress.version, reason));
                }
                return;
            }
            (Ok(stored), Some(code)) => {
                findings.unfinished.insert((actor.type_name.clone(), stored.progress.version));
                Replay::of(code, version, actor, &stored).map(|replay| replay.warnings())
            }
            (Ok(_), None) => Err(NO_CODE.into()),
        };

        let check = &mut findings.check;
        check.replayed += 1;
        match replayed {
            Ok(warnings) => {
                check.warnings.extend(warnings.into_iter().map(|warning| (actor.clone(), warning)))
            }
            Err(_) if was_stuck => check.still_stuck += 1,
            Err(reason) => check.stuck.push((actor.clone(), reason)),
        }
    }
}
