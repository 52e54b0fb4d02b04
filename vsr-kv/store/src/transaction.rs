//! Transactions: several commands that are executed atomically, as one operation of the log.

use super::{Operation, PART_BYTES, REPLY_BYTES_MAX, Reply, Store, Version};
use bytes::Bytes;

impl Store {
    /// As in Redis, a failing command returns its error, and the others are still executed.
    pub(super) fn transaction(
        &mut self,
        watched: &[(Bytes, Version)],
        commands: &[Operation],
    ) -> Reply {
        if watched.iter().any(|(key, version)| self.keys.version(key) != *version) {
            return Reply::Aborted;
        }
        // The replies share one budget, in which space for an integer or an error is reserved for each.
        let mut room = REPLY_BYTES_MAX.saturating_sub(commands.len() * PLACE_BYTES);
        self.keys.defer_seals();
        let replies = commands.iter().map(|command| {
            let reply = self.execute(command, room);
            room = room.saturating_sub(reply.size() + reply.parts() * PART_BYTES);
            reply
        });
        let replies = replies.collect();
        self.keys.seal();
        Reply::Many(replies)
    }
}

/// The maximum encoded size of an integer reply.
const PLACE_BYTES: usize = 11;
/// The maximum number of commands in a transaction, so that their replies fit.
pub const COMMANDS_MAX: usize = 64 << 10;

const _: () = assert!(COMMANDS_MAX * PLACE_BYTES <= REPLY_BYTES_MAX / 2);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ExpiryCondition, Moment, When};
    use vsr_actor::Snapshot;

    /// Replicas of other versions hash after every command, and must reach the same digest.
    #[test]
    fn deferred_hashing_gives_the_digest_of_single_commands() {
        let mut commands = Vec::new();
        for key in ["kept", "deleted", "replaced"].map(Bytes::from) {
            let (when, condition) = (When::In(5), ExpiryCondition::Always);
            commands.extend([
                Operation::SetIfMissing { key: key.clone(), value: vec![0; 4096].into() },
                Operation::Append { key: key.clone(), value: "more".into() },
                Operation::Expire { key, when, condition },
            ]);
        }
        commands.push(Operation::Delete { keys: vec!["deleted".into()] });
        commands.push(Operation::SetMany { pairs: vec!["replaced".into(), "short".into()] });
        let (mut single, mut together) = (Store::default(), Store::default());
        for command in &commands {
            single.apply(Moment::default(), command);
        }
        together
            .apply(Moment::default(), &Operation::Transaction { watched: Vec::new(), commands });
        assert_eq!((together.digest(), together.check()), (single.digest(), Ok(())));
    }
}
