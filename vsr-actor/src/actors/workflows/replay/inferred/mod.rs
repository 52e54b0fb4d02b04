//! Infers what a workflow with `undo` actions has meant. **This logic is frozen, and gets no new case.**
//!
//! Each replay repeats the inference, which decides the journal's next operations and their keys. So
//! it is in effect a stored format, and even a better answer would make stored workflows stuck.
//! `tests/it/workflows/released.rs` compares it with release 0.1.4.
//!
//! | question | entry |
//! |---|---|
//! | What have dropped branches missed, and which actions run? | [`undo_all`] |
//! | Where does a retried action continue? | [`Notes::resume`] |
//! | Has an action failed? | [`UndoCode::new`] |
//! | Does the code handle a full journal? | `Replay::handles_full_journal` |
//!
//! The replay reports what the code does to [`Notes`] and [`Clues`], whose fields it cannot read.

mod actions;
mod clues;
mod dropped;
mod failure;
mod full_journal;
mod hooks;
mod missed;
mod notes;
mod resume;
mod trial;
mod undo;

pub(super) use {
    actions::UndoAction,
    clues::{Clues, StandIn},
    notes::Notes,
    undo::undo_all,
};
pub(in crate::actors::workflows) use {actions::UndoCode, clues::stand_in, undo::FOLLOWED};
