//! Key expiry. Deadlines are always in log time: a TTL is added to the timestamp of the operation that sets
//! it.

use super::{
    Expiry, ExpiryCondition, Moment, Operation, Reply, Store, TimeUnit, When, value_or_nil,
};

/// The most keys that one tick removes. If more are due, another tick follows at once, and other operations
/// can run in between.
const REMOVED_PER_TICK: usize = 1000;

impl Store {
    /// Returns when the next tick is due. For keys that the last tick left over, this is just after the
    /// current time, because it must differ from that tick's time.
    pub(super) fn due(&self) -> Option<u64> {
        let next = self.keys.moment().timestamp.saturating_add(1);
        self.keys.first_deadline().map(|at| Moment::timestamp_of(at).max(next))
    }

    /// Returns the deadline of a key in milliseconds, if the key is visible and has one.
    #[must_use]
    pub fn deadline_of(&self, key: &[u8]) -> Option<u64> {
        self.keys.first_deadline().and_then(|_| self.keys.get(key)?.expires)
    }

    /// Returns the first deadline, in milliseconds, that may change the reply to a [read](Self::read).
    #[must_use]
    pub fn valid_until(&self, read: &Operation) -> Option<u64> {
        let first = self.keys.first_deadline()?;
        if read.is_walk() || *read == Operation::Size {
            return Some(first);
        }
        read.keys().filter_map(|key| self.deadline_of(key)).min()
    }

    /// Advances the time, and removes a bounded number of expired keys.
    pub fn tick(&mut self, moment: Moment) {
        self.keys.advance(moment);
        self.keys.remove_expired(REMOVED_PER_TICK);
        self.publish_size();
    }

    /// Returns the new deadline of a key whose current deadline is `present`.
    pub(super) fn deadline(&self, expiry: Expiry, present: Option<u64>) -> Option<u64> {
        match expiry {
            Expiry::Clear => None,
            Expiry::Keep => present,
            Expiry::At(when) => Some(self.point(when)),
        }
    }

    /// Times before 1970 become 0, which has also passed.
    fn point(&self, when: When) -> u64 {
        let now = i64::try_from(self.keys.moment().milliseconds()).unwrap_or(i64::MAX);
        let at = match when {
            When::In(milliseconds) => now.saturating_add(milliseconds),
            When::At(milliseconds) => milliseconds,
        };
        u64::try_from(at).unwrap_or(0)
    }

    pub(super) fn get_expire(&mut self, key: &[u8], expiry: Expiry) -> Reply {
        let Some(entry) = self.keys.get(key) else { return Reply::Nil };
        let (value, present) = (entry.value.clone(), entry.expires);
        let wanted = self.deadline(expiry, present);
        // If nothing changes, this is a read and does not affect `WATCH`. Setting the same deadline again
        // counts as a change.
        if wanted != present || matches!(expiry, Expiry::At(_)) {
            self.keys.change(key, |entry| entry.expires = wanted);
        }
        value_or_nil(Some(value))
    }

    pub(super) fn expire(&mut self, key: &[u8], when: When, condition: ExpiryCondition) -> Reply {
        let Some(entry) = self.keys.get(key) else { return Reply::Int(0) };
        let at = self.point(when);
        let wanted = match (condition, entry.expires) {
            (ExpiryCondition::Always, _)
            | (ExpiryCondition::Missing, None)
            | (ExpiryCondition::Present, Some(_))
            // A key without a deadline lives longer than any.
            | (ExpiryCondition::Sooner, None) => true,
            (ExpiryCondition::Later, Some(present)) => at > present,
            (ExpiryCondition::Sooner | ExpiryCondition::PresentAndSooner, Some(present)) => at < present,
            (ExpiryCondition::Missing, Some(_))
            | (ExpiryCondition::Present | ExpiryCondition::Later | ExpiryCondition::PresentAndSooner, None) => {
                false
            }
        };
        if wanted {
            self.keys.change(key, |entry| entry.expires = Some(at));
        }
        Reply::Int(wanted.into())
    }

    pub(super) fn persist(&mut self, key: &[u8]) -> Reply {
        let endless = self.keys.get(key).is_none_or(|entry| entry.expires.is_none());
        if !endless {
            self.keys.change(key, |entry| entry.expires = None);
        }
        Reply::Int((!endless).into())
    }

    pub(super) fn time_to_live(&self, key: &[u8], unit: TimeUnit) -> Reply {
        let now = self.keys.moment().milliseconds();
        self.time_of(key, unit, |at| at.saturating_sub(now))
    }

    pub(super) fn expiry_time(&self, key: &[u8], unit: TimeUnit) -> Reply {
        self.time_of(key, unit, |at| at)
    }

    /// As in Redis, returns -2 for a missing key and -1 for a key without a deadline, and rounds seconds.
    fn time_of(&self, key: &[u8], unit: TimeUnit, milliseconds: impl FnOnce(u64) -> u64) -> Reply {
        Reply::Int(match self.keys.get(key).map(|entry| entry.expires) {
            None => -2,
            Some(None) => -1,
            Some(Some(at)) => unit.of(milliseconds(at)),
        })
    }
}
