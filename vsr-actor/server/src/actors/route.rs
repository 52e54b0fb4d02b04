//! The admin route behind the actor commands. Requests travel as JSON in the body, so any key is safe.

use super::{
    effects::check_name,
    json,
    monitor::{PAUSED, held},
    send::{Call, Sending},
    table::{self, Row},
};
use crate::Program;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::error::Error;
use tokio::task::JoinSet;
use vsr_actor::{
    ErrorChain,
    actors::{ActorLimits, ActorSystem, EffectStatus, Position, Stats},
};

pub(super) const PATH: &str = "/actors";

/// What the route works on.
pub(super) struct Group {
    pub(super) system: ActorSystem,
    /// The names of the effects that have a function.
    pub(super) names: Vec<&'static str>,
    pub(super) send: fn(&ActorSystem, &Call) -> Option<Sending>,
}

impl Group {
    fn check_effect_type(&self, stats: &Stats, name: &str) -> Result<(), String> {
        let pending = stats.effect_types.iter().map(|it| it.name.as_str());
        let held = stats.held_effect_types.iter().map(String::as_str);
        check_name(name, self.names.iter().copied().chain(pending).chain(held))
    }
}

/// In a change, an id of `None` means all.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Request {
    List {
        list: List,
        json: bool,
    },
    Show {
        type_name: String,
        key: String,
    },
    Limits(Vec<(String, String)>),
    RetryDeadLetters(Option<u64>),
    DiscardDeadLetters(Option<u64>),
    ResumeEffects,
    RetryEffects(Option<Position>),
    DiscardEffects(Option<Position>),
    DeleteEffect(Position),
    HoldEffects(Option<String>),
    ResumeEffectType(String),
    /// Retries or discards the effects of one type, one page at a time. `after` has the end of the last page and the
    /// position at the first, and `count` is that of the earlier pages.
    ChangeEffects {
        name: String,
        discards: bool,
        after: Option<(Position, Position)>,
        count: u64,
    },
    Send(Call),
}

impl Request {
    /// Describes a request for the log, unless it only reads or carries the application's data.
    fn audit(&self) -> Option<String> {
        let is_logged =
            !matches!(self, Self::List { .. } | Self::Show { .. } | Self::Limits(_) | Self::Send(_));
        serde_json::to_string(self).ok().filter(|_| is_logged)
    }
}

/// One page of a list.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum List {
    Types,
    Keys { type_name: String, after: Option<String> },
    DeadLetters { after: Option<u64> },
    Effects { after: Option<Position> },
    SomeEffects { after: Option<Position>, name: Option<String>, failing: bool },
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Answer {
    /// The text for standard output.
    pub(super) output: String,
    /// The text for standard error.
    pub(super) note: Option<String>,
    /// The request for the next page.
    pub(super) next: Option<Request>,
}

type Outcome<T = Answer> = Result<T, Box<dyn Error + Send + Sync>>;

/// Answers a request. The command puts the binary's name before the commands that an error names.
pub(super) async fn answer(program: Program, group: Group, body: String) -> Result<String, String> {
    let request: Request = serde_json::from_str(&body).map_err(|error| {
        format!("the request is invalid ({error}): use the commands of the binary that the replica runs")
    })?;
    let audit = request.audit();
    let mut answer = execute(&group, request).await.map_err(|error| ErrorChain(&*error).to_string())?;
    if let Some(command) = audit.filter(|_| answer.next.is_none()) {
        tracing::info!(
            command,
            outcome = answer.output.trim(),
            "an operator has changed effects or dead letters"
        );
    }
    answer.note = answer.note.map(|note| program.message(&note));
    serde_json::to_string(&answer).map_err(|error| error.to_string())
}

async fn execute(group: &Group, request: Request) -> Outcome {
    const NO_LETTER: &str = "does not exist: see `dead-letters list`. One that fails again gets a new id";
    const NOT_FAILED: &str = "does not exist or has not failed: see `effects list`";
    const NOT_PENDING: &str = "has ended or does not exist: see `effects list`";
    let system = &group.system;
    let stats = system.stats().await?;
    let held = held(&stats);
    let (output, note) = match request {
        Request::List { list, json } => return page(group, &stats, list, json).await,
        Request::Show { type_name, key } => {
            check_type(&stats, &type_name)?;
            let it = system.overview(&type_name, &key).await?;
            if it.actor.is_none()
                && it.events.is_empty()
                && it.messages.total + it.dead_letters.total + it.effects.total == 0
            {
                return Err(format!("no actor has this key: `actors list {type_name}` lists the keys").into());
            }
            (table::actor(&type_name, &key, &it, &stats), None)
        }
        Request::Send(call) => {
            check_type(&stats, &call.type_name)?;
            let sending = (group.send)(system, &call).ok_or("this binary does not have that actor type")?;
            (json::harmless(&sending.await?), None)
        }
        Request::Limits(changes) => (limits(system, stats.limits, changes).await?, None),
        Request::RetryDeadLetters(id) => {
            (changed("queued", "dead letter", id, system.retry_dead_letters(id).await?, NO_LETTER)?, None)
        }
        Request::DiscardDeadLetters(id) => {
            let count = system.discard_dead_letters(id).await?;
            (changed("discarded", "dead letter", id, count, NO_LETTER)?, None)
        }
        Request::ResumeEffects => {
            system.resume_effects().await?;
            (if held.is_some() { "resumed the effects\n" } else { "effects are not held\n" }.into(), None)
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
            after.map_or_else(|| group.check_effect_type(&stats, &name), |_| Ok(()))?;
            let head = after.map_or(stats.position, |(_, head)| head);
            let (more, last) =
                change_page(system, &name, discards, (after.map(|(last, _)| last), head)).await?;
            let (count, after) = (count + more, last.map(|last| (last, head)));
            if after.is_some() {
                return Ok(Answer {
                    next: Some(Request::ChangeEffects { name, discards, after, count }),
                    ..Answer::default()
                });
            }
            let warning =
                "This includes effects that had not failed. An attempt in flight may still succeed.";
            let note = (discards && count > 0).then(|| warning.into()).or(held);
            (changed(if discards { "discarded" } else { "queued" }, "effect", None::<u64>, count, "")?, note)
        }
        Request::RetryEffects(id) => {
            (changed("queued", "effect", id, system.retry_effects(id).await?, NOT_FAILED)?, held)
        }
        Request::DiscardEffects(id) => {
            (changed("discarded", "effect", id, system.discard_effects(id).await?, NOT_PENDING)?, held)
        }
    };
    Ok(Answer { output, note, next: None })
}

/// Changes the effects of one type on the page behind `after`. Returns their number, and the end of the page unless
/// it has reached `head`: a busy group always has another page.
async fn change_page(
    system: &ActorSystem,
    name: &str,
    discards: bool,
    (after, head): (Option<Position>, Position),
) -> Outcome<(u64, Option<Position>)> {
    let page = if discards { system.effects(after).await? } else { system.failing_effects(after).await? };
    let chosen =
        page.iter().filter(|it| it.name() == name && it.status != EffectStatus::Discarded && it.id <= head);
    let change = |id| {
        let system = system.clone();
        async move { if discards { system.discard_effects(id).await } else { system.retry_effects(id).await } }
    };
    let counts = chosen.map(|effect| change(Some(effect.id))).collect::<JoinSet<_>>().join_all().await;
    Ok((counts.into_iter().sum::<Result<u64, _>>()?, page.last().map(|it| it.id).filter(|last| *last < head)))
}

/// Describes a change. An id that matched nothing is an error.
fn changed(verb: &str, noun: &str, id: Option<impl ToString>, count: u64, why: &str) -> Outcome<String> {
    match (id.map(|id| id.to_string()), count) {
        (Some(id), 0) => Err(format!("{noun} {id} {why}").into()),
        (Some(id), _) => Ok(format!("{verb} {noun} {id}\n")),
        (None, _) => Ok(format!("{verb} {count} {noun}{}\n", if count == 1 { "" } else { "s" })),
    }
}

fn check_type(stats: &Stats, name: &str) -> Outcome<()> {
    if stats.actors.contains_key(name) {
        return Ok(());
    }
    let known: Vec<_> = stats.actors.keys().map(|name| json::word(name)).collect();
    Err(format!("there is no actor type {}: use one of {}", json::string(name), known.join(", ")).into())
}

async fn page(group: &Group, stats: &Stats, list: List, json: bool) -> Outcome {
    let system = &group.system;
    let (is_first, header, rows, next, warning): (_, _, Vec<Row>, _, _) = match list {
        List::Types => {
            (true, table::TYPE_HEADER, stats.actors.iter().map(table::actor_type).collect(), None, None)
        }
        List::Keys { type_name, after } => {
            check_type(stats, &type_name)?;
            let mut keys = system.list_by_name(&type_name, after.as_deref()).await?;
            let rows = keys.iter().map(|key| table::key(key)).collect();
            let next = keys.pop().map(|last| List::Keys { type_name, after: Some(last) });
            (after.is_none(), &[][..], rows, next, None)
        }
        List::DeadLetters { after } => {
            let letters = system.dead_letters(after).await?;
            let rows = letters.iter().map(table::dead_letter).collect();
            let next = letters.last().map(|last| List::DeadLetters { after: Some(last.id) });
            (
                after.is_none(),
                table::DEAD_LETTER_HEADER,
                rows,
                next,
                stats.deliveries_paused.then(|| PAUSED.into()),
            )
        }
        List::Effects { after } => {
            let effects = system.effects(after).await?;
            let rows = effects.iter().map(|effect| table::effect(effect, stats)).collect();
            let next = effects.last().map(|last| List::Effects { after: Some(last.id) });
            (after.is_none(), table::EFFECT_HEADER, rows, next, held(stats))
        }
        List::SomeEffects { after, name, failing } => {
            if let Some(name) = name.as_ref().filter(|_| after.is_none()) {
                group.check_effect_type(stats, name)?;
            }
            let effects =
                if failing { system.failing_effects(after).await? } else { system.effects(after).await? };
            let chosen =
                effects.iter().filter(|effect| name.as_ref().is_none_or(|name| name == effect.name()));
            let rows = chosen.map(|effect| table::effect(effect, stats)).collect();
            let next = effects.last().map(|last| List::SomeEffects { after: Some(last.id), name, failing });
            (after.is_none(), table::EFFECT_HEADER, rows, next, held(stats))
        }
    };
    let output = if json {
        rows.into_iter().map(|row| row.json + "\n").collect()
    } else {
        let header =
            (is_first && !header.is_empty()).then(|| header.iter().map(|it| it.to_string()).collect());
        table::columns(&header.into_iter().chain(rows.into_iter().map(|row| row.cells)).collect::<Vec<_>>())
    };
    Ok(Answer { output, note: warning, next: next.map(|list| Request::List { list, json }) })
}

/// Applies the changes, if there are any, and returns the table of the limits.
async fn limits(
    system: &ActorSystem,
    limits: ActorLimits,
    changes: Vec<(String, String)>,
) -> Outcome<String> {
    let mut fields = serde_json::to_value(limits)?;
    for (name, text) in &changes {
        let Some(field) = fields.get_mut(name.replace('-', "_")) else {
            return Err(
                format!("there is no limit {}: `actors limits` lists them", json::string(name)).into()
            );
        };
        let invalid = |wanted| format!("{name} cannot be {}: give {wanted}", json::string(text));
        *field = if field.is_number() {
            text.parse::<u64>().map_err(|_| invalid("a whole number"))?.into()
        } else {
            let duration = humantime::parse_duration(text).map_err(|_| invalid("a duration such as 12h"))?;
            humantime::format_duration(duration).to_string().into()
        };
    }
    if !changes.is_empty() {
        system.set_limits(serde_json::from_value(fields.clone())?).await?;
    }
    let line = |(name, value): (&String, &Value)| {
        vec![name.clone(), value.as_str().map_or_else(|| value.to_string(), Into::into)]
    };
    Ok(table::columns(&fields.as_object().into_iter().flatten().map(line).collect::<Vec<_>>()))
}
