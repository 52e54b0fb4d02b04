//! Names a run of the application's code in the same way on every replica.

use serde::{Deserialize, Serialize};
use std::{any::Any, time::Duration};

/// A place that runs the application's code. The order of the variants is part of the file's format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Code {
    /// Handling a message.
    Handler,
    /// Decoding and upgrading a stored actor.
    Load,
    /// Decoding a message without handling it.
    Message,
    /// Computing the keys of an index.
    Index,
    /// Answering a query.
    Query,
    /// An attempt at an effect or a step.
    Effect,
    /// Making the message with an effect's outcome.
    Outcome,
    /// Polling the function of a workflow.
    Workflow,
}

/// One function of the application, such as one query of one actor type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Class {
    /// The kind of function.
    pub code: Code,
    /// A hash of the function's name.
    pub name: u64,
}

/// A function, and hashes of what it is called with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Site {
    /// The function.
    pub class: Class,
    /// What is blamed, such as a message to an actor.
    pub subject: u64,
    /// What varies between runs for one subject, such as the number of an attempt.
    pub input: u64,
}

impl Site {
    /// Returns what all runs for this subject have in common.
    pub(super) fn culprit(self) -> Self {
        Self { input: 0, ..self }
    }
}

/// A site that runs others, and that may run different ones when it is repeated.
#[derive(Debug)]
pub struct Enclosing {
    /// The outer site.
    pub site: Site,
    /// Describes what it is running, for its caller.
    pub note: Box<dyn Any + Send>,
}

/// Why the application's code has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// It has panicked with this message.
    #[error("panic: {0}")]
    Panicked(String),
    /// It has exceeded this timeout.
    #[error("its code did not return within {0:?}: look for an endless loop or a blocking call")]
    TimedOut(Duration),
    /// It has ended earlier processes, so it did not run.
    #[error(
        "it is set aside, because the process has crashed several times while its code ran: look for a stack \
         overflow or a lack of memory, and then retry it"
    )]
    Crashed,
}
