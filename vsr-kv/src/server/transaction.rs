//! Commands between `MULTI` and `EXEC`.

use super::{composed::Action, pace::ARGUMENT_BYTES, work::WALK_BYTES};
use crate::command::{ErrorText, Local};
use crate::store::{COMMANDS_MAX, Operation};
use bytes::Bytes;

/// What is queued is one operation of the log, so it must fit one.
pub(super) const TRANSACTION_BYTES_MAX: usize = 3 << 20;
/// So many keys a connection may watch at a time, of so many bytes together.
pub(super) const WATCHED_MAX: usize = 1024;
pub(super) const WATCHED_BYTES_MAX: usize = 256 << 10;

/// Part of a transaction.
#[derive(Debug)]
pub(super) enum Queued {
    /// For the store.
    Store(Operation),
    /// For the connection: the words of the command.
    Local(Local, Vec<Bytes>),
    /// For the store, by several operations.
    Composed(Action),
    /// `UNWATCH`: when it is executed nothing is watched any more.
    Unwatch,
    /// A command that fails, whatever the state is: the others are executed all the same.
    Failed(ErrorText),
}

/// What was queued so far.
#[derive(Debug, Default)]
pub(super) struct Transaction {
    commands: Vec<Queued>,
    bytes: usize,
    arguments: usize,
    /// A command was refused: the whole will be.
    broken: bool,
}

impl Transaction {
    /// Takes a command up, if there is room.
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
                "ERR the transaction is too large: the limit is {COMMANDS_MAX} commands of {TRANSACTION_BYTES_MAX} bytes together; use several"
            )
            .into());
        }
        self.arguments += arguments;
        self.commands.push(command);
        Ok(())
    }

    /// Returns an estimate of the memory that the queued commands hold.
    pub(super) fn held_bytes(&self) -> usize {
        self.bytes + self.arguments * ARGUMENT_BYTES + self.commands.capacity() * size_of::<Queued>()
    }

    /// Nothing of it will be executed.
    pub(super) fn break_off(&mut self) {
        *self = Self { broken: true, ..Self::default() };
    }

    /// Whether it has to be found out first what it does.
    pub(super) fn is_composed(&self) -> bool {
        self.commands.iter().any(|command| matches!(command, Queued::Composed(_)))
    }

    /// The commands, unless one was refused.
    pub(super) fn into_commands(self) -> Option<Vec<Queued>> {
        (!self.broken).then_some(self.commands)
    }
}
