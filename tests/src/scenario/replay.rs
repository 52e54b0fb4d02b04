//! Replays commands for the shrinker. Commands that fail are skipped, and the first violation ends the
//! replay.

use super::{commands, guarded, stage::Stage};
use crate::checkers::Violation;
use crate::disk::Switches;
use crate::world::World;

/// The result of a replay.
#[derive(Clone, Debug)]
pub struct Replay {
    /// The indices of the lines that had an effect, up to the first violation.
    pub done: Vec<usize>,
    /// The first violation, if any.
    pub violation: Option<Violation>,
}

/// Runs commands without a transcript, and skips those that have nothing to act on.
pub fn replay<L: AsRef<str>>(lines: &[L], switches: impl Into<Switches>) -> Replay {
    replay_world(lines, switches).0
}

/// The same, and the world as they leave it.
pub(crate) fn replay_world<L: AsRef<str>>(
    lines: &[L],
    switches: impl Into<Switches>,
) -> (Replay, World) {
    let mut stage = Stage::new(switches.into());
    stage.mute();
    let mut done = Vec::new();
    for (position, line) in lines.iter().enumerate() {
        let result = guarded(&mut stage, |stage| commands::execute(stage, line.as_ref()));
        if result.is_ok() || stage.violation.is_some() {
            done.push(position);
        }
        // Without a group there is nothing to be said about it.
        let no_group = position == 0 && result.is_err();
        if stage.violation.is_some() || no_group {
            break;
        }
    }
    (Replay { done, violation: stage.violation }, stage.world)
}
