//! Keeps the commands and passes of the actor layer from leaving a workflow waiting for nothing.

use super::{
    control::{Control, LibraryMessage, Obstacle, Step, TURN_ID, Turn, Waiter},
    stored::Stored,
};
use crate::actors::{
    model::{
        ActorId, Encoded,
        workflow::{Retention, TURN, WorkflowStatus},
    },
    state::{DeadLetter, effects::PendingEffect},
};

/// Returns the message that makes a workflow stuck, because this effect of it will not run.
pub(in crate::actors) fn parking_message(effect: &PendingEffect, reason: &str) -> Option<Encoded> {
    let waiter = if effect.name() == TURN {
        let turn = effect.effect.decode::<Turn>().ok().filter(|turn| turn.is_format_2)?;
        Waiter { run: turn.run, id: TURN_ID }
    } else {
        effect.effect.decode::<Step>().ok().filter(|step| step.is_format_2)?.operation
    };
    Some(Control::Blocked(waiter, Obstacle::NoEffect(reason.into())).into_message())
}

/// Returns the workflow that cannot continue without this dead letter, whose receiver is a workflow.
pub(in crate::actors) fn waiting_workflow(letter: &DeadLetter) -> Option<&ActorId> {
    match letter.message.decode().ok()? {
        LibraryMessage::StartChild(..) | LibraryMessage::StartFor(..) => letter.from.as_ref(),
        LibraryMessage::Internal(Control::Undelivered(_)) => None,
        LibraryMessage::Internal(_) => Some(&letter.to),
    }
}

/// Returns whether the workflow with this record may still wait for a message.
pub(in crate::actors) fn awaits(record: &[u8]) -> bool {
    Stored::in_record(record).is_ok_and(|stored| stored.progress.is_unfinished())
}

/// Returns the message for an ended workflow whose timer is later than its type's retention allows.
pub(in crate::actors) fn wake_for_retention(
    record: &[u8],
    retention: Retention,
) -> Option<Encoded> {
    let Stored { progress, safeguards, .. } = Stored::in_record(record).ok()?;
    let expiry = retention.expiry(&progress, &safeguards)?;
    progress.wake_at.is_none_or(|time| time > expiry).then(|| Control::Wake.into_message())
}

pub(in crate::actors) fn status_in(record: &[u8]) -> Option<WorkflowStatus> {
    Stored::in_record(record).ok()?.progress.status()
}
