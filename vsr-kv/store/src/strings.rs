//! Operations on values: set, get, delete, append and increment.

use super::{
    Condition, Expiry, PART_BYTES, Reply, Store, StoreError, VALUE_BYTES_MAX, length,
    parse_integer, value_or_nil,
};
use bytes::Bytes;
use vsr_actor::free_aside;

impl Store {
    pub(super) fn set(
        &mut self,
        key: &[u8],
        value: &[u8],
        condition: Condition,
        get: bool,
        expiry: Expiry,
    ) -> Reply {
        // A plain SET does not need the previous entry.
        let asks = get || condition != Condition::Always || expiry == Expiry::Keep;
        let old = asks
            .then(|| self.keys.get(key))
            .flatten()
            .map(|entry| (entry.value.clone(), entry.expires));
        let wanted = match condition {
            Condition::Always => true,
            Condition::Missing => old.is_none(),
            Condition::Present => old.is_some(),
        };
        let (old, expires) = old.unzip();
        if wanted {
            if value.len() > VALUE_BYTES_MAX {
                return Reply::Error(StoreError::ValueTooLong);
            }
            let expires = self.deadline(expiry, expires.flatten());
            self.keys.put(key, value, expires);
        }
        match (get, wanted) {
            (true, _) => value_or_nil(old),
            (false, true) => Reply::Ok,
            (false, false) => Reply::Nil,
        }
    }

    pub(super) fn set_if_missing(&mut self, key: &[u8], value: &[u8]) -> Reply {
        if self.keys.contains(key) {
            return Reply::Int(0);
        }
        match self.set(key, value, Condition::Always, false, Expiry::Clear) {
            Reply::Ok => Reply::Int(1),
            refused => refused,
        }
    }

    pub(super) fn compare_and_set(&mut self, key: &[u8], old: &[u8], new: &[u8]) -> Reply {
        match self.keys.get(key) {
            None => Reply::Nil,
            Some(entry) if entry.value != old => Reply::Int(0),
            Some(_) => match self.set(key, new, Condition::Always, false, Expiry::Keep) {
                Reply::Ok => Reply::Int(1),
                refused => refused,
            },
        }
    }

    pub(super) fn get_many(&self, keys: &[Bytes], room: usize) -> Reply {
        let mut bytes = 0;
        let mut values = Vec::with_capacity(keys.len());
        for key in keys {
            let value = self.keys.get(key).map(|entry| entry.value.clone());
            // A nil or a length also takes space in the reply.
            bytes += value.as_ref().map_or(0, Bytes::len) + PART_BYTES;
            if bytes > room {
                return Reply::Error(StoreError::ReplyTooLarge);
            }
            values.push(value);
        }
        Reply::Array(values)
    }

    pub(super) fn set_many(&mut self, pairs: &[Bytes]) -> Reply {
        let (pairs, _) = pairs.as_chunks::<2>();
        if pairs.iter().any(|[_, value]| value.len() > VALUE_BYTES_MAX) {
            return Reply::Error(StoreError::ValueTooLong);
        }
        for [key, value] in pairs {
            self.keys.put(key, value, None);
        }
        Reply::Ok
    }

    pub(super) fn delete(&mut self, keys: &[Bytes]) -> Reply {
        let removed = keys.iter().filter_map(|key| self.keys.remove(key));
        if let [_] = keys {
            return length(removed.count());
        }
        // Freeing the values takes as long as finding them.
        let removed: Vec<_> = removed.collect();
        let count = removed.len();
        free_aside(removed);
        length(count)
    }

    pub(super) fn append(&mut self, key: &[u8], more: &[u8]) -> Reply {
        let before = self.keys.get(key).map_or(0, |entry| entry.value.len());
        if before + more.len() > VALUE_BYTES_MAX {
            return Reply::Error(StoreError::ValueTooLong);
        }
        let known = self.keys.change(key, |entry| {
            // Append in place if the value is not shared, so that many small appends do not copy it each
            // time.
            let mut value = Vec::from(std::mem::take(&mut entry.value));
            if value.capacity() < before + more.len() {
                // `maxmemory` does not count spare capacity, so it must stay small.
                value.reserve_exact(more.len() + before / 16);
            }
            value.extend_from_slice(more);
            entry.value = value.into();
        });
        if known.is_none() {
            self.keys.put(key, more, None);
        }
        length(before + more.len())
    }

    pub(super) fn add(&mut self, key: &[u8], delta: i64) -> Reply {
        let number = match self.keys.get(key) {
            None => 0,
            Some(entry) => match parse_integer(&entry.value) {
                Some(number) => number,
                None => return Reply::Error(StoreError::NotAnInteger),
            },
        };
        let Some(sum) = number.checked_add(delta) else {
            return Reply::Error(StoreError::Overflow);
        };
        self.set(key, sum.to_string().as_bytes(), Condition::Always, false, Expiry::Keep);
        Reply::Int(sum)
    }
}
