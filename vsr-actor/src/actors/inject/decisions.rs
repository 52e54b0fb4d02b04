//! Tells the judge of transactions in which order a real group has done its work, so that a model can repeat it.

use crate::{
    Commit,
    actors::{
        handler::context::ActorContext,
        machine::Actors,
        model::{ActorId, Encoded, Position, command::Command},
        results::{Cursor, Header, Step, wire::take},
        state::{
            ResidentState,
            pauses::{ACTOR_STRIKES_MAX, Function, PausedCode, Strike},
            waiting::Cause,
        },
    },
};

/// One decision of the primary. None of them tells what a handler has written.
#[derive(Debug)]
pub enum Decision {
    /// The next handler gets the first message of its actor, and not a call or a timer.
    TakeMessage,
    /// A handler has ended. Those of committed callees follow that of their outer message.
    Handle {
        actor: ActorId,
        /// The last position that was taken before.
        position: Position,
        paused: Vec<PausedCode>,
    },
    WaitForPause(ActorId, Vec<PausedCode>),
    WaitForEffects(ActorId),
    WaitForDisk(ActorId),
    SendFromWorkflow {
        from: ActorId,
        to: ActorId,
        message: Encoded,
    },
    FinishEffect(Position),
    RetryDeadLetters,
    DiscardDeadLetters,
    Strike(PausedCode),
}

/// Returns the decisions in the result that this logged operation ends, and the context of its handlers. `actors` have
/// not applied the operation yet. Returns `None` for a leading part.
pub fn decisions<T, const VERSION: u32>(
    actors: &Actors<T, VERSION>,
    commit: &Commit,
    operation: &[u8],
) -> Option<(Commit, Vec<Decision>)> {
    const WHOLE: u8 = 2;
    const LAST_PART: u8 = 5;

    let mut commit = *commit;
    let mut result = Vec::new();
    match (operation[0], &actors.state.parts) {
        (WHOLE, _) => {}
        (LAST_PART, Some(parts)) => {
            (commit.op.0, commit.timestamp, commit.seed) = parts.first;
            parts.bytes.iter().for_each(|part| result.extend_from_slice(part));
        }
        _ => return None,
    }
    result.extend_from_slice(&operation[1..]);

    let mut rest = &result[..];
    let header: Header = take(&mut rest).expect("a result has a header");
    let mut head = actors.state.head.clone();
    let mut cursor = Cursor::begin(&mut head, &commit, header.writer);
    let mut decisions = Vec::new();
    while !rest.is_empty() {
        let step = take(&mut rest).expect("a result consists of steps");
        cursor.step(&mut head, &step);
        decisions.extend(decision_in(step, &cursor.actor, &head));
    }
    Some((commit, decisions))
}

fn decision_in(step: Step<'_>, actor: &ActorId, head: &ResidentState) -> Option<Decision> {
    let paused = || head.pauses.paused().collect();
    Some(match step {
        Step::Dequeue | Step::Proceed(_, true) => Decision::TakeMessage,
        Step::Handled(_) | Step::Failed(_) => Decision::Handle {
            actor: actor.clone(),
            position: head.history.head(),
            paused: paused(),
        },
        Step::Wait(waiter, Cause::Pause) => Decision::WaitForPause(waiter.into(), paused()),
        Step::Wait(waiter, Cause::Effects(_)) => Decision::WaitForEffects(waiter.into()),
        Step::Wait(waiter, Cause::DiskSpace) => Decision::WaitForDisk(waiter.into()),
        Step::Send(to, message) if head.workflows.contains_key(&actor.type_name) => {
            let message = Encoded(message.into());
            Decision::SendFromWorkflow { from: actor.clone(), to: to.into(), message }
        }
        Step::Command(Command::FinishEffect { id, .. }, _) => Decision::FinishEffect(id),
        Step::Command(Command::RetryDeadLetters(None), _) => Decision::RetryDeadLetters,
        Step::Command(Command::DiscardDeadLetters(None), _) => Decision::DiscardDeadLetters,
        Step::Strike(strike) => Decision::Strike(strike.code),
        _ => return None,
    })
}

/// Returns the context of the operation in which a handler runs.
pub fn commit_of<A>(cx: &ActorContext<'_, A>) -> Commit {
    *cx.call.commit
}

/// Returns whether a client has called this handler.
pub fn is_call<A>(cx: &ActorContext<'_, A>) -> bool {
    cx.is_request && cx.call.sender.is_none()
}

/// Names one method of one actor.
pub fn method_of(actor: ActorId, variant: &str) -> PausedCode {
    let function = Function::Handler(Some(variant.into()));
    PausedCode { type_name: actor.type_name, function, key: Some(actor.key) }
}

/// Pauses code in the initial state of a replica, until an operator or a deploy of version 1 ends the pause. Under a
/// paused clock, no watchdog could.
pub fn pause<T, const VERSION: u32>(actors: &mut Actors<T, VERSION>, code: PausedCode) {
    let program = Default::default();
    actors.state.head.strike(&Strike {
        code,
        weight: ACTOR_STRIKES_MAX,
        period: u64::MAX / 2,
        program,
    });
}
