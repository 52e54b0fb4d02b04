//! The commands that are queued between `MULTI` and `EXEC`.

use super::{composed::Action, pace::ARGUMENT_BYTES, work::WALK_BYTES};
use crate::command::{ErrorText, Local};
use crate::store::{COMMANDS_MAX, Operation};
use bytes::Bytes;

/// A transaction must fit into one operation of the log.
pub(super) const TRANSACTION_BYTES_MAX: usize = 3 << 20;
/// The maximum number and total length of the keys that a connection watches.
pub(super) const WATCHED_MAX: usize = 1024;
pub(super) const WATCHED_BYTES_MAX: usize = 256 << 10;

/// A queued command.
#[derive(Debug)]
pub(super) enum Queued {
    /// A store operation.
    Store(Operation),
    /// A command that the connection answers, with its words.
    Local(Local, Vec<Bytes>),
    /// A script or composed command.
    Composed(Action),
    /// `UNWATCH`, which has no effect by the time it is executed.
    Unwatch,
    /// A command that fails regardless of the state. The others are still executed.
    Failed(ErrorText),
}

/// The commands queued so far.
#[derive(Debug, Default)]
pub(super) struct Transaction {
    commands: Vec<Queued>,
    bytes: usize,
    arguments: usize,
    /// A command was rejected, so `EXEC` will fail.
    broken: bool,
}

impl Transaction {
    /// Queues a command, unless the transaction would exceed a limit.
    pub(super) fn queue(&mut self, command: Queued, arguments: usize) -> Result<(), ErrorText> {
        if self.broken {
            return Ok(());
        }
        self.bytes += match &command {
            Queued::Store(operation) if operation.is_walk() => WALK_BYTES,
            Queued::Store(operation) => operation.size(),
            Queued::Composed(action) => action.size(),
            Queued::Local(_, words) => words.iter().map(|word| word.len() + 32).sum(),
            Queued::Unwatch => 0,
            Queued::Failed(text) => text.len(),
        };
        if self.bytes > TRANSACTION_BYTES_MAX || self.commands.len() >= COMMANDS_MAX {
            return Err(format!(
                "ERR the transaction is too large: the limit is {COMMANDS_MAX} commands of {TRANSACTION_BYTES_MAX} bytes together; use several transactions"
            )
            .into());
        }
        self.arguments += arguments;
        self.commands.push(command);
        Ok(())
    }

    /// Returns an estimate of the memory that the queued commands hold.
    pub(super) fn held_bytes(&self) -> usize {
        self.bytes
            + self.arguments * ARGUMENT_BYTES
            + self.commands.capacity() * size_of::<Queued>()
    }

    /// Marks the transaction as failed.
    pub(super) fn break_off(&mut self) {
        *self = Self { broken: true, ..Self::default() };
    }

    /// Returns whether the transaction must first run on a draft.
    pub(super) fn is_composed(&self) -> bool {
        self.commands.iter().any(|command| matches!(command, Queued::Composed(_)))
    }

    /// Returns the commands, or `None` if one was rejected.
    pub(super) fn into_commands(self) -> Option<Vec<Queued>> {
        (!self.broken).then_some(self.commands)
    }
}
