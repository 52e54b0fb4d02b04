//! Fine-grained commands for single writes, single turns and exact clock changes. Recorded runs use them (see
//! [`shrink`](crate::shrink)).

use super::{config::duration, disks, select::replica, stage::Stage};
use bytes::Bytes;
use vsr_core::{Input, OpNumber};

pub(super) fn execute(stage: &mut Stage, words: &[&str]) -> Result<(), String> {
    match *words {
        ["turn", at] => stage.take_turn(replica(at)?),
        ["write", at] => stage.write(replica(at)?),
        ["told", at] => stage.tell(replica(at)?),
        ["pass", at, time] => {
            stage.move_clock(replica(at)?, duration(time)?);
            Ok(())
        }
        ["timer", at] => stage.put(replica(at)?, Input::Timer),
        ["fire", at] => stage.due(replica(at)?),
        ["crash", at, "after", effects, "effects"] => {
            let effects = effects.parse().map_err(|_| "after how many?".to_string())?;
            // If it is down, those of its next start count.
            stage.world.hosts[replica(at)?].crash_after = Some(effects);
            Ok(())
        }
        ["snapshot", at, op, ref outcome @ ..] => {
            let op = op.parse().map_err(|_| format!("{op} is not an op-number"))?;
            stage.write_snapshots(replica(at)?, OpNumber(op), has_room(outcome)?)
        }
        ["staged", at, ref outcome @ ..] => stage.finish_part(replica(at)?, has_room(outcome)?),
        ["invoke", name, ref operation @ ..] => {
            let floor = stage.world.checkers.answered();
            let client = stage.client(name);
            let request = stage.people[client].invoke(Bytes::from(operation.join(" ")), floor);
            request.map(drop).ok_or_else(|| "the client has no session".into())
        }
        ["joins", at] => {
            stage.world.join(replica(at)?);
            Ok(())
        }
        ["program", at, version] => {
            let version = version.parse().map_err(|_| format!("{version} is not a version"))?;
            stage.world.replace_program(replica(at)?, version);
            Ok(())
        }
        ["order", at, ref order @ ..] => stage.order(replica(at)?, order.join(" ").parse()?),
        ["unheard", name] => {
            let client = stage.client(name);
            stage.people[client].unhear()
        }
        ["acked", name, below] => {
            let client = stage.client(name);
            stage.people[client].acknowledge(below.parse().map_err(|_| "below what?".to_string())?);
            Ok(())
        }
        _ => disks::execute(stage, words),
    }
}

/// Whether what is to be kept finds room.
fn has_room(outcome: &[&str]) -> Result<bool, String> {
    match outcome {
        [] => Ok(true),
        ["failed"] => Ok(false),
        _ => Err("expected `failed` or nothing".into()),
    }
}
