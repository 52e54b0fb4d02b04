//! Replays stored journals with new code, before a deploy.

use super::{replay::Replay, runner::NO_CODE, stored::Stored};
use crate::actors::{ActorId, ActorTypes, Actors, Effects};

/// The result of [`Effects::check_workflows`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WorkflowCheck {
    /// The number of workflows that have not ended.
    pub replayed: u64,
    /// Those that would become stuck, each with the reason.
    pub stuck: Vec<(ActorId, String)>,
    /// The number of those that are stuck already, and would stay so.
    pub still_stuck: u64,
    /// What the check cannot prove about the workflows that would continue, such as that a changed message is harmless.
    pub warnings: Vec<(ActorId, String)>,
}

impl Effects {
    /// Replays the journal of every unfinished workflow with the registered code, and runs no step. `actors` is
    /// usually the state that [`Backup::load`](crate::Backup::load) returns.
    ///
    /// # Panics
    /// If the actors are on a disk that fails.
    #[must_use]
    pub fn check_workflows<T: ActorTypes, const VERSION: u32>(
        &self,
        actors: &Actors<T, VERSION>,
    ) -> WorkflowCheck {
        let mut check = WorkflowCheck::default();
        for name in actors.stats().workflows.keys() {
            for key in actors.state.actor_keys(name.into(), None, usize::MAX).expect() {
                let actor = ActorId { key, type_name: name.into() };
                let stored = actors.state.record(&actor).expect().map(|record| Stored::in_record(&record));
                let was_stuck = matches!(&stored, Some(Ok(it)) if it.progress.stuck.is_some());
                let replayed = match (stored, self.workflows.get(name.as_str())) {
                    (Some(Err(failure)), _) => Err(failure.to_string()),
                    (Some(Ok(stored)), code) if stored.progress.is_unfinished() => match code {
                        Some(code) => {
                            Replay::of(code, VERSION, &actor, &stored).map(|replay| replay.warnings())
                        }
                        None => Err(NO_CODE.into()),
                    },
                    _ => continue,
                };

                check.replayed += 1;
                match replayed {
                    Ok(warnings) => {
                        check.warnings.extend(warnings.into_iter().map(|warning| (actor.clone(), warning)))
                    }
                    Err(_) if was_stuck => check.still_stuck += 1,
                    Err(reason) => check.stuck.push((actor, reason)),
                }
            }
        }
        check
    }
}
