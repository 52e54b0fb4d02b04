//! Retries, cancels or signals many workflows. `command` runs at the operator, and the rest at the replica.

mod applying;
mod command;
mod keys;
mod rules;
mod selecting;

pub(super) use applying::apply;
pub(super) use command::BulkCommand;
pub(super) use selecting::{select, select_keys};
