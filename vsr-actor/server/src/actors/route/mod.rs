//! The admin route behind the actor commands. Requests travel as JSON in the body, so any key is safe.

mod effects;
mod limits;
mod lists;

use super::{
    effects::check_name,
    find, json,
    monitor::{held, held_effects},
    protocol::{Answer, Outcome, Request, check_type},
    send::SendJson,
    table, workflows,
};
use crate::Program;
use effects::{change_effects, joined};
use limits::limits;
use lists::page;
use vsr_actor::{
    ErrorChain,
    actors::{ActorSystem, Stats},
};

/// What the route works on.
pub(super) struct Group {
    pub(super) system: ActorSystem,
    /// The names of the effects that have a function.
    pub(super) names: Vec<&'static str>,
    pub(super) send: SendJson,
}

impl Group {
    fn check_effect_type(&self, stats: &Stats, name: &str) -> Result<(), String> {
        let pending = stats.effect_types.iter().map(|effect| effect.name.as_str());
        let held = stats.held_effect_types.iter().map(String::as_str);
        check_name(name, self.names.iter().copied().chain(pending).chain(held))
    }
}

/// Answers a request. The command puts the binary's name before the commands that an error names.
pub(super) async fn answer(program: Program, group: Group, body: String) -> Result<String, String> {
    let request: Request = serde_json::from_str(&body).map_err(|error| {
        format!("the request is invalid ({error}): use the commands of the binary that the replica runs")
    })?;

    let audit = request.audit();
    let subject = match request {
        Request::Workflows(_) => "workflows",
        Request::DeleteActor { .. } | Request::DeleteType { .. } => "actors",
        _ => "effects or dead letters",
    };

    let mut answer = execute(&group, request).await.map_err(|error| ErrorChain(&*error).to_string())?;
    if let Some(command) = audit.filter(|_| answer.next.is_none()) {
        tracing::info!(command, outcome = answer.output.lines().last(), "an operator has changed {subject}");
    }
    answer.note = answer.note.map(|note| program.message(&note));
    serde_json::to_string(&answer).map_err(|error| error.to_string())
}

async fn execute(group: &Group, request: Request) -> Outcome {
    const NO_LETTER: &str = "does not exist: see `dead-letters list`. One that fails again gets a new id, and \
        one for which a workflow waits is delivered again instead of being discarded";
    const NOT_FAILED: &str = "does not exist or has not failed, or it was discarded: see `effects list`";
    const NOT_PENDING: &str = "has ended or does not exist: see `effects list`";

    let system = &group.system;
    let stats = system.stats().await?;
    let held = held(&stats);

    let (output, note) = match request {
        Request::List { list, json } => return page(group, &stats, list, json).await,
        Request::Workflows(request) => {
            return workflows::route::answer(system, group.send, &stats, request).await;
        }
        Request::Indexes { json } => (find::indexes(&stats, json), None),
        Request::Find(search) => return find::page(system, &stats, search).await,
        Request::Query(question) => (find::query(system, &stats, question).await?, None),
        Request::Show { type_name, key } => (show(system, &stats, &type_name, &key).await?, None),
        Request::Send(call) => {
            check_type(&stats, &call.type_name)?;
            let sending = (group.send)(system, &call).ok_or("this binary does not have that actor type")?;
            (json::harmless(&sending.await?), None)
        }
        Request::DeleteActor { type_name, key } => {
            let count = system.delete_actor(&type_name, &key).await?.into();
            (
                changed(
                    "deleted",
                    "actor",
                    Some(json::word(&key)),
                    count,
                    "does not exist: see `actors list`",
                )?,
                None,
            )
        }
        Request::DeleteType { type_name, count } => {
            return delete_page(system, &stats, type_name, count).await;
        }
        Request::Limits(changes) => (limits(system, (stats.limits, stats.disk_limits), changes).await?, None),
        Request::RetryDeadLetters(id) => {
            (changed("queued", "dead letter", id, system.retry_dead_letters(id).await?, NO_LETTER)?, None)
        }
        Request::DiscardDeadLetters(id) => {
            let count = system.discard_dead_letters(id).await?;
            (changed("discarded", "dead letter", id, count, NO_LETTER)?, None)
        }
        Request::ResumeEffects => {
            system.resume_effects().await?;
            let output = if held.is_some() { "resumed the effects\n" } else { "effects are not held\n" };
            let which = held_effects(&stats).filter(|_| !stats.held_effect_types.is_empty());
            (output.into(), which.map(|which| format!("This has ended the hold of {which}.")))
        }
        Request::HoldEffects(name) => {
            name.iter().try_for_each(|name| group.check_effect_type(&stats, name))?;
            system.hold_effects(name.as_deref()).await?;
            let flag = name.as_ref().map(|name| format!(" --type {}", json::word(name))).unwrap_or_default();
            let which = name
                .map_or("all effects".into(), |name| format!("the effects of type {}", json::word(&name)));
            (
                format!("held {which}\n"),
                Some(format!("Attempts in flight continue. `effects resume{flag}` ends the hold.")),
            )
        }
        Request::ResumeEffectType(name) => {
            group.check_effect_type(&stats, &name)?;
            if stats.effects_held {
                return Err("all effects are held: `effects resume` without a type ends that".into());
            }
            system.resume_effect_type(&name).await?;
            let was_held = stats.held_effect_types.contains(&name);
            (if was_held { "resumed the effects\n" } else { "these effects are not held\n" }.into(), None)
        }
        Request::DeleteEffect(id) => (
            changed("deleted", "effect", Some(id), system.delete_effect(id).await?.into(), NOT_PENDING)?,
            None,
        ),
        Request::ChangeEffects { name, discards, after, count } => {
            return change_effects(group, &stats, name, discards, after, count).await;
        }
        Request::RetryEffects(id) => {
            (changed("queued", "effect", id, system.retry_effects(id).await?, NOT_FAILED)?, held)
        }
        Request::DiscardEffects(id) => {
            let steps = workflows::discards::before_discard(system, &stats, id).await?;
            (
                changed("discarded", "effect", id, system.discard_effects(id).await?, NOT_PENDING)?,
                joined(steps, held),
            )
        }
    };
    Ok(Answer { output, note, next: None })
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

/// Deletes the next actors of a type, after `before` others.
async fn delete_page(system: &ActorSystem, stats: &Stats, type_name: String, before: u64) -> Outcome {
    /// A line shows the progress after this many.
    const REPORTED: u64 = 100_000;

    let count = before + system.delete_actors(&type_name).await?;
    if count == 0 {
        check_type(stats, &type_name)?;
    }

    let is_reported = count == before || count / REPORTED > before / REPORTED;
    let output =
        if is_reported { format!("deleted {count} actors and dead letters\n") } else { String::new() };
    let has_effects = stats.effect_types.iter().any(|effects| effects.actor_type == type_name);
    let note = has_effects.then(|| "Their pending effects may create them again: see `effects list`.".into());
    Ok(Answer { output, note, next: (count > before).then_some(Request::DeleteType { type_name, count }) })
}

/// Describes a change. An id that matched nothing is an error.
fn changed(verb: &str, noun: &str, id: Option<impl ToString>, count: u64, why: &str) -> Outcome<String> {
    match (id.map(|id| id.to_string()), count) {
        (Some(id), 0) => Err(format!("{noun} {id} {why}").into()),
        (Some(id), _) => Ok(format!("{verb} {noun} {id}\n")),
        (None, _) => Ok(format!("{verb} {count} {noun}{}\n", if count == 1 { "" } else { "s" })),
    }
}
