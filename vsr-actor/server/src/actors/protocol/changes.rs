//! Classes each request as a read or a change. The read-only token may send only reads, and each change is logged.
//!
//! The matches that class them have no wildcard, so a new request does not compile until it has its class.

use super::{
    Request,
    bulk::BulkAction,
    workflows::{self, Change as WorkflowChange},
};
use crate::{actors::json, auth::Change};
use std::fmt::Display;

const ACTORS: &str = "actors";
const BACKLOG: &str = "effects or dead letters";

/// Returns `None` if the body of a request only reads. One that is invalid counts as a change.
pub(in crate::actors) fn change_in(body: &str) -> Option<Change> {
    match serde_json::from_str::<Request>(body) {
        Ok(request) => request.change(),
        Err(_) => change(ACTORS, "an invalid request"),
    }
}

fn change(subject: &'static str, command: impl Into<String>) -> Option<Change> {
    Some(Change { subject, command: command.into(), has_actors: false })
}

/// The code that carries out such a change must announce its actors.
fn change_of_actors(subject: &'static str, command: impl Into<String>) -> Option<Change> {
    Some(Change { subject, command: command.into(), has_actors: true })
}

/// These announce their actors too, but may also take what has failed since they have looked.
fn by_id(command: &str, id: &Option<impl Display>) -> Option<Change> {
    let id = id.as_ref().map_or("--all".into(), ToString::to_string);
    change(BACKLOG, format!("{command} {id}"))
}

fn with_type(command: &str, name: &str) -> String {
    format!("effects {command} --type {}", json::word(name))
}

impl Request {
    fn change(&self) -> Option<Change> {
        match self {
            Self::List { .. }
            | Self::Show { .. }
            | Self::Indexes { .. }
            | Self::Find(_)
            | Self::Query(_)
            | Self::Count(_)
            | Self::Recovery => None,

            Self::Limits(changes) if changes.is_empty() => None,
            Self::Limits(changes) => {
                let words =
                    changes.iter().map(|(name, value)| json::word(&format!("{name}={value}")));
                change("limits", format!("actors limits {}", Vec::from_iter(words).join(" ")))
            }

            Self::Send(_) => change_of_actors(ACTORS, "actors send"),
            // The terms only read, but the read-only token should be refused before a long check.
            Self::SendTerms { .. } | Self::SendBatch { .. } => {
                change_of_actors(ACTORS, "actors send --from")
            }
            Self::DeleteActor { .. } => change_of_actors(ACTORS, "actors delete"),
            Self::DeleteType { .. } => change_of_actors(ACTORS, "actors delete --all"),
            Self::EndPauses => change(ACTORS, "actors resume"),

            Self::RetryDeadLetters(id) => by_id("dead-letters retry", id),
            Self::DiscardDeadLetters(id) => by_id("dead-letters discard", id),
            Self::RetryEffects(id) => by_id("effects retry", id),
            Self::DiscardEffects(id) => by_id("effects discard", id),
            Self::DeleteEffect(id) => by_id("effects delete", &Some(id)),
            Self::HoldEffects(None) => change(BACKLOG, "effects hold"),
            Self::HoldEffects(Some(name)) => change(BACKLOG, with_type("hold", name)),
            Self::ResumeEffects => change(BACKLOG, "effects resume"),
            Self::ResumeEffectType(name) => change(BACKLOG, with_type("resume", name)),
            Self::ChangeEffects { name, discards: true, .. } => {
                change_of_actors(BACKLOG, with_type("discard", name))
            }
            Self::ChangeEffects { name, discards: false, .. } => {
                change_of_actors(BACKLOG, with_type("retry", name))
            }

            Self::Continue { .. } => change("the holds after a restore", "recovery continue"),
            Self::Workflows(request) => Some(Change {
                subject: "workflows",
                command: format!("workflows {}", request.changing_command()?),
                has_actors: !matches!(request, workflows::Request::Release),
            }),
        }
    }

    /// Whether the last line of its answer says what was changed, and cannot quote a message or a reply.
    pub(in crate::actors) fn has_summary(&self) -> bool {
        use workflows::Request::{ChangeBatch, Update};

        match self {
            Self::Send(_) | Self::SendTerms { .. } | Self::SendBatch { .. } | Self::Limits(_) => {
                false
            }
            Self::Workflows(Update { .. }) => false,
            Self::Workflows(ChangeBatch { change, .. }) => {
                !matches!(change.action, BulkAction::Signal { .. })
            }
            _ => true,
        }
    }

    /// Returns the type and the key of the actor that a change names.
    pub(in crate::actors) fn actor(&self) -> Option<(&str, &str)> {
        use workflows::Request::{Change, Signal, Update};

        match self {
            Self::Send(call) => Some((&call.type_name, &call.key)),
            Self::DeleteActor { type_name: name, key }
            | Self::Workflows(Change { name, key, .. }) => Some((name, key)),
            Self::Workflows(Signal(message) | Update { message, .. }) => {
                Some((&message.name, &message.key))
            }
            _ => None,
        }
    }
}

impl workflows::Request {
    fn changing_command(&self) -> Option<String> {
        Some(match self {
            Self::Counts { .. }
            | Self::List { .. }
            | Self::Show { .. }
            | Self::Attention { .. }
            | Self::Headline
            | Self::Recent { .. }
            | Self::Select { .. }
            | Self::SelectKeys { .. } => return None,

            Self::Change { change, .. } => change.command(),
            Self::ChangeBatch { change, .. } => change.action.command().into(),
            Self::RetryAll { .. } => "retry --all".into(),
            Self::ResolveAll { .. } => "resolve --all".into(),
            Self::Signal(_) => "signal".into(),
            Self::Update { update, .. } => format!("update {}", json::word(update)),
            Self::Release => "release".into(),
        })
    }
}

impl WorkflowChange {
    fn command(&self) -> String {
        match self {
            Self::Cancel => "cancel".into(),
            Self::Retry => "retry".into(),
            Self::Delete => "delete".into(),
            Self::Resolve { .. } => "resolve".into(),
            Self::Answer(reply) => format!("answer {} {}", reply.question, reply.choice),
            Self::Question => "question".into(),
        }
    }
}

impl BulkAction {
    fn command(&self) -> &'static str {
        match self {
            Self::AnswerRetry { .. } => "answer retry",
            Self::AnswerCatchUp { .. } => "answer catch-up",
            Self::Question => "question",
            Self::Cancel => "cancel",
            Self::Signal { .. } => "signal",
            Self::Retry => "retry",
            Self::Resolve { .. } => "resolve",
        }
    }
}
