//! Runs commands that read before they write on a local copy of their keys, called a draft.
//!
//! The log contains only simple operations. A script, or a composed command such as `RENAME`, first runs on a
//! temporary store that holds the current values of its keys. Its writes are then submitted as one
//! transaction, which executes only if none of those keys has changed. Otherwise the command runs again. The
//! command is therefore atomic, and the replicas need no support for it.

use super::{ErrorText, Handler, Local, look_up};
use crate::store::{
    Condition, Expiry, ExpiryCondition, Moment, Operation, Reply, Store, TimeUnit, Version, When,
};
use bytes::Bytes;
use std::collections::BTreeMap;

/// Why a command stopped without a reply.
#[derive(Debug)]
pub(crate) enum Stop {
    /// It needs keys that were not loaded. The caller loads them and runs it again.
    Keys(Vec<Bytes>),
    /// It needs the log's time. The caller fetches the time and runs it again.
    Time,
    /// The command failed. As in Redis, the earlier writes of a script remain.
    Failed(ErrorText),
    /// The command is unsupported or exceeds a limit. Nothing may be executed.
    Refused(ErrorText),
}

/// The state of a key in the replicated store.
#[derive(Clone, Debug)]
pub(crate) struct KeyState {
    pub(crate) value: Option<Bytes>,
    /// The expiry, in milliseconds since 1970 in log time.
    pub(crate) deadline: Option<u64>,
    pub(crate) version: Version,
}

impl KeyState {
    /// Reads the state of a key from a store.
    pub(crate) fn new(store: &Store, key: &Bytes) -> Self {
        let value = match store.read(&Operation::Get { key: key.clone() }) {
            Reply::Bulk(value) => Some(value),
            _ => None,
        };
        let deadline = match store
            .read(&Operation::ExpiryTime { key: key.clone(), unit: TimeUnit::Milliseconds })
        {
            Reply::Int(at) => u64::try_from(at).ok(),
            _ => None,
        };
        Self { value, deadline, version: store.version(key) }
    }
}

pub(crate) type Keys = BTreeMap<Bytes, KeyState>;

/// The state that a draft starts from, as one linearizable read saw it.
#[derive(Debug)]
pub(crate) enum Base {
    /// The keys that the command is expected to use.
    Keys(Keys),
    /// A [view](Store::view) of all keys. It costs more than reading a few.
    Store(Store),
}

impl Base {
    /// Returns `None` if the key was not read.
    pub(crate) fn get(&self, key: &Bytes) -> Option<KeyState> {
        match self {
            Self::Keys(keys) => keys.get(key).cloned(),
            Self::Store(store) => Some(KeyState::new(store, key)),
        }
    }
}

/// How many keys a draft may use.
pub(crate) const KEYS_MAX: usize = 10_000;
/// The limit on the total bytes of those keys' names, and separately of their values.
const KEYS_BYTES_MAX: usize = 8 << 20;

/// The changes are one operation of the log, so they must fit one.
const CHANGED_BYTES_MAX: usize = 3 << 20;

/// The most [steps](Store::work) of a transaction, during which no replica sends or answers heartbeats.
pub(crate) const TRANSACTION_STEPS_MAX: u64 = 1 << 25;

pub(crate) fn transaction_too_slow(steps: u64) -> ErrorText {
    format!(
        "ERR the transaction needs about {steps} steps, and the limit is {TRANSACTION_STEPS_MAX}: run KEYS and SCAN outside it, or edit \
         fewer large values at once; nothing was executed"
    )
    .into()
}

/// The draft's time until a command needs the real one. It is above zero, so that an expiry of zero has
/// passed.
const NO_TIME: u64 = 1;

pub(crate) struct Draft<'a> {
    base: &'a Base,
    /// The keys that were used, as `base` has them.
    keys: Keys,
    name_bytes: usize,
    value_bytes: usize,
    now: Option<u64>,
    store: Store,
    changes: Vec<Operation>,
    changed_bytes: usize,
    /// By how much the changes have grown `store`, or shrunk it.
    grown_bytes: i64,
    /// See [`Store::work`].
    steps: u64,
    /// Whether a key was given an absolute expiry.
    has_set_ends: bool,
}

impl<'a> Draft<'a> {
    /// Creates a draft. `now` is the log time in milliseconds since 1970, if an earlier run needed it.
    pub(crate) fn new(base: &'a Base, now: Option<u64>) -> Self {
        Self {
            base,
            keys: Keys::new(),
            name_bytes: 0,
            value_bytes: 0,
            now,
            store: Store::default(),
            changes: Vec::new(),
            changed_bytes: 0,
            grown_bytes: 0,
            steps: 0,
            has_set_ends: false,
        }
    }

    /// Returns the bytes by which the changes grow the store.
    pub(crate) fn growth(&self) -> u64 {
        self.grown_bytes.try_into().unwrap_or(0)
    }

    pub(crate) fn change_count(&self) -> usize {
        self.changes.len()
    }

    /// Returns the keys that were used, which must not have changed, and the operations to execute in that
    /// case.
    pub(crate) fn into_changes(self) -> (Keys, Vec<Operation>) {
        (self.keys, self.changes)
    }

    fn apply(&mut self, operation: &Operation) -> Reply {
        let timestamp = self.now.unwrap_or(NO_TIME).saturating_mul(1_000_000);
        self.store.apply(Moment { timestamp, op: 1 }, operation)
    }

    /// Executes one command.
    pub(crate) fn command(&mut self, words: &[Bytes]) -> Result<Reply, Stop> {
        let row = look_up(words).map_err(Stop::Failed)?;
        match row.run {
            Handler::Store(parse) => self.execute(parse(words).map_err(Stop::Failed)?),
            Handler::Composed(run) => run(words, self),
            Handler::Local(Local::Time) => {
                let now = self.now.ok_or(Stop::Time)?;
                let text = |number: u64| Some(number.to_string().into());
                Ok(Reply::Array(vec![text(now / 1000), text(now % 1000 * 1000)]))
            }
            _ => Err(Stop::Failed("ERR This Redis command is not allowed from script".into())),
        }
    }

    pub(crate) fn execute(&mut self, operation: Operation) -> Result<Reply, Stop> {
        let Some(touched) = keys(&operation) else {
            let text = "ERR commands that visit all keys are not allowed in a script, or in a transaction with a script or composed command";
            return Err(Stop::Refused(text.into()));
        };
        self.load(&touched)?;
        if self.now.is_none() && self.needs_time(&operation, &touched) {
            return Err(Stop::Time);
        }
        self.carry_out(operation)
    }

    /// Sets a key with the given deadline.
    pub(crate) fn set_until(
        &mut self,
        key: Bytes,
        value: Bytes,
        deadline: Option<i64>,
    ) -> Result<(), Stop> {
        self.load(&[&key])?;
        self.has_set_ends |= deadline.is_some();
        let expiry = deadline.map_or(Expiry::Clear, |at| Expiry::At(When::At(at)));
        let condition = Condition::Always;
        self.carry_out(Operation::Set { key, value, condition, get: false, expiry }).map(drop)
    }

    /// Copies keys from the base when they are first used.
    fn load(&mut self, keys: &[&Bytes]) -> Result<(), Stop> {
        let mut missing = Vec::new();
        for &key in keys {
            if !self.keys.contains_key(key) {
                match self.base.get(key) {
                    Some(seen) => self.admit(key, seen)?,
                    // More than the limit would only be collected to be refused.
                    None if missing.len() > KEYS_MAX => break,
                    None => missing.push(key.clone()),
                }
            }
        }
        if missing.is_empty() { Ok(()) } else { Err(Stop::Keys(missing)) }
    }

    fn admit(&mut self, key: &Bytes, seen: KeyState) -> Result<(), Stop> {
        self.name_bytes += key.len();
        self.value_bytes += seen.value.as_ref().map_or(0, Bytes::len);
        if self.keys.len() == KEYS_MAX || self.name_bytes.max(self.value_bytes) > KEYS_BYTES_MAX {
            let text = format!(
                "ERR the command touches more than {KEYS_MAX} keys, or {KEYS_BYTES_MAX} bytes of values or of key names; nothing was executed"
            );
            return Err(Stop::Refused(text.into()));
        }
        if let Some(value) = &seen.value {
            let expiry =
                seen.deadline.map_or(Expiry::Clear, |at| Expiry::At(When::At(at.cast_signed())));
            let (key, value, condition) = (key.clone(), value.clone(), Condition::Always);
            self.apply(&Operation::Set { key, value, condition, get: false, expiry });
        }
        self.keys.insert(key.clone(), seen);
        Ok(())
    }

    fn carry_out(&mut self, operation: Operation) -> Result<Reply, Stop> {
        self.steps += self.store.work(&operation);
        if self.steps > TRANSACTION_STEPS_MAX {
            return Err(Stop::Refused(transaction_too_slow(self.steps)));
        }
        let before = self.store.used_bytes().cast_signed();
        let reply = self.apply(&operation);
        self.grown_bytes += self.store.used_bytes().cast_signed() - before;
        if let Reply::Error(error) = reply {
            return Err(Stop::Failed(error.to_string().into()));
        }
        if !operation.is_read()
            && let Some(change) = change(operation, &reply)
        {
            self.changed_bytes += change.size();
            if self.changed_bytes > CHANGED_BYTES_MAX {
                let text = format!(
                    "ERR the writes exceed the limit of {CHANGED_BYTES_MAX} bytes; nothing was executed"
                );
                return Err(Stop::Refused(text.into()));
            }
            self.changes.push(change);
        }
        Ok(reply)
    }

    /// Returns whether the reply depends on the log's time. A TTL that this draft has set does not, because
    /// it is relative.
    fn needs_time(&self, operation: &Operation, touched: &[&Bytes]) -> bool {
        let ends = || {
            touched
                .iter()
                .any(|key| self.keys.get(*key).is_some_and(|seen| seen.deadline.is_some()))
        };
        match operation {
            Operation::TimeToLive { .. } => self.has_set_ends || ends(),
            Operation::ExpiryTime { .. } => !self.changes.is_empty(),
            Operation::Expire { condition, when, .. } => {
                matches!(when, When::At(_)) || (*condition != ExpiryCondition::Always && ends())
            }
            Operation::Set { expiry, .. } | Operation::GetExpire { expiry, .. } => {
                matches!(expiry, Expiry::At(When::At(_)))
            }
            Operation::Get { .. }
            | Operation::SetIfMissing { .. }
            | Operation::GetDelete { .. }
            | Operation::GetMany { .. }
            | Operation::SetMany { .. }
            | Operation::Delete { .. }
            | Operation::Exists { .. }
            | Operation::Length { .. }
            | Operation::Append { .. }
            | Operation::Add { .. }
            | Operation::Type { .. }
            | Operation::CompareAndSet { .. }
            | Operation::Persist { .. }
            | Operation::Size
            | Operation::Flush
            | Operation::Keys { .. }
            | Operation::Scan { .. }
            | Operation::RandomKey { .. }
            | Operation::Transaction { .. } => false,
        }
    }
}

/// Returns the keys that an operation touches, or `None` if it may touch any key.
pub(crate) fn keys(operation: &Operation) -> Option<Vec<&Bytes>> {
    Some(match operation {
        Operation::Get { key }
        | Operation::Set { key, .. }
        | Operation::SetIfMissing { key, .. }
        | Operation::GetDelete { key }
        | Operation::Length { key }
        | Operation::Append { key, .. }
        | Operation::Add { key, .. }
        | Operation::Type { key }
        | Operation::CompareAndSet { key, .. }
        | Operation::GetExpire { key, .. }
        | Operation::Expire { key, .. }
        | Operation::Persist { key }
        | Operation::TimeToLive { key, .. }
        | Operation::ExpiryTime { key, .. } => vec![key],
        Operation::GetMany { keys } | Operation::Delete { keys } | Operation::Exists { keys } => {
            keys.iter().collect()
        }
        Operation::SetMany { pairs } => pairs.iter().step_by(2).collect(),
        Operation::Size
        | Operation::Flush
        | Operation::Keys { .. }
        | Operation::Scan { .. }
        | Operation::RandomKey { .. }
        | Operation::Transaction { .. } => return None,
    })
}

/// Returns the plain write that an operation amounted to, without its condition or returned value. The log
/// executes it slightly later, when a condition could evaluate differently, and a transaction's reply has
/// less capacity.
fn change(operation: Operation, reply: &Reply) -> Option<Operation> {
    Some(match operation {
        Operation::TimeToLive { .. } => return None,
        Operation::Set { get: false, .. } if *reply == Reply::Nil => return None,
        Operation::Set { key, value, condition, expiry, .. } => {
            Operation::Set { key, value, condition, get: false, expiry }
        }
        Operation::GetDelete { key } => Operation::Delete { keys: vec![key] },
        Operation::GetExpire { key, expiry } => match expiry {
            Expiry::Keep => return None,
            Expiry::Clear => Operation::Persist { key },
            Expiry::At(when) => Operation::Expire { key, when, condition: ExpiryCondition::Always },
        },
        Operation::Expire { .. } if *reply == Reply::Int(0) => return None,
        Operation::Expire { key, when, .. } => {
            Operation::Expire { key, when, condition: ExpiryCondition::Always }
        }
        other => other,
    })
}
