//! Answers the requests of the command `workflows`, and of the live page.

use super::{attention, bulk, changes, list, losses, questions, recent, show};
use crate::actors::{
    json,
    protocol::{Outcome, workflows::Request},
    send::Types,
};
use crate::auth::Record;
use vsr_actor::actors::{ActorSystem, Stats};

pub(in crate::actors) async fn answer(
    system: &ActorSystem,
    types: Types,
    stats: &Stats,
    record: &Record,
    request: Request,
) -> Outcome {
    if let Some(name) = request.type_name() {
        check_type(stats, name)?;
    }

    match request {
        Request::Counts { json } => Ok(list::counts(stats, json).into()),
        Request::List { name, after, filter, json } => {
            list::page(system, name, after, filter, json).await
        }
        Request::Attention { json } => attention::report(system, stats, json).await,
        Request::Headline => attention::headline(system, stats).await,
        Request::Show { name, key, json, wide } => {
            let details = show::Details::read(system, &name, &key).await?;
            let output = if json { details.json(&name, stats) } else { details.text(wide) };
            Ok(output.into())
        }
        Request::Change { name, key, change } => {
            changes::change(system, record, &name, &key, change).await
        }
        Request::RetryAll { name, after, count } => {
            changes::retry_page(system, record, name, after, count).await
        }
        Request::ResolveAll { name, note, after, count } => {
            losses::resolve_page(system, record, name, note, after, count).await
        }
        Request::Recent { name, filter, after } => recent::page(system, name, filter, after).await,
        Request::Select { change, after } => bulk::select(system, types, change, after).await,
        Request::SelectKeys { change, keys } => {
            bulk::select_keys(system, types, change, keys).await
        }
        Request::ChangeBatch { change, targets } => {
            bulk::apply(system, types, record, change, targets).await
        }
        Request::Release => questions::release(system, stats).await,
        Request::Signal(message) => changes::signal(system, types, message).await,
        Request::Update { update, message } => {
            changes::update(system, types, stats, &update, message).await
        }
    }
}

fn check_type(stats: &Stats, name: &str) -> Result<(), String> {
    if stats.workflows.contains_key(name) {
        return Ok(());
    }

    let known: Vec<_> = stats.workflows.keys().map(|name| json::word(name)).collect();
    Err(format!(
        "there is no workflow type {}: use one of {}",
        json::string(name),
        known.join(", ")
    ))
}
