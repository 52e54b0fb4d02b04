//! Runs effects and commits their results.

use super::{
    Attempt, Effects, ForAnotherBinary, Handler,
    scheduler::{Job, Scheduler, kind_of},
};
use crate::{
    Client, ErrorChain, RequestError,
    actors::{
        ActorError, ActorTypes, Actors, EffectStatus, GaveUp,
        connection::{Commits, Connection, READ_INTERVAL, RETRY_DELAY, is_temporary},
        operation::Command,
    },
    observe::AttemptCounters,
    util::{panics::caught_future, timers::after},
};
use bytes::Bytes;
use std::{sync::Arc, time::Duration};
use tokio::{
    select,
    task::JoinSet,
    time::{Instant, sleep, sleep_until, timeout},
};

/// Runs effects until the client has stopped. Dropping the future cancels the attempts in flight.
pub(super) async fn run<T: ActorTypes, const VERSION: u32>(
    effects: &Effects,
    client: Client<Actors<T, VERSION>>,
) {
    let connection: Arc<dyn Connection> = Arc::new(client.clone());
    // A replica that is replaying its log still has effects whose results follow later. The reads below are
    // at or after the claim, which is also the operation that detects a restore.
    if commit(&*connection, Command::Claim, Bytes::new()).await.is_err() {
        return;
    }
    let mut scheduler =
        Scheduler::new(effects.handlers.iter().map(|(kind, (config, _))| (kind.clone(), *config)));
    let (mut commits, mut jobs, origin) = (Commits::new(connection.clone()), JoinSet::new(), Instant::now());
    let counters = Arc::new(AttemptCounters::new());
    loop {
        let started = Instant::now();
        let read =
            |actors: &Actors<T, VERSION>| (actors.state.head.effects.clone(), actors.state.has_results);
        let version = match client.read_after(client.token(), read).await {
            Ok((table, has_results)) => {
                scheduler.update(table, origin.elapsed());
                // Format 1 does not say who wrote an effect, so all count as older than this binary.
                if has_results { VERSION } else { u32::MAX }
            }
            Err(RequestError::Stopped { .. }) => return,
            Err(_) => {
                sleep(RETRY_DELAY).await;
                continue;
            }
        };
        while let Some(job) = scheduler.next_job(origin.elapsed()) {
            let handler = effects.handlers.get(&kind_of(&job.effect)).map(|(_, handler)| handler.clone());
            let (connection, counters) = (connection.clone(), counters.clone());
            jobs.spawn(async move {
                let has_failed = run_job(&job, version, handler, &*connection, &counters).await.inspect_err(|reason| {
                    let (effect, attempt) = (&job.effect, job.attempt);
                    let (name, key, actor) = (effect.name(), effect.id, &effect.actor);
                    tracing::warn!(target: "vsr::actors", name, %key, %actor, attempt, reason, "an effect failed");
                });
                (has_failed.is_err(), job)
            });
        }
        let due = after(origin, scheduler.next_due().unwrap_or(Duration::MAX));
        let mut ended = select! {
            () = commits.next() => None,
            () = sleep_until(due) => None,
            Some(ended) = jobs.join_next() => Some(ended),
        };
        sleep_until(started + READ_INTERVAL).await;
        while let Some(result) = ended.take().or_else(|| jobs.try_join_next()) {
            // A job catches the application's panics, so its task fails only when the runtime shuts down.
            let Ok((has_failed, job)) = result else { return };
            scheduler.end_job(&job, has_failed, origin.elapsed());
        }
    }
}

/// Makes one attempt. Returns an error if the effect must be tried again.
async fn run_job(
    job: &Job,
    version: u32,
    handler: Option<Arc<dyn Handler>>,
    connection: &dyn Connection,
    counters: &AttemptCounters,
) -> Result<(), String> {
    let Job { effect, config, .. } = job;
    let (id, is_discarded) = (effect.id, effect.status == EffectStatus::Discarded);
    let attempted = match &handler {
        _ if is_discarded => Err("an operator has discarded it".into()),
        None => Err("no function is registered for it: add one with `Effects::on`".into()),
        Some(handler) => {
            let attempt = Attempt { key: id.to_string(), actor: effect.actor.clone(), number: job.attempt };
            let (outcome, result) =
                match timeout(config.timeout, caught_future(handler.run(effect, version, attempt))).await {
                    Ok(Ok(Ok(message))) => (&counters.succeeded, Ok(message)),
                    Ok(Ok(Err(error))) if error.is::<ForAnotherBinary>() => {
                        counters.failed.take(1);
                        return Err(error.to_string());
                    }
                    Ok(Ok(Err(error))) => (&counters.failed, Err(ErrorChain(&*error).to_string())),
                    Ok(Err(panic)) => (&counters.panicked, Err(format!("panic: {panic}"))),
                    Err(_) => (&counters.timed_out, Err(format!("no result within {:?}", config.timeout))),
                };
            outcome.take(1);
            result
        }
    };
    let result = match attempted {
        Ok(message) => Ok(message),
        Err(reason) if is_discarded || job.is_last() => {
            let gave_up = GaveUp { reason: reason.chars().take(1000).collect() };
            match handler.and_then(|handler| handler.give_up(&effect.effect, gave_up)) {
                None if !is_discarded => Err(reason),
                message => Ok(message),
            }
        }
        Err(reason) => return Err(reason),
    };
    let reason = match result {
        Ok(message) => {
            let finish = Command::FinishEffect { id, type_name: effect.actor.type_name.clone() };
            match commit(connection, finish.clone(), message.unwrap_or_default()).await {
                Ok(()) => return Ok(()),
                // A discarded effect cannot become failed, so it would be tried forever.
                Err(_) if is_discarded => return commit(connection, finish, Bytes::new()).await,
                Err(error) => format!("its result cannot be committed: {error}"),
            }
        }
        Err(reason) => reason.chars().take(1000).collect(),
    };
    tracing::warn!(target: "vsr::actors", name = effect.name(), key = %id, reason, "an effect waits for an operator");
    commit(connection, Command::FailEffect { id, reason }, Bytes::new()).await
}

/// Repeats a command until it is committed. Executing one of these commands twice is harmless.
async fn commit(connection: &dyn Connection, command: Command, message: Bytes) -> Result<(), String> {
    loop {
        let result: Result<_, ActorError> =
            caught_future(connection.execute(command.clone(), message.clone())).await?;
        match result {
            Err(error) if is_temporary(&error) => sleep(RETRY_DELAY).await,
            result => return result.map(drop).map_err(|error| error.to_string()),
        }
    }
}
