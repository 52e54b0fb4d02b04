//! Finishes reads off the replica's task, and those that may run the application's code through the [guard](crate::guard).

use crate::{
    actors::{
        handler::{failed::Failed, sites},
        model::{ActorId, Failure},
        wire::read_result::ReadResult,
    },
    encoding::on_disk::{Answering, ReadError, Reading},
    guard::{Code, Guard, Stopped},
    util::is_paused,
};
use smol_str::SmolStr;
use std::{panic::resume_unwind, sync::Arc};
use tokio::task::spawn_blocking;

type Rest = Box<dyn FnOnce() -> Result<ReadResult, ReadError> + Send>;

/// What a read runs the application's code for.
pub(in crate::actors) struct Subject {
    pub(in crate::actors) type_name: SmolStr,
    /// `None` for a listing.
    pub(in crate::actors) key: Option<SmolStr>,
    /// Empty for a read of states.
    pub(in crate::actors) query: SmolStr,
}

pub(in crate::actors) fn answer(
    reading: Reading<ReadResult>,
    guarded: Option<(Arc<Guard>, Subject)>,
) -> Answering<ReadResult> {
    let rest = match reading {
        Reading::Now(answer) => return Answering::Now(answer),
        Reading::Later(rest) => rest,
    };
    // Unlike the guard's threads, the blocking pool keeps a paused clock from advancing.
    if let Some((guard, subject)) = guarded.filter(|_| !is_paused()) {
        return Answering::Later(Box::pin(run_guarded(rest, guard, subject)));
    }

    let running = spawn_blocking(rest);
    Answering::Later(Box::pin(async move {
        match running.await {
            Ok(answer) => answer,
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            Err(_) => Err(ReadError::Outdated),
        }
    }))
}

async fn run_guarded(
    rest: Rest,
    guard: Arc<Guard>,
    subject: Subject,
) -> Result<ReadResult, ReadError> {
    let Subject { type_name, key, query } = subject;
    let class = sites::named_class(Code::Query, &type_name, &query);
    let turns = guard.turns_at(sites::of_key(class, key.as_deref().unwrap_or_default()));
    // Its client has asked again or given up by then, so a slow query builds no backlog.
    let turn = tokio::time::timeout(guard.culprits.timeout.saturating_mul(2), turns.acquire());
    let _turn = turn.await.map_err(|_| ReadError::Outdated)?;

    let stopped = match guard.spawn(class, rest).await {
        Ok(answer) => return answer,
        Err(stopped) => stopped,
    };

    // A listing names its actor when it is repeated.
    let actor = match key {
        Some(key) => ActorId { key, type_name }.to_string(),
        None => type_name.to_string(),
    };
    tracing::error!(target: "vsr::actors", %actor, %query, reason = %stopped, "a read has failed");

    Ok(ReadResult(Err(match stopped {
        Stopped::At(_, fault) => Failed::from(fault).failure,
        Stopped::NoThread(_) => Failure::overloaded("the limit of threads that hang in this read"),
        Stopped::Panicked(text) => resume_unwind(Box::new(text)),
    })))
}
