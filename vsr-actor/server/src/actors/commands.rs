//! The commands `actors`, `dead-letters` and `effects`.

use super::{
    client::{Format, send, send_after_asking, unquoted},
    erase,
    protocol::{Doomed, List, Question, Request, Search},
    send::{Call, SendFile, Types},
};
use crate::{AdminClient, Program};
use clap::{Args, Subcommand};
use std::{path::PathBuf, process::ExitCode};
use vsr_actor::actors::Position;

/// Lists, finds, shows, calls or deletes the actors of a running group, or changes their limits.
///
/// Any replica answers. It must be on this machine, unless its admin port has TLS and a token. If
/// it requires an admin token, set VSR_ADMIN_TOKEN.
///
/// In JSON, byte strings, UUIDs and 128-bit integers are hexadecimal strings, and a map with
/// compound keys is a list of pairs. For scripts, add --json to a list.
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
    /// The list of types also shows their migrations and problems.
    ///
    /// Keys are in no particular order. One with spaces, double quotes or invisible characters is
    /// printed as a JSON string, which `show --quoted` accepts.
    List {
        /// The name of an actor type.
        #[arg(value_name = "TYPE")]
        type_name: Option<String>,
        #[command(flatten)]
        format: Format,
    },
    /// Prints one actor as JSON: its state, timers, queued messages, dead letters, effects and latest events.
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
    /// Lists the indexes, with the progress of those that are being filled.
    Indexes(Format),
    /// Lists actors in the order of an index.
    Find(Search),
    /// Prints one actor's answer to a query, as JSON.
    Query(Question),
    /// Sends a message to an actor as a call, and prints the reply as JSON. The first message creates the actor.
    ///
    /// With --from, it checks a whole file of messages, counts them, asks, and sends them in order. Each line is an
    /// object such as {"key": "ada", "message": {"Deposit": {"cents": 5}}, "idempotency_key": "import-1"}.
    ///
    /// It prints each line that is refused with an `Err` or that fails, sends the others, and then exits with 1. A
    /// repeat changes nothing twice within `idempotency_retention`, 24 hours by default.
    Send {
        /// The name of the actor's type.
        #[arg(value_name = "TYPE")]
        type_name: String,
        /// The actor's key. Put -- before a key that starts with a hyphen.
        #[arg(required_unless_present = "from")]
        key: Option<String>,
        /// The message as JSON, such as '{"Deposit": {"cents": 5}}' or '{"Close": {}}' for a method, and '"Close"'
        /// for a unit variant.
        #[arg(allow_negative_numbers = true, required_unless_present = "from")]
        message: Option<String>,
        /// A file of JSON lines, or with one JSON array; `-` reads standard input.
        #[arg(long, value_name = "FILE", conflicts_with_all = ["key", "message", "idempotency_key", "quoted"])]
        from: Option<PathBuf>,
        /// Sends the file without asking.
        #[arg(long, requires = "from")]
        yes: bool,
        /// Makes it safe to repeat the command: the message is handled once for this key.
        #[arg(long, value_name = "KEY")]
        idempotency_key: Option<String>,
        /// Reads KEY as a JSON string, such as '"line\nbreak"'.
        #[arg(long)]
        quoted: bool,
    },
    /// Deletes one actor or all of a type permanently, with their timers and dead letters.
    ///
    /// It runs none of their code, so it also removes an actor that cannot be read. Effects and queued messages stay, and
    /// a later message creates its actor again.
    Delete {
        /// The name of the actor type.
        #[arg(value_name = "TYPE")]
        type_name: String,
        /// The actor's key. Put -- before a key that starts with a hyphen.
        #[arg(required_unless_present = "all")]
        key: Option<String>,
        /// Deletes all actors of the type, so that the next version can remove it. It is refused
        /// while workflows of that type run. At a terminal, it counts them and asks.
        #[arg(long, conflicts_with_all = ["key", "quoted"])]
        all: bool,
        #[command(flatten)]
        consent: Consent,
        /// Reads KEY as a JSON string, such as '"line\nbreak"'.
        #[arg(long)]
        quoted: bool,
    },
    /// Removes what was deleted from the files of all replicas now, which otherwise takes a week.
    ///
    /// It waits for the replica that it asks, and the erasure continues if you interrupt it. Events and stored replies keep
    /// their own retention, and backups are not changed.
    Erase {
        /// Begins no erasure, but waits until this replica has finished the last one.
        #[arg(long)]
        follow: bool,
    },
    /// Lets the code run again that was paused after hangs or crashes. `actors list` names it.
    Resume,
    /// Prints the limits of the group's actors, after changing those that are given.
    Limits {
        /// A new value, such as queue_max=200000 or idempotency_retention=12h.
        #[arg(value_name = "NAME=VALUE", value_parser = assignment)]
        changes: Vec<(String, String)>,
    },
}

#[derive(Args)]
#[command(about = None, long_about = None)]
struct Consent {
    /// Does not ask, even at a terminal.
    #[arg(long)]
    yes: bool,
}

impl Consent {
    /// Returns what the operator is asked about.
    fn unless_given(&self, doomed: Option<Doomed>) -> Option<Doomed> {
        doomed.filter(|_| !self.yes)
    }
}

fn assignment(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("there is no `=`: write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

pub(super) fn actors(
    program: &Program,
    types: Types,
    ActorsCommand { action, client }: ActorsCommand,
) -> ExitCode {
    let request = match action {
        ActorsAction::List { type_name, format: Format { json } } => {
            let list =
                type_name.map_or(List::Types, |type_name| List::Keys { type_name, after: None });
            Request::List { list, json }
        }
        ActorsAction::Resume => Request::EndPauses,
        ActorsAction::Show { type_name, key, quoted } => {
            let Some(key) = unquoted(key, quoted) else { return ExitCode::from(2) };
            Request::Show { type_name, key }
        }
        ActorsAction::Send { type_name, from: Some(file), yes, .. } => {
            let command = SendFile { type_name: &type_name, file: &file, is_confirmed: yes };
            return command.run(program, &client, types);
        }
        ActorsAction::Send { type_name, key, message, idempotency_key, quoted, .. } => {
            let (key, message) = key.zip(message).expect("clap requires both without --from");
            let Some(key) = unquoted(key, quoted) else { return ExitCode::from(2) };
            Request::Send(Call { type_name, key, message, idempotency_key })
        }
        ActorsAction::Delete { type_name, key: None, consent, .. } => {
            let doomed = consent.unless_given(Some(Doomed::Actors(type_name.clone())));
            let request = Request::DeleteType { type_name, count: 0 };
            return send_after_asking(program, &client, doomed, vec![request]);
        }
        ActorsAction::Delete { type_name, key: Some(key), quoted, .. } => {
            let Some(key) = unquoted(key, quoted) else { return ExitCode::from(2) };
            Request::DeleteActor { type_name, key }
        }
        ActorsAction::Erase { follow } => return erase::run(program, &client, follow),
        ActorsAction::Indexes(Format { json }) => Request::Indexes { json },
        ActorsAction::Find(search) => Request::Find(search),
        ActorsAction::Query(question) => Request::Query(question),
        ActorsAction::Limits { changes } => Request::Limits(changes),
    };

    send(program, &client, vec![request])
}

/// Lists, retries or discards the messages whose handlers failed.
///
/// A message from an actor, a timer or an effect becomes a dead letter if its handler panics or
/// exceeds a limit, or is a transaction that returns an error. If the replica requires an admin
/// token, set VSR_ADMIN_TOKEN.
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
    /// Deletes dead letters permanently. Neither the sender nor the receiver is notified. One for which a workflow waits
    /// is delivered again instead.
    ///
    /// With --all, at a terminal, it counts them and asks.
    Discard {
        #[command(flatten)]
        letters: LetterIds,
        #[command(flatten)]
        consent: Consent,
    },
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
        DeadLettersAction::Retry(LetterIds { ids, all }) => {
            each(ids, all, Request::RetryDeadLetters)
        }
        DeadLettersAction::Discard { letters: LetterIds { ids, all }, consent } => {
            let doomed = consent.unless_given(all.then_some(Doomed::DeadLetters));
            let requests = each(ids, all, Request::DiscardDeadLetters);
            return send_after_asking(program, &command.client, doomed, requests);
        }
    };
    send(program, &command.client, requests)
}

/// Lists, holds, resumes, retries or discards the effects that have no result yet.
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
    /// Lists the pending effects with their ages, attempts and last errors, the oldest first.
    List {
        /// Lists only the effects of this type.
        #[arg(long = "type", value_name = "NAME")]
        name: Option<String>,
        /// Lists only the effects that are failed, or whose last attempt has failed.
        #[arg(long)]
        failing: bool,
        #[command(flatten)]
        format: Format,
    },
    /// Starts no more attempts until `resume`, also after a restart. Attempts in flight continue.
    ///
    /// Without --type it holds all effects, and discards wait too.
    Hold {
        /// Holds only the effects of this type.
        #[arg(long = "type", value_name = "NAME")]
        name: Option<String>,
    },
    /// Lets held effects run again, also after a restore or a force.
    ///
    /// Without --type it ends every hold.
    Resume {
        /// Resumes only the effects of this type.
        #[arg(long = "type", value_name = "NAME")]
        name: Option<String>,
    },
    /// Runs failed effects again, or ends the backoff of failing ones. They keep their idempotency
    /// keys.
    ///
    /// With --type it also repeats the failed effects of that type, even under `at_most_once`.
    Retry(EffectIds),
    /// Gives up effects permanently. An attempt in flight may still succeed.
    ///
    /// Their actors receive the message that the effect's type has for `GaveUp`, if any. An effect
    /// stays listed until then.
    ///
    /// If the effect is a step, a saga treats its outcome as unknown. A plain workflow gets an
    /// error, and its earlier work stays done, unless it has the deprecated undo actions.
    ///
    /// With --type it gives up all effects of that type, even healthy ones and those in flight. With that or
    /// --all, at a terminal, it counts them and asks.
    Discard {
        #[command(flatten)]
        effects: EffectIds,
        #[command(flatten)]
        consent: Consent,
    },
    /// Removes effects without a message to their actors, such as those of a type that no longer exists. A workflow
    /// that waits for one becomes stuck.
    Delete {
        /// The ids of effects. The command stops at the first one that does not exist.
        #[arg(value_name = "ID", value_parser = effect_id, required = true)]
        ids: Vec<Position>,
    },
}

#[derive(Args)]
#[group(required = true, multiple = false)]
struct EffectIds {
    /// The ids of effects. The command stops at the first one that it cannot change.
    #[arg(value_name = "ID", value_parser = effect_id)]
    ids: Vec<Position>,
    /// Selects all failed effects, and for discard also those that a restore or a force has held.
    #[arg(long)]
    all: bool,
    /// Selects the effects of this type: for retry the failed and failing ones, and for discard all.
    #[arg(long = "type", value_name = "NAME")]
    name: Option<String>,
}

fn effect_id(text: &str) -> Result<Position, &'static str> {
    text.parse()
        .map_err(|_| "not the id of an effect: copy one from the list, such as 9f3a61c2-1200-1")
}

pub(super) fn effects(
    program: &Program,
    EffectsCommand { action, client }: EffectsCommand,
) -> ExitCode {
    let requests = match action {
        // A replica of the first release understands only the first of these two.
        EffectsAction::List { name: None, failing: false, format: Format { json } } => {
            vec![Request::List { list: List::Effects { after: None }, json }]
        }
        EffectsAction::List { name, failing, format: Format { json } } => {
            vec![Request::List { list: List::SomeEffects { after: None, name, failing }, json }]
        }
        EffectsAction::Hold { name } => vec![Request::HoldEffects(name)],
        EffectsAction::Resume { name } => {
            vec![name.map_or(Request::ResumeEffects, Request::ResumeEffectType)]
        }
        EffectsAction::Retry(EffectIds { name: Some(name), .. }) => {
            vec![Request::ChangeEffects { name, discards: false, after: None, count: 0 }]
        }
        EffectsAction::Retry(EffectIds { ids, all, .. }) => each(ids, all, Request::RetryEffects),
        EffectsAction::Discard { effects: EffectIds { ids, all, name }, consent } => {
            let doomed =
                consent.unless_given(ids.is_empty().then(|| Doomed::Effects(name.clone())));
            let requests = match name {
                Some(name) => {
                    vec![Request::ChangeEffects { name, discards: true, after: None, count: 0 }]
                }
                None => each(ids, all, Request::DiscardEffects),
            };
            return send_after_asking(program, &client, doomed, requests);
        }
        EffectsAction::Delete { ids } => ids.into_iter().map(Request::DeleteEffect).collect(),
    };

    send(program, &client, requests)
}

/// Returns a request for each id, or one for all.
fn each<I>(ids: Vec<I>, all: bool, request: fn(Option<I>) -> Request) -> Vec<Request> {
    ids.into_iter().map(Some).chain(all.then_some(None)).map(request).collect()
}
