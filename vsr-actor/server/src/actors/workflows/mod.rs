//! The command `workflows`.

mod attention;
mod bulk;
mod changes;
mod check;
pub(super) mod discards;
mod list;
mod losses;
mod one_or_many;
mod questions;
mod recent;
pub(super) mod route;
pub(super) mod rows;
mod show;
mod wide;

use super::{
    client::{Format, send, unquoted},
    protocol::{
        Request as ActorRequest,
        bulk::BulkAction,
        filter::Filter,
        workflows::{Change, Message, Request},
    },
};
use crate::{
    AdminClient, Program,
    command_line::{Command, MakeEffects},
    machine::App,
    settings::Layer,
};
use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};
use one_or_many::{Addressees, AnswerArguments, Listed, OneOrMany, SignalArguments};
use std::{
    io::{self, IsTerminal},
    path::PathBuf,
    process::ExitCode,
};
use vsr_actor::actors::{Actor, ActorTypes, VisitActor};

/// Lists, shows, signals, updates or repairs workflows, or checks new code against a backup.
///
/// If the replica requires an admin token, set VSR_ADMIN_TOKEN.
///
/// With filters, `answer`, `cancel`, `question` and `signal` change only the workflows that they have counted.
/// Each is checked again just before its change, and is skipped if it no longer matches the
/// filters. --keys-from works like a filter, and also limits `retry` and `resolve` to part of what --all takes.
#[derive(Args)]
struct WorkflowsCommand<S: Args> {
    #[command(subcommand)]
    action: Action<S>,
    #[command(flatten)]
    client: AdminClient,
}

#[derive(Subcommand)]
enum Action<S: Args> {
    /// Prints the workflows that need an operator, the oldest first, and the failing steps by their
    /// errors.
    ///
    /// It reads an index, so it is cheap.
    Attention(Format),
    /// Counts the workflows of each type by status, or lists those that a type or a filter selects.
    ///
    /// A list reads all workflows of its type, unless it selects only stuck ones. On a terminal or
    /// with --wide, it prints more columns, and holds all rows in memory to sort them. Use --json
    /// in scripts, which always has all fields.
    List {
        /// The name of a type of workflow.
        #[arg(value_name = "TYPE")]
        name: Option<String>,
        #[command(flatten)]
        filter: Filter,
        #[command(flatten)]
        layout: Layout,
    },
    /// Prints the operations of one workflow, with their attempts and errors.
    ///
    /// It also prints the workflow's input and state.
    ///
    /// Each row has one of these statuses:
    ///
    /// pending: The operation is in flight.
    ///
    /// done: The operation was done, according to its receiver or to an operator. Outside a saga,
    /// any answer counts, even an `Err`.
    ///
    /// failed: The operation was refused or has failed, or an operator has answered `not-done`.
    ///
    /// unknown: The operation has ended without an answer. It may have been done.
    ///
    /// ended: A wait for a signal or a condition is over, with or without it. In JSON, this is
    /// `done` with `"ended_wait":true`.
    ///
    /// dropped: The workflow has given up a sleep or a question.
    ///
    /// open, answered: The row is a saga's question.
    ///
    /// After the workflow's end, about the last hundred operations remain, with values of up to 128
    /// bytes.
    Show {
        #[command(flatten)]
        workflow: One,
        #[command(flatten)]
        layout: Layout,
    },
    /// Asks a workflow to stop, and a saga to undo its work. Steps that have begun finish first,
    /// unless they make it stuck.
    ///
    /// The earlier work of a plain workflow stays done, unless it has the deprecated undo actions.
    ///
    /// With a workflow key, it gives up any step that makes the workflow stuck, although that step
    /// may have succeeded. If the code does not match the journal, the cancellation waits until
    /// that is fixed.
    ///
    /// With filters in place of the key, it counts the workflows, asks, and cancels them all:
    /// `cancel [TYPE] --older-than 2h`. It skips a workflow that has ended, has committed or was
    /// cancelled before. An interrupted command is safe to repeat, because a workflow accepts one
    /// cancellation.
    ///
    /// With filters, it gives up no step that may have succeeded. If such a step makes a workflow
    /// stuck, cancel that workflow by its key.
    Cancel(Addressees),
    /// Continues a stuck workflow now, runs its failed undo actions again, or ends the backoff of its steps.
    Retry {
        /// The name of the workflow's type.
        #[arg(value_name = "TYPE")]
        name: String,
        /// The workflow's key. Put -- before a key that starts with a hyphen.
        #[arg(required_unless_present_any = ["all", "keys_from"], conflicts_with = "keys_from")]
        key: Option<String>,
        /// Reads KEY as a JSON string, such as '"line\nbreak"'.
        #[arg(long)]
        quoted: bool,
        /// Selects all workflows of the type that are stuck, or whose undo action has failed, unless they need a decision.
        #[arg(long, conflicts_with_all = ["key", "keys_from"])]
        all: bool,
        #[command(flatten)]
        listed: Listed,
    },
    /// Ends a workflow whose undo has failed or is stuck, or clears a possible loss, after you have
    /// done the rest by hand.
    ///
    /// It does not end a saga that asks a question: use `workflows answer` for that.
    Resolve {
        /// The name of the workflow's type.
        #[arg(value_name = "TYPE")]
        name: String,
        /// The workflow's key. Put -- before a key that starts with a hyphen.
        #[arg(required_unless_present_any = ["all", "keys_from"], conflicts_with = "keys_from")]
        key: Option<String>,
        /// Reads KEY as a JSON string, such as '"line\nbreak"'.
        #[arg(long)]
        quoted: bool,
        /// Clears all possible losses of the type, and prints each with its reason. It ends no workflow.
        #[arg(long, conflicts_with_all = ["key", "keys_from"])]
        all: bool,
        #[command(flatten)]
        listed: Listed,
        /// What you have done. The timeline keeps it.
        #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
        note: String,
    },
    /// Answers the question of a saga. An answer that is invalid or repeated changes nothing.
    ///
    /// With filters in place of the key and the number, it counts the sagas, asks, and retries them
    /// all: `answer [TYPE] retry --status stuck`. After a restore from an archive, `answer [TYPE] catch-up
    /// --status stuck` works the same way. No other answer works with filters.
    ///
    /// With filters, it skips a saga that asks no question, or whose question has changed since it
    /// was counted. It fails if it must skip all that ask. `retry` also skips a saga whose step key is past its lifetime, that asks about a
    /// child with an unknown outcome, or that asks after a restore. An interrupted command is safe
    /// to repeat, because each answer names its question.
    ///
    /// An answer with an old number is refused, and a question gets a new number if more of its work
    /// ends. `retry` is refused for an unknown step after the lifetime of its step key, and for a
    /// child with an unknown outcome. `completed` and `failed` are refused while an operation is in
    /// flight, so settle children first.
    ///
    /// With `retry`, an unknown step keeps its step key, and a step that was not done gets a new
    /// one. For an undo action, `done` needs no --value. No answer frees the workflow key.
    ///
    /// `workflows retry` and `workflows cancel` do not answer a question. Signals, timers and
    /// cancellations wait for the answer.
    Answer(AnswerArguments),
    /// After a restore, makes a saga and its children ask, because a provider has heard from them since the backup.
    ///
    /// With filters in place of the key, it counts the sagas, asks, and makes them all ask:
    /// `question [TYPE] --status running --status stuck`. Use that if you cannot find out which sagas have gone on.
    Question(Addressees),
    /// Ends the hold of sagas after a restore or a force. `recovery` says what to do first.
    Release,
    /// Queues a signal for a workflow.
    ///
    /// With filters in place of the key, it counts the workflows, asks, and signals those that wait
    /// for a signal: `signal TYPE JSON --status running --idempotency-key KEY`.
    ///
    /// With filters, it skips a workflow that waits for no signal, or for a later one than when it
    /// was counted, and a saga that has aborted. An interrupted command is safe to repeat, because
    /// a workflow takes one signal for each --idempotency-key. That holds for
    /// `idempotency_retention`, 24 hours by default.
    Signal(SignalArguments),
    /// Asks a workflow to change its state, and prints the reply as JSON. It fails if the workflow refuses.
    Update {
        #[command(flatten)]
        workflow: One,
        /// The name of the update.
        update: String,
        #[command(flatten)]
        content: Content,
    },
    /// Removes a workflow permanently, without running its undo actions.
    ///
    /// Nothing is undone, and its children keep running. The command names the operations that an
    /// unfinished workflow leaves behind.
    ///
    /// The workflow key becomes free, so a repeated start does the work again, with new step keys.
    Delete(One),
    /// Replays the unfinished workflows of a backup with this binary's code, and fails if any would become stuck.
    ///
    /// It also replays the ended workflows that the backup still has, and warns if the code no
    /// longer matches them. It runs no step and needs no server.
    Check {
        /// The backup; `-` reads it from standard input.
        file: PathBuf,
        #[command(flatten)]
        own: S,
    },
}

#[derive(Args)]
#[command(about = None, long_about = None)]
struct One {
    /// The name of the workflow's type.
    #[arg(value_name = "TYPE")]
    name: String,
    /// The workflow's key. Put -- before a key that starts with a hyphen.
    key: String,
    /// Reads KEY as a JSON string, such as '"line\nbreak"'.
    #[arg(long)]
    quoted: bool,
}

impl One {
    fn change(self, change: Change) -> Option<Request> {
        Some(Request::Change { name: self.name, key: unquoted(self.key, self.quoted)?, change })
    }

    fn message(self, Content { value, idempotency_key }: Content) -> Option<Message> {
        Some(Message {
            name: self.name,
            key: unquoted(self.key, self.quoted)?,
            value,
            idempotency_key,
        })
    }
}

#[derive(Args)]
struct Content {
    /// The value, such as true, '"Approve"' or '{"street": "Elm"}'.
    #[arg(value_name = "JSON", allow_negative_numbers = true)]
    value: String,
    /// Makes it safe to repeat the command: it takes effect once for this key. The keys of HTTP callers are apart from it.
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
}

#[derive(Args)]
struct Layout {
    /// Prints one JSON object per line, and shortens nothing.
    #[arg(long)]
    json: bool,
    /// Prints all columns, as on a terminal, even to a pipe or a file.
    #[arg(long, conflicts_with = "json")]
    wide: bool,
}

impl Layout {
    /// Scripts rely on the narrow tables, so only a terminal gets the wide ones without asking.
    fn is_wide(&self) -> bool {
        self.wide || !self.json && io::stdout().is_terminal()
    }
}

/// Returns the command, unless no type in `T` is a workflow.
pub(super) fn command<T: ActorTypes, const VERSION: u32, S: Layer + 'static>(
    make: Option<MakeEffects<S>>,
) -> Option<Command> {
    struct HasWorkflow(bool);

    impl VisitActor for HasWorkflow {
        fn visit<A: Actor>(&mut self) {
            self.0 |= A::IS_WORKFLOW;
        }
    }

    let mut found = HasWorkflow(false);
    T::visit(&mut found);
    let command = Command::new("workflows", move |app, command| {
        run::<T, VERSION, S>(app, make.as_ref(), command)
    });
    found.0.then_some(command)
}

fn run<T: ActorTypes, const VERSION: u32, S: Layer>(
    app: &App,
    make: Option<&MakeEffects<S>>,
    WorkflowsCommand { action, client }: WorkflowsCommand<S>,
) -> ExitCode {
    let program = &app.program;
    let request = match action {
        Action::Check { file, own } => return check::check::<T, VERSION, S>(app, make, own, file),
        Action::Attention(Format { json }) => Some(Request::Attention { json }),
        Action::List { name: None, filter, layout } if filter == Filter::default() => {
            Some(Request::Counts { json: layout.json })
        }
        Action::List { name: Some(name), filter, layout }
            if !layout.is_wide() && !filter.failing && filter.older_than.is_none() =>
        {
            Some(Request::List { name, after: None, filter, json: layout.json })
        }
        Action::List { name, filter, layout } => {
            return wide::list(program, &client, name, &filter, layout.json);
        }
        Action::Show { workflow: One { name, key, quoted }, layout } => match unquoted(key, quoted)
        {
            Some(key) if layout.is_wide() => return wide::show(program, &client, &name, &key),
            key => key.map(|key| Request::Show { name, key, json: layout.json, wide: false }),
        },
        Action::Cancel(addressees) => return change(program, &client, addressees.cancel()),
        Action::Answer(arguments) => return change(program, &client, arguments.parse()),
        Action::Question(addressees) => return change(program, &client, addressees.question()),
        Action::Release => Some(Request::Release),
        Action::Delete(workflow) => workflow.change(Change::Delete),
        Action::Resolve { name, listed, note, .. } if listed.keys_from.is_some() => {
            let command =
                listed.command(Some(&name), Filter::default(), BulkAction::Resolve { note });
            return change(program, &client, Ok(command));
        }
        Action::Retry { name, listed, .. } if listed.keys_from.is_some() => {
            let command = listed.command(Some(&name), Filter::default(), BulkAction::Retry);
            return change(program, &client, Ok(command));
        }
        Action::Resolve { name, key: Some(key), quoted, note, .. } => {
            One { name, key, quoted }.change(Change::Resolve { note })
        }
        Action::Resolve { name, key: None, note, .. } => {
            Some(Request::ResolveAll { name, note, after: None, count: 0 })
        }
        Action::Retry { name, key: Some(key), quoted, .. } => {
            One { name, key, quoted }.change(Change::Retry)
        }
        Action::Retry { name, key: None, .. } => {
            Some(Request::RetryAll { name, after: None, count: 0 })
        }
        Action::Signal(arguments) => return change(program, &client, arguments.parse()),
        Action::Update { workflow, update, content } => {
            workflow.message(content).map(|message| Request::Update { update, message })
        }
    };

    let Some(request) = request else { return ExitCode::from(2) };
    send(program, &client, vec![ActorRequest::Workflows(request)])
}

fn change(program: &Program, client: &AdminClient, parsed: Result<OneOrMany, String>) -> ExitCode {
    match parsed {
        Ok(OneOrMany::One(request)) => {
            send(program, client, vec![ActorRequest::Workflows(request)])
        }
        Ok(OneOrMany::Many(command)) => command.run(program, client),
        Err(mistake) => {
            eprintln!("error: {}", program.message(&mistake));
            ExitCode::from(2)
        }
    }
}
