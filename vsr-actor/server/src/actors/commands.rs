//! The commands `actors`, `dead-letters` and `effects`.

use super::{
    json,
    route::{Answer, List, PATH, Request},
};
use crate::{
    AdminClient, Program,
    process::{self, Level},
};
use clap::{Args, Subcommand};
use std::{
    io::{self, Write},
    process::ExitCode,
};
use vsr_actor::actors::Position;

/// Lists or shows the actors of a running group, or changes their limits.
///
/// Any replica answers. It must be on this machine, unless its admin port has TLS and a token. If it requires
/// an admin token, set VSR_ADMIN_TOKEN.
#[derive(Args)]
pub(super) struct ActorsCommand {
    #[command(subcommand)]
    action: ActorsAction,
    #[command(flatten)]
    client: AdminClient,
}

#[derive(Subcommand)]
enum ActorsAction {
    /// Lists the actor types with their counts, or the keys of one type.
    ///
    /// Keys are in no particular order. One with spaces, double quotes or invisible characters is printed as
    /// a JSON string, which `show --quoted` accepts.
    List {
        /// The name of an actor type.
        #[arg(value_name = "TYPE")]
        type_name: Option<String>,
        #[command(flatten)]
        format: Format,
    },
    /// Prints one actor and its timers as JSON.
    Show {
        /// The name of the actor's type.
        #[arg(value_name = "TYPE")]
        type_name: String,
        /// The actor's key. Put -- before a key that starts with a hyphen.
        key: String,
        /// Reads KEY as a JSON string, such as '"line\nbreak"'.
        #[arg(long)]
        quoted: bool,
    },
    /// Prints the limits of the group's actors, after changing those that are given.
    Limits {
        /// A new value, such as queue_max=200000 or idempotency_retention=12h.
        #[arg(value_name = "NAME=VALUE", value_parser = assignment)]
        changes: Vec<(String, String)>,
    },
}

#[derive(Args)]
#[command(about = None, long_about = None)]
struct Format {
    /// Prints one JSON object per line, and shortens nothing.
    #[arg(long)]
    json: bool,
}

fn assignment(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("there is no `=`: write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

pub(super) fn actors(program: &Program, ActorsCommand { action, client }: ActorsCommand) -> ExitCode {
    let request = match action {
        ActorsAction::List { type_name, format: Format { json } } => {
            let list = type_name.map_or(List::Types, |type_name| List::Keys { type_name, after: None });
            Request::List { list, json }
        }
        ActorsAction::Show { type_name, key, quoted } => {
            let Ok(key) = (if quoted { serde_json::from_str(&key) } else { Ok(key) }) else {
                eprintln!("error: the key is not a JSON string: keep its double quotes, or omit --quoted");
                return ExitCode::from(2);
            };
            Request::Show { type_name, key }
        }
        ActorsAction::Limits { changes } => Request::Limits(changes),
    };
    send(program, &client, vec![request])
}

/// Lists, retries or discards the messages whose handlers failed.
///
/// A message from an actor, a timer or an effect becomes a dead letter if its handler panics or exceeds a
/// limit. If the replica requires an admin token, set VSR_ADMIN_TOKEN.
#[derive(Args)]
pub(super) struct DeadLettersCommand {
    #[command(subcommand)]
    action: DeadLettersAction,
    #[command(flatten)]
    client: AdminClient,
}

#[derive(Subcommand)]
enum DeadLettersAction {
    /// Lists the dead letters, the oldest first.
    List(Format),
    /// Queues dead letters for delivery. One that fails again gets a new id.
    Retry(LetterIds),
    /// Deletes dead letters permanently. Neither the sender nor the receiver is notified.
    Discard(LetterIds),
}

#[derive(Args)]
#[group(required = true, multiple = false)]
struct LetterIds {
    /// The ids of dead letters. The command stops at the first one that does not exist.
    #[arg(value_name = "ID")]
    ids: Vec<u64>,
    /// Selects all dead letters.
    #[arg(long)]
    all: bool,
}

pub(super) fn dead_letters(program: &Program, command: DeadLettersCommand) -> ExitCode {
    let requests = match command.action {
        DeadLettersAction::List(Format { json }) => {
            vec![Request::List { list: List::DeadLetters { after: None }, json }]
        }
        DeadLettersAction::Retry(LetterIds { ids, all }) => each(ids, all, Request::RetryDeadLetters),
        DeadLettersAction::Discard(LetterIds { ids, all }) => each(ids, all, Request::DiscardDeadLetters),
    };
    send(program, &command.client, requests)
}

/// Lists, resumes, retries or discards the effects that have no result yet.
///
/// An effect is failed once it is given up, and all effects are held after a restore or a force. If the
/// replica requires an admin token, set VSR_ADMIN_TOKEN.
#[derive(Args)]
pub(super) struct EffectsCommand {
    #[command(subcommand)]
    action: EffectsAction,
    #[command(flatten)]
    client: AdminClient,
}

#[derive(Subcommand)]
enum EffectsAction {
    /// Lists the pending effects, the oldest first.
    List(Format),
    /// Lets effects run again after a restore or a force.
    Resume,
    /// Runs failed effects again, with the same idempotency keys.
    Retry(EffectIds),
    /// Gives up effects permanently. An attempt in flight may still succeed.
    ///
    /// Their actors receive the message that the effect's type has for a failure, if any.
    Discard(EffectIds),
}

#[derive(Args)]
#[group(required = true, multiple = false)]
struct EffectIds {
    /// The ids of effects. The command stops at the first one that it cannot change.
    #[arg(value_name = "ID", value_parser = effect_id)]
    ids: Vec<Position>,
    /// Selects all failed effects, and for discard also all held ones.
    #[arg(long)]
    all: bool,
}

fn effect_id(text: &str) -> Result<Position, &'static str> {
    text.parse().map_err(|_| "not the id of an effect: copy one from the list, such as 9f3a61c2-1200-1")
}

pub(super) fn effects(program: &Program, EffectsCommand { action, client }: EffectsCommand) -> ExitCode {
    let requests = match action {
        EffectsAction::List(Format { json }) => {
            vec![Request::List { list: List::Effects { after: None }, json }]
        }
        EffectsAction::Resume => vec![Request::ResumeEffects],
        EffectsAction::Retry(EffectIds { ids, all }) => each(ids, all, Request::RetryEffects),
        EffectsAction::Discard(EffectIds { ids, all }) => each(ids, all, Request::DiscardEffects),
    };
    send(program, &client, requests)
}

/// Returns a request for each id, or one for all.
fn each<I>(ids: Vec<I>, all: bool, request: fn(Option<I>) -> Request) -> Vec<Request> {
    ids.into_iter().map(Some).chain(all.then_some(None)).map(request).collect()
}

/// Sends the requests in order, and prints all pages of their answers.
fn send(program: &Program, client: &AdminClient, requests: Vec<Request>) -> ExitCode {
    process::run(program, Level::WARN, async {
        let mut last_note = None;
        for request in requests {
            let mut page = Some(request);
            while let Some(request) = page.take() {
                let text = client.call(program, PATH, serde_json::to_string(&request)?).await?;
                let Answer { output, note, next } = serde_json::from_str(&text).map_err(|error| {
                    format!("the answer is invalid ({error}): use the binary that the replica runs")
                })?;
                let is_actor = matches!(request, Request::Show { .. });
                let output = if is_actor { json::indented(&output) + "\n" } else { output };
                last_note = note;
                page = match io::stdout().write_all(output.as_bytes()) {
                    Ok(()) => next,
                    // The reader, such as `head`, wants no more pages. Further changes are still made.
                    Err(error) if error.kind() == io::ErrorKind::BrokenPipe => None,
                    Err(error) => return Err(format!("cannot write to standard output: {error}").into()),
                };
            }
        }
        if let Some(note) = last_note {
            eprintln!("{note}");
        }
        Ok(())
    })
}
