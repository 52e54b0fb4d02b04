//! The replica's side of `actors send --from`.

use super::{Call, SendError, Sending, Types};
use crate::{
    actors::{
        protocol::{
            Outcome,
            send::{BATCH_LINES_MAX, Fate, Line},
        },
        table::at_most,
    },
    auth::Record,
};
use futures_util::future::{MaybeDone, maybe_done, poll_immediate, try_join_all};
use std::pin::Pin;
use tokio::task::spawn_blocking;
use vsr_actor::{
    ErrorChain, RequestError,
    actors::{ActorError, ActorSystem, Failure},
};

/// An `Err` may be as large as an actor, and one answer may have a thousand.
const REFUSAL_CHARS_MAX: usize = 1000;

/// Sends the lines in their order, and answers with the fate of each.
pub(in crate::actors) async fn send(
    system: &ActorSystem,
    types: Types,
    record: &Record,
    type_name: String,
    lines: Vec<Line>,
) -> Outcome {
    if lines.len() > BATCH_LINES_MAX {
        return Err(format!("a batch has at most {BATCH_LINES_MAX} lines").into());
    }

    let stored = lines
        .iter()
        .map(|line| system.has_stored_reply(&type_name, &line.key, &line.idempotency_key));
    let are_repeats = try_join_all(stored).await?;

    let keys = Vec::from_iter(lines.iter().map(|line| line.key.clone()));
    let sendings = prepare(system.clone(), types, type_name.clone(), lines).await?;
    record.announce(keys.iter().map(|key| (type_name.as_str(), key.as_str())));

    // The first poll queues a request, and the group executes those of one client in that order.
    let mut sendings = Vec::from_iter(sendings.into_iter().map(maybe_done));
    for sending in &mut sendings {
        poll_immediate(sending).await;
    }

    let mut fates = Vec::new();
    for (sending, is_repeat) in sendings.into_iter().zip(are_repeats) {
        fates.push(match fate(finish(sending).await) {
            Fate::Handled if is_repeat => Fate::Repeated,
            other => other,
        });
    }
    Ok(serde_json::to_string(&fates)?.into())
}

/// Parses on another thread, because a large batch would delay the replica's heartbeats.
async fn prepare(
    system: ActorSystem,
    types: Types,
    type_name: String,
    lines: Vec<Line>,
) -> Outcome<Vec<Sending>> {
    let prepare_one = move |Line { number, key, message, idempotency_key }| {
        let idempotency_key = Some(idempotency_key);
        let call = Call { type_name: type_name.clone(), key, message, idempotency_key };
        let parsed =
            (types.send)(&system, &call).ok_or("this binary does not have that actor type")?;
        parsed.map_err(|reason| {
            format!("line {number} does not fit the replica's binary, so use that one: {reason}")
        })
    };

    let prepare_all = move || lines.into_iter().map(prepare_one).collect::<Result<_, String>>();
    Ok(spawn_blocking(prepare_all).await??)
}

async fn finish(mut sending: MaybeDone<Sending>) -> Result<String, SendError> {
    (&mut sending).await;
    Pin::new(&mut sending).take_output().expect("it was awaited")
}

fn fate(outcome: Result<String, SendError>) -> Fate {
    match outcome {
        Ok(reply) | Err(SendError::Reply { start: reply, .. }) => {
            refusal_in(&reply).map_or(Fate::Handled, Fate::Refused)
        }
        Err(SendError::Call(error)) if is_temporary(&error) => {
            let reason = ErrorChain(&error).to_string();
            let is_certain = error.outcome() == vsr_actor::Outcome::NotExecuted;
            if is_certain { Fate::Postponed(reason) } else { Fate::Unknown(reason) }
        }
        Err(error) => Fate::Failed(error.to_string()),
    }
}

/// Returns the `Err` of a reply that is a `Result`.
fn refusal_in(reply: &str) -> Option<String> {
    let value = reply.strip_prefix(r#"{"Err":"#)?;
    Some(at_most(value.strip_suffix('}').unwrap_or(value), REFUSAL_CHARS_MAX))
}

fn is_temporary(error: &ActorError) -> bool {
    match error {
        ActorError::Request(error) => !matches!(error, RequestError::TooLarge { .. }),
        ActorError::Failed(failure) => matches!(failure, Failure::Overloaded { .. }),
        _ => false,
    }
}
