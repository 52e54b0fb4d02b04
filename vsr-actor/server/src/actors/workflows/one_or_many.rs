//! The arguments of `answer`, `cancel`, `question` and `signal`, which take either a key, or filters and `--keys-from`.
//!
//! Filters replace the arguments in the middle, which clap cannot express. So all positional arguments are optional
//! here, and get their meaning from their number.

use super::bulk::BulkCommand;
use crate::actors::{
    client::parse_key,
    protocol::{
        bulk::BulkAction,
        filter::Filter,
        workflows::{Change, Message, Reply, Request},
    },
};
use clap::Args;
use std::path::PathBuf;
use vsr_actor::actors::workflows::saga::Choice;

pub(super) enum OneOrMany {
    One(Request),
    Many(BulkCommand),
}

#[derive(Args)]
#[command(about = None, long_about = None)]
pub(super) struct Addressees {
    /// The name of the workflow's type.
    #[arg(value_name = "TYPE")]
    name: Option<String>,
    /// The workflow's key. Leave it out with filters. Put -- before a key that starts with a hyphen.
    #[arg(allow_negative_numbers = true)]
    key: Option<String>,
    /// Reads KEY as a JSON string, such as '"line\nbreak"'.
    #[arg(long)]
    quoted: bool,
    #[command(flatten)]
    filter: Filter,
    #[command(flatten)]
    listed: Listed,
}

#[derive(Args)]
#[command(about = None, long_about = None)]
pub(super) struct Listed {
    /// Selects the workflows in this file, such as the result of a query; `-` reads standard input. Each line is a
    /// key, or a JSON object with `key` and optionally `type`.
    #[arg(long, value_name = "FILE")]
    pub(super) keys_from: Option<PathBuf>,
    /// Changes the selected workflows without asking.
    #[arg(long)]
    yes: bool,
}

impl Listed {
    pub(super) fn command(
        &self,
        name: Option<&str>,
        filter: Filter,
        action: BulkAction,
    ) -> OneOrMany {
        OneOrMany::Many(BulkCommand {
            name: name.map(Into::into),
            filter,
            keys_from: self.keys_from.clone(),
            action,
            is_confirmed: self.yes,
        })
    }
}

impl Addressees {
    pub(super) fn cancel(&self) -> Result<OneOrMany, String> {
        match (self.has_filter(), &self.words(&[])[..]) {
            (false, [name, key]) => self.one(name, key, Change::Cancel),
            (true, [] | [_]) => Ok(self.many(self.name.as_deref(), BulkAction::Cancel)),
            _ => Err(usage("cancel TYPE KEY", "cancel TYPE --older-than 2h")),
        }
    }

    pub(super) fn question(&self) -> Result<OneOrMany, String> {
        match (self.has_filter(), &self.words(&[])[..]) {
            (false, [name, key]) => self.one(name, key, Change::Question),
            (true, [] | [_]) => Ok(self.many(self.name.as_deref(), BulkAction::Question)),
            _ => Err(usage("question TYPE KEY", "question TYPE --status running --status stuck")),
        }
    }

    /// A key that a script has left empty must not select all workflows, so a bulk change needs a filter or a file.
    fn has_filter(&self) -> bool {
        self.filter != Filter::default() || self.listed.keys_from.is_some()
    }

    /// Returns the positional arguments that were given.
    fn words<'a>(&'a self, further: &[&'a Option<String>]) -> Vec<&'a str> {
        [&self.name, &self.key].iter().chain(further).filter_map(|word| word.as_deref()).collect()
    }

    fn one(&self, name: &str, key: &str, change: Change) -> Result<OneOrMany, String> {
        let key = parse_key(key, self.quoted)?;
        Ok(OneOrMany::One(Request::Change { name: name.into(), key, change }))
    }

    fn many(&self, name: Option<&str>, action: BulkAction) -> OneOrMany {
        self.listed.command(name, self.filter.clone(), action)
    }
}

#[derive(Args)]
#[command(about = None, long_about = None)]
pub(super) struct AnswerArguments {
    #[command(flatten)]
    addressees: Addressees,
    /// The number of the question, from `workflows show`. Leave it out with filters.
    question: Option<String>,
    /// One of retry, done, not-done, completed, failed, resume and catch-up. `workflows show` says which are possible, and what they do.
    choice: Option<String>,
    /// The value of the operation for done, or the saga's output for completed, such as '"wire-17"'.
    #[arg(long, value_name = "JSON", allow_negative_numbers = true)]
    value: Option<String>,
    /// How you know. The timeline keeps it.
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
}

impl AnswerArguments {
    pub(super) fn parse(&self) -> Result<OneOrMany, String> {
        let Self { addressees, question, choice, .. } = self;
        match (addressees.has_filter(), &addressees.words(&[question, choice])[..]) {
            (false, [name, key, question, choice]) => {
                addressees.one(name, key, Change::Answer(self.reply(question, choice)?))
            }
            (true, [choice]) => Ok(addressees.many(None, self.bulk_action(choice)?)),
            (true, [name, choice]) => Ok(addressees.many(Some(name), self.bulk_action(choice)?)),
            _ => Err(usage("answer TYPE KEY QUESTION CHOICE", "answer TYPE retry --status stuck")),
        }
    }

    fn reply(&self, question: &str, choice: &str) -> Result<Reply, String> {
        let question = question.parse().map_err(|_| {
            format!("{question:?} is not the number of a question: see `workflows show`")
        })?;
        Ok(Reply {
            question,
            choice: parse_choice(choice)?,
            value: self.value.clone(),
            note: self.note.clone(),
        })
    }

    fn bulk_action(&self, choice: &str) -> Result<BulkAction, String> {
        let note = self.note.clone().unwrap_or_default();
        match parse_choice(choice)? {
            Choice::Retry | Choice::CatchUp if self.value.is_some() => {
                Err(format!("{choice} takes no value: leave that out"))
            }
            Choice::Retry | Choice::CatchUp if self.addressees.filter.failing => {
                Err("a saga that asks has given its step up, so --failing misses it: select it with --status stuck".into())
            }
            Choice::Retry => Ok(BulkAction::AnswerRetry { note }),
            Choice::CatchUp => Ok(BulkAction::AnswerCatchUp { note }),
            other => Err(format!(
                "only retry and catch-up can answer many sagas, because {other} states a fact about one: look each up at its receiver, \
                 and run `workflows answer TYPE KEY QUESTION {other}`"
            )),
        }
    }
}

fn parse_choice(word: &str) -> Result<Choice, String> {
    serde_json::from_value(word.into())
        .map_err(|error| format!("the last argument must be the answer: {error}"))
}

#[derive(Args)]
#[command(about = None, long_about = None)]
pub(super) struct SignalArguments {
    #[command(flatten)]
    addressees: Addressees,
    /// The value, such as true, '"Approve"' or '{"street": "Elm"}'.
    #[arg(value_name = "JSON", allow_negative_numbers = true)]
    value: Option<String>,
    /// Makes it safe to repeat the command: a workflow gets one signal for this key. Filters require it. The keys of HTTP callers are apart from it.
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
}

impl SignalArguments {
    pub(super) fn parse(self) -> Result<OneOrMany, String> {
        let Self { addressees, value, idempotency_key } = self;
        match (addressees.has_filter(), &addressees.words(&[&value])[..]) {
            (false, &[name, key, value]) => {
                let key = parse_key(key, addressees.quoted)?;
                let message =
                    Message { name: name.into(), key, value: value.into(), idempotency_key };
                Ok(OneOrMany::One(Request::Signal(message)))
            }
            (true, &[name, value]) => {
                let idempotency_key = idempotency_key.ok_or(
                    "a signal for many workflows must be safe to repeat: add --idempotency-key with a name for it, such as a ticket's number",
                )?;
                Ok(addressees
                    .many(Some(name), BulkAction::Signal { value: value.into(), idempotency_key }))
            }
            _ => Err(usage(
                "signal TYPE KEY JSON",
                "signal TYPE JSON --status running --idempotency-key KEY",
            )),
        }
    }
}

fn usage(for_one: &str, for_many: &str) -> String {
    format!(
        "give either a key, as in `workflows {for_one}`, or filters, as in `workflows {for_many}`. --keys-from counts as a filter"
    )
}
