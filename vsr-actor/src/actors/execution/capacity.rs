//! Decides whether the shared tables have room for what a handler has emitted.
//!
//! New work is refused before accepted work waits, and accepted work fails only if messages keep multiplying.

use crate::actors::{
    ActorId, Failure,
    limits::{OVERFLOW_FACTOR, is_full},
    outputs::Output,
    state::{Head, waiting::Cause},
    types::Failed,
    workflows::TURN,
};

/// No call may send a message once the queued and parked ones fill the queue this many times over.
const PARKED_FACTOR: u64 = 4;

/// The messages that wait for one actor may take this share of the limit, before calls that add one are refused.
const MAILBOX_SHARE: u64 = 10;

/// Why a handler's changes were dropped.
pub(super) enum Stopped {
    Failed(Failed),
    /// Nothing was recorded, and the handler runs again later.
    Waits(Cause),
}

/// Checks the outputs of a call to `actor`. It leaves the room to waiting actors if the primary `delivers`.
pub(super) fn check_call(
    head: &Head,
    actor: &ActorId,
    outputs: &[Output],
    delivers: bool,
) -> Result<(), Failure> {
    outputs.iter().try_for_each(|output| match output {
        Output::Send(to, _) => check_receiver(head, to),
        Output::Effect(name, _) => {
            // The result of a turn is a message, which waits if the workflow's next step has no room.
            if name == TURN {
                check_receiver(head, actor)?;
            }
            let kind = (actor.type_name.clone(), name.clone());
            let is_refused = head.effects.is_full(&kind, head.limits.effects_max)
                || delivers && head.waiting.has_line(&Cause::Effects(kind));
            if is_refused { Err(Failure::overloaded("effects_max")) } else { Ok(()) }
        }
        _ => Ok(()),
    })
}

/// Nothing tells whether a message will have to wait, so it is refused if many like it do.
fn check_receiver(head: &Head, to: &ActorId) -> Result<(), Failure> {
    let Head { queue, queue_bytes, waiting, limits, .. } = head;
    if is_full(queue.len(), *queue_bytes, limits.queue_max, 1) || is_overfull(head, 0, PARKED_FACTOR) {
        return Err(Failure::overloaded("queue_max"));
    }
    let max = limits.queue_max.min(limits.effects_max);
    match waiting.get(to).filter(|it| it.messages > max / MAILBOX_SHARE).map(|it| &it.cause) {
        Some(Cause::DeadLetters) => Err(Failure::overloaded("dead_letters_max")),
        None if waiting.mailboxes_of(&to.type_name) < max => Ok(()),
        _ => Err(Failure::overloaded("effects_max")),
    }
}

/// Checks the outputs of a message to `actor` for which no caller waits. `taken` is 1 if it is still queued.
pub(super) fn check_delivery(
    head: &Head,
    actor: &ActorId,
    outputs: &[Output],
    taken: u64,
) -> Result<(), Stopped> {
    let mut sends = 0;
    for output in outputs {
        sends += u64::from(matches!(output, Output::Send(..)));
        if let Output::Effect(name, _) = output {
            let kind = (actor.type_name.clone(), name.clone());
            if head.effects.is_full(&kind, head.limits.effects_max) {
                return Err(Stopped::Waits(Cause::Effects(kind)));
            }
        }
    }
    // A delivered message makes room for one more, but a timer does not.
    if sends > taken && is_overfull(head, taken, OVERFLOW_FACTOR) {
        return Err(Stopped::Failed(Failure::overloaded("queue_max").into()));
    }
    Ok(())
}

fn is_overfull(Head { queue, queue_bytes, waiting, limits, .. }: &Head, taken: u64, factor: u64) -> bool {
    is_full(
        queue.len() + waiting.messages.len() - taken,
        queue_bytes + waiting.bytes,
        limits.queue_max,
        factor,
    )
}
