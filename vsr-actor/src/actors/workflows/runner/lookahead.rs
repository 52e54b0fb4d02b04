//! Takes the next turn within a step's job. `journal_writer/lookahead.rs` decides whether it counts.

use super::run_code;
use crate::actors::{
    effects::{scheduler::Job, shared::Shared},
    model::Encoded,
    workflow_data::{
        control::{Control, Decision, Lookahead, NextTurn, Step, Turn, Waiter},
        journal::MILLISECOND,
    },
    workflows::replay::Replay,
};
use std::sync::{Weak, atomic::Ordering::Relaxed};

/// A larger result gets a message of its own, because a decision can fill one.
const AHEAD_BYTES_MAX: usize = 2048;

/// Shows the code a step's result before that is committed, which saves the commit of a turn. After any obstacle, it leaves
/// the work to an ordinary turn.
pub(super) fn take_next_turn(
    shared: &Shared,
    job: &Job,
    step: &Step,
    value: &Encoded,
    replay: &Weak<tokio::sync::Mutex<Replay>>,
) -> Option<Control> {
    let next = step.next.as_ref()?;
    if value.len() > AHEAD_BYTES_MAX {
        return None;
    }

    let length = next.journal_length();
    let cached = replay.upgrade()?;
    let mut replay = cached.try_lock().ok()?;
    if replay.length() as u64 != length || replay.has_guessed_wrong {
        return None;
    }

    // The step has succeeded, even if the code now hangs.
    _ = job.step_result.set(value.clone());

    let Waiter { run, id } = step.operation;
    let time = shared.clock.now() / MILLISECOND;
    let &NextTurn(from, ref entries, limits) = next;
    let [batch, places, bytes_max] = limits;
    let turn = Turn {
        run,
        turn: 0,
        from,
        entries: entries.clone(),
        batch,
        places,
        bytes_max,
        is_format_2: true,
        lacks_room: false,
        check: None,
        seen: 0,
    };

    let decision = run_code(&job.effect.actor, || {
        replay.guess(id, value.clone(), time)?;
        replay.decision(&turn).for_format(shared.has_sagas.load(Relaxed))
    });
    // The estimate lags, and `cx.now()` must not come before the end of the step.
    if replay.has_read_time() {
        return None;
    }
    if decision.as_ref().map_or(true, Decision::ends) {
        shared.replays.forget(run);
    }

    let ahead = Lookahead(length, time, limits);
    Some(Control::DoneAhead(step.operation, value.clone(), ahead, Box::new(decision.ok()?)))
}
