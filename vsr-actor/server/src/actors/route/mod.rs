//! The admin route behind the actor commands. Requests travel as JSON in the body, so any key is safe.

mod backlog;
mod effects;
mod limits;
mod lists;

use super::{
    effects::check_name,
    find, json,
    protocol::{Answer, INVALID_REQUEST, Outcome, Request, check_type, send::Terms},
    recovery,
    send::{self, Call, Types},
    table, workflows,
};
use crate::{Program, auth::Record};
use std::sync::Arc;
use vsr_actor::{
    ErrorChain,
    actors::{ActorId, ActorSystem, Stats},
};

const NO_LETTER: &str = "does not exist: see `dead-letters list`. One that fails again gets a new id, and \
    one for which a workflow waits is delivered again instead of being discarded";

/// What the route works on.
pub(super) struct Group {
    pub(super) system: ActorSystem,
    /// The names of the effects that have a function.
    pub(super) names: Vec<&'static str>,
    pub(super) types: Types,
    /// How far behind the archive is, if effects wait for it.
    pub(super) archive_delay: Option<std::time::Duration>,
    pub(super) active_version: u32,
}

impl Group {
    fn check_effect_type(&self, stats: &Stats, name: &str) -> Result<(), String> {
        let pending = stats.effect_types.iter().map(|effect| effect.name.as_str());
        let held = stats.held_effect_types.iter().map(String::as_str);
        check_name(name, self.names.iter().copied().chain(pending).chain(held))
    }
}

/// Answers a request. The command puts the binary's name before the commands that an error names.
pub(super) async fn answer(
    program: Program,
    group: Group,
    record: Arc<Record>,
    body: String,
) -> Result<String, String> {
    let request: Request = serde_json::from_str(&body).map_err(|error| {
        format!("{INVALID_REQUEST} ({error}): use the commands of the binary that the replica runs")
    })?;

    record.announce(request.actor());
    let has_summary = request.has_summary();
    let mut answer =
        execute(&group, &record, request).await.map_err(|error| ErrorChain(&*error).to_string())?;

    // A change of several pages has its total on the last one.
    if has_summary
        && answer.next.is_none()
        && let Some(summary) = answer.output.lines().take_while(|line| !line.is_empty()).last()
    {
        record.set_outcome(summary);
    }

    answer.note = answer.note.map(|note| program.message(&note));
    serde_json::to_string(&answer).map_err(|error| error.to_string())
}

async fn execute(group: &Group, record: &Record, request: Request) -> Outcome {
    let system = &group.system;
    let stats = &system.stats().await?;

    match request {
        Request::List { list, json } => lists::page(group, stats, list, json).await,
        Request::Workflows(request) => {
            workflows::route::answer(system, group.types, stats, record, request).await
        }

        Request::Recovery => Ok(recovery::summary(stats).into()),
        Request::Continue { is_confirmed } => {
            recovery::end_holds(system, stats, is_confirmed).await
        }

        Request::Indexes { json } => Ok(find::indexes(stats, json).into()),
        Request::Find(search) => find::page(system, stats, search).await,
        Request::Query(question) => Ok(find::query(system, stats, question).await?.into()),
        Request::Show { type_name, key } => Ok(show(system, stats, &type_name, &key).await?.into()),
        Request::Send(call) => send(group, stats, &call).await,
        Request::SendTerms { type_name } => terms(group, stats, &type_name),
        Request::SendBatch { type_name, lines } => {
            send::batch::send(system, group.types, record, type_name, lines).await
        }

        Request::Count(doomed) => backlog::describe(system, stats, doomed).await,
        Request::DeleteActor { type_name, key } => delete_actor(system, &type_name, &key).await,
        Request::DeleteType { type_name, count } => {
            record.announce_type(&type_name);
            delete_page(system, stats, type_name, count).await
        }
        Request::EndPauses => Ok(format!("ended pauses: {}\n", system.end_pauses().await?).into()),
        Request::Limits(changes) => limits::change(system, stats, &changes).await,

        Request::RetryDeadLetters(id) => {
            announce(record, &backlog::receivers(system, stats, id).await?);
            let count = system.retry_dead_letters(id).await?;
            Ok(changed("queued", "dead letter", id, count, NO_LETTER)?.into())
        }
        Request::DiscardDeadLetters(id) => {
            announce(record, &backlog::receivers(system, stats, id).await?);
            let count = system.discard_dead_letters(id).await?;
            Ok(changed("discarded", "dead letter", id, count, NO_LETTER)?.into())
        }

        Request::HoldEffects(None) => effects::hold_all(system).await,
        Request::HoldEffects(Some(name)) => effects::hold_type(group, stats, &name).await,
        Request::ResumeEffects => effects::resume_all(system, stats).await,
        Request::ResumeEffectType(name) => effects::resume_type(group, stats, name).await,
        Request::RetryEffects(id) => effects::retry(system, stats, record, id).await,
        Request::DiscardEffects(id) => effects::discard(system, stats, record, id).await,
        Request::DeleteEffect(id) => effects::delete(system, stats, record, id).await,
        Request::ChangeEffects { name, discards, after, count } => {
            effects::change_type(group, stats, record, name, discards, after, count).await
        }
    }
}

fn announce<'a>(record: &Record, actors: impl IntoIterator<Item = &'a ActorId>) {
    record.announce(actors.into_iter().map(|actor| (actor.type_name(), actor.key())));
}

fn terms(group: &Group, stats: &Stats, type_name: &str) -> Outcome {
    check_type(stats, type_name)?;
    let terms = Terms {
        message_bytes_max: stats.limits.message_bytes_max,
        idempotency_retention: stats.limits.idempotency_retention,
        active_version: group.active_version,
    };
    Ok(serde_json::to_string(&terms)?.into())
}

async fn send(group: &Group, stats: &Stats, call: &Call) -> Outcome {
    check_type(stats, &call.type_name)?;
    let sending = (group.types.send)(&group.system, call)
        .ok_or("this binary does not have that actor type")??;
    Ok(json::harmless(&sending.await?).into())
}

async fn show(system: &ActorSystem, stats: &Stats, type_name: &str, key: &str) -> Outcome<String> {
    check_type(stats, type_name)?;
    let overview = system.overview(type_name, key).await?;
    let pending = overview.messages.total + overview.dead_letters.total + overview.effects.total;
    if overview.actor.is_some() || !overview.events.is_empty() || pending > 0 {
        return Ok(table::actor(type_name, key, &overview, stats));
    }

    let advice = if key.starts_with('"') {
        "add --quoted if its double quotes are from the list".into()
    } else {
        format!("`actors list {type_name}` lists the keys")
    };
    Err(format!("no actor has this key: {advice}").into())
}

async fn delete_actor(system: &ActorSystem, type_name: &str, key: &str) -> Outcome {
    let count = u64::from(system.delete_actor(type_name, key).await?);
    Ok(changed(
        "deleted",
        "actor",
        Some(json::word(key)),
        count,
        "does not exist: see `actors list`",
    )?
    .into())
}

/// Deletes the next actors of a type, after `before` others.
async fn delete_page(
    system: &ActorSystem,
    stats: &Stats,
    type_name: String,
    before: u64,
) -> Outcome {
    /// A line shows the progress after this many.
    const REPORTED: u64 = 100_000;

    let count = before + system.delete_actors(&type_name).await?;
    if count == 0 {
        check_type(stats, &type_name)?;
    }

    let is_reported = count == before || count / REPORTED > before / REPORTED;
    let output = if is_reported {
        format!("deleted {count} actors and dead letters\n")
    } else {
        String::new()
    };
    let has_effects = stats.effect_types.iter().any(|effects| effects.actor_type == type_name);
    let note = has_effects
        .then(|| "Their pending effects may create them again: see `effects list`.".into());
    Ok(Answer {
        output,
        note,
        next: (count > before).then_some(Request::DeleteType { type_name, count }),
    })
}

/// Describes a change. An id that matched nothing is an error.
fn changed(
    verb: &str,
    noun: &str,
    id: Option<impl ToString>,
    count: u64,
    why: &str,
) -> Outcome<String> {
    match (id.map(|id| id.to_string()), count) {
        (Some(id), 0) => Err(format!("{noun} {id} {why}").into()),
        (Some(id), _) => Ok(format!("{verb} {noun} {id}\n")),
        (None, _) => Ok(total(verb, noun, count)),
    }
}

fn total(verb: &str, noun: &str, count: u64) -> String {
    format!("{verb} {}\n", table::count(count, noun))
}
