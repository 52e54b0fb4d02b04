//! Converts absolute times between the system clock and replicated time.
//!
//! The store knows only replicated time, which differs from the system clock if a clock was wrong. Times in
//! requests are converted before they are submitted, so their meaning does not depend on how long they wait.
//! Times in replies are converted back.

use crate::server::Backend;
use crate::store::{Expiry, Operation, Reply, TimeUnit, When};
use vsr_actor::RequestError;

/// The replies of an operation that are absolute times, and the offset to apply.
#[derive(Debug, Default)]
pub(super) struct Times {
    /// Milliseconds by which replicated time is ahead of the system clock.
    ahead: i64,
    /// The positions of those replies, and the unit that the client asked for.
    asked: Vec<(usize, TimeUnit)>,
}

/// Converts the absolute times in an operation to replicated time.
pub(super) async fn moved<B: Backend>(
    backend: &B,
    operation: &mut Operation,
) -> Result<Times, RequestError> {
    if !has_times(operation) {
        return Ok(Times::default());
    }
    let ahead = backend.time_ahead(!operation.is_read()).await?;
    Ok(if ahead == 0 { Times::default() } else { Times::moved(operation, ahead) })
}

fn has_times(operation: &Operation) -> bool {
    match operation {
        Operation::Set { expiry, .. } | Operation::GetExpire { expiry, .. } => {
            matches!(expiry, Expiry::At(When::At(_)))
        }
        Operation::Expire { when, .. } => matches!(when, When::At(_)),
        Operation::ExpiryTime { .. } => true,
        Operation::Transaction { commands, .. } => commands.iter().any(has_times),
        _ => false,
    }
}

impl Times {
    fn moved(operation: &mut Operation, ahead: i64) -> Self {
        let mut times = Self { ahead, asked: Vec::new() };
        match operation {
            Operation::Transaction { commands, .. } => {
                commands
                    .iter_mut()
                    .enumerate()
                    .for_each(|(place, command)| times.move_in(place, command));
            }
            command => times.move_in(0, command),
        }
        times
    }

    fn move_in(&mut self, place: usize, command: &mut Operation) {
        match command {
            Operation::Set { expiry: Expiry::At(When::At(at)), .. }
            | Operation::GetExpire { expiry: Expiry::At(When::At(at)), .. }
            | Operation::Expire { when: When::At(at), .. } => *at = at.saturating_add(self.ahead),
            // Rounding must happen after the conversion back.
            Operation::ExpiryTime { unit, .. } => {
                self.asked.push((place, std::mem::replace(unit, TimeUnit::Milliseconds)));
            }
            _ => {}
        }
    }

    /// Converts the absolute times in a reply back to the system clock.
    pub(super) fn move_back(&self, reply: &mut Reply) {
        for (place, unit) in &self.asked {
            let time = match *reply {
                Reply::Many(ref mut replies) => replies.get_mut(*place),
                _ => Some(&mut *reply),
            };
            // Negative values are not times: the key is missing, or has no expiry.
            if let Some(Reply::Int(time)) = time
                && *time >= 0
            {
                *time = unit.of(time.saturating_sub(self.ahead).max(0).unsigned_abs());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::tests::parse;

    const HOUR: i64 = 3_600_000;

    fn moved(line: &str) -> (Operation, Times) {
        let mut operation = parse(line).expect(line);
        assert_eq!(has_times(&operation), line.contains("AT") || line.contains("TIME"), "{line}");
        let times = Times::moved(&mut operation, HOUR);
        (operation, times)
    }

    #[test]
    fn every_time_of_day_is_moved_and_no_time_to_live() {
        for (line, same) in [
            ("SET k v EXAT 10", "SET k v PXAT 3610000"),
            ("SET k v PXAT 10", "SET k v PXAT 3600010"),
            ("GETEX k EXAT 10", "GETEX k PXAT 3610000"),
            ("GETEX k PXAT 10", "GETEX k PXAT 3600010"),
            ("EXPIREAT k 10 GT", "PEXPIREAT k 3610000 GT"),
            ("PEXPIREAT k 10", "PEXPIREAT k 3600010"),
            ("PEXPIREAT k 9223372036854775807", "PEXPIREAT k 9223372036854775807"),
            ("SET k v EX 10", "SET k v EX 10"),
            ("SET k v", "SET k v"),
            ("GETEX k PX 10", "GETEX k PX 10"),
            ("EXPIRE k 10", "EXPIRE k 10"),
            ("TTL k", "TTL k"),
            ("EXPIRETIME k", "PEXPIRETIME k"),
        ] {
            assert_eq!(moved(line).0, parse(same).expect(same), "{line}");
        }
    }

    #[test]
    fn replies_are_times_of_day_again() {
        for (line, stored, expected) in [
            ("EXPIRETIME k", 3_610_499, 10),
            ("EXPIRETIME k", 3_610_500, 11),
            ("PEXPIRETIME k", 3_610_499, 10_499),
            ("EXPIRETIME k", -1, -1),
            ("EXPIRETIME k", -2, -2),
            ("PEXPIRETIME k", 5, 0),
            ("TTL k", 3_610_000, 3_610_000),
        ] {
            let mut reply = Reply::Int(stored);
            moved(line).1.move_back(&mut reply);
            assert_eq!(reply, Reply::Int(expected), "{line}");
        }
        let commands =
            ["GET k", "EXPIRETIME k", "PEXPIREAT k 5"].map(|line| parse(line).expect(line)).into();
        let mut transaction = Operation::Transaction { watched: Vec::new(), commands };
        assert!(has_times(&transaction));
        let times = Times::moved(&mut transaction, HOUR);
        let mut reply =
            Reply::Many(vec![Reply::Int(HOUR), Reply::Int(HOUR + 9_000), Reply::Int(1)]);
        times.move_back(&mut reply);
        assert_eq!(reply, Reply::Many(vec![Reply::Int(HOUR), Reply::Int(9), Reply::Int(1)]));
        times.move_back(&mut Reply::Aborted);
    }
}
