//! Executes scripts and composed commands atomically. See [`draft`](crate::command::draft).

use super::{Backend, Freshness, ServerContext};
use crate::command::{
    self, ErrorText,
    draft::{self, Base, Draft, KEYS_MAX, KeyState, Keys, Stop},
    script::{self, Budget, Interpreter, Script},
};
use crate::resp::{Protocol, Writer};
use crate::store::{
    Condition, Expiry, Operation, REPLY_BYTES_MAX, Reply, Store, StoreError, TimeUnit, Version,
    When,
};
use bytes::{Bytes, BytesMut};
use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::Instant,
};
use tokio::sync::Mutex;
use vsr_actor::RequestError;

/// One of the commands that are executed together.
#[derive(Debug)]
pub(super) enum Action {
    Operation(Operation),
    Composed(fn(&[Bytes], &mut Draft<'_>) -> Result<Reply, Stop>, Vec<Bytes>),
    Script(Arc<Script>, Vec<Bytes>),
    /// A command whose reply is already known.
    Done(Bytes),
}

impl Action {
    /// Returns its approximate size in memory.
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Composed(_, words) | Self::Script(_, words) => {
                words.iter().map(|word| word.len() + 32).sum()
            }
            Self::Operation(operation) => operation.size(),
            Self::Done(bytes) => bytes.len(),
        }
    }

    /// Returns a key that it is certain to touch.
    fn key(&self) -> Option<&Bytes> {
        match self {
            Self::Composed(_, words) => words.get(1),
            Self::Script(_, words) => words.get(3),
            Self::Operation(_) | Self::Done(_) => None,
        }
    }

    /// The keys that it probably uses. They are read before the first run.
    fn expected_keys(&self) -> Vec<&Bytes> {
        match self {
            Self::Operation(operation) => draft::keys(operation).unwrap_or_default(),
            Self::Composed(_, words) | Self::Script(_, words) => {
                command::keys(words).unwrap_or_default()
            }
            Self::Done(_) => Vec::new(),
        }
    }

    /// `room`: the bytes of values that the reply may still take.
    fn run(
        &self,
        draft: &mut Draft<'_>,
        interpreter: &mut Interpreter,
        protocol: Protocol,
        room: &mut usize,
        out: &mut BytesMut,
    ) -> Result<(), Stop> {
        let reply = match self {
            Self::Done(bytes) => {
                out.extend_from_slice(bytes);
                return Ok(());
            }
            Self::Script(script, words) => {
                let arguments = script::arguments(words).map_err(Stop::Failed)?;
                return interpreter.run(script, arguments, draft, &mut Writer::new(out, protocol));
            }
            // A write that returns a value must fail before it changes anything.
            Self::Operation(
                Operation::Set { key, get: true, .. }
                | Operation::GetDelete { key }
                | Operation::GetExpire { key, .. },
            ) if reply_bytes(&draft.execute(Operation::Get { key: key.clone() })?) > *room => {
                Ok(Reply::Error(StoreError::ReplyTooLarge))
            }
            Self::Operation(operation) => draft.execute(operation.clone()),
            Self::Composed(run, words) => run(words, draft),
        };
        let reply = reply.map(|reply| match room.checked_sub(reply_bytes(&reply)) {
            Some(left) => {
                *room = left;
                reply
            }
            None => Reply::Error(StoreError::ReplyTooLarge),
        });
        let mut writer = Writer::new(out, protocol);
        match reply {
            Ok(reply) => writer.reply(&reply),
            Err(Stop::Failed(text)) => writer.error(&text),
            Err(other) => return Err(other),
        }
        Ok(())
    }
}

/// Returns what a reply counts against [`REPLY_BYTES_MAX`], as in a transaction of the store.
fn reply_bytes(reply: &Reply) -> usize {
    const PART_BYTES: usize = 8;
    match reply {
        Reply::Bulk(value) => value.len() + PART_BYTES,
        Reply::Array(values) => reply.size() + values.len() * PART_BYTES,
        _ => 0,
    }
}

/// Serialises a port's jobs that touch the same key. Concurrent jobs would otherwise conflict, and all but
/// one would have to run again.
#[derive(Debug)]
pub(super) struct KeyLocks(Vec<Mutex<()>>);

impl Default for KeyLocks {
    fn default() -> Self {
        Self((0..256).map(|_| Mutex::default()).collect())
    }
}

/// How often a job runs while other clients keep changing its keys.
const TRIES_MAX: usize = 200;
/// How often unexpected keys are read by name. After that the job runs on a view of all keys, so that it does
/// not run once per key.
const MISSES_MAX: usize = 2;

/// The outcome of a job.
#[derive(Debug)]
pub(super) enum Executed {
    /// The concatenated replies.
    Replies(BytesMut),
    /// A watched key had changed.
    Aborted,
    Refused(ErrorText),
}

pub(super) struct Job {
    pub(super) actions: Vec<Action>,
    /// The keys that must not have changed.
    pub(super) watched: Vec<(Bytes, Version)>,
    pub(super) protocol: Protocol,
}

/// The result of one run of a job.
struct Drafted {
    replies: BytesMut,
    used: Keys,
    changes: Vec<Operation>,
    /// Bytes by which the changes grow the store.
    growth: u64,
}

impl Job {
    /// Runs all actions on a draft. Also returns what is left of the budget.
    fn run(
        &self,
        base: &Base,
        now: Option<u64>,
        budget: Budget,
    ) -> (Result<Drafted, Stop>, Budget) {
        let (mut draft, mut interpreter) = (Draft::new(base, now), Interpreter::new(budget));
        let mut replies = BytesMut::new();
        let mut room = REPLY_BYTES_MAX;
        let run = |action: &Action| {
            action.run(&mut draft, &mut interpreter, self.protocol, &mut room, &mut replies)
        };
        let result = self.actions.iter().try_for_each(run);
        let (growth, (used, changes)) = (draft.growth(), draft.into_changes());
        (result.map(|()| Drafted { replies, used, changes, growth }), interpreter.into_budget())
    }

    /// Executes the job atomically.
    pub(super) async fn execute<B: Backend>(self, shared: &ServerContext<B>) -> Executed {
        let key_locks = &shared.key_locks;
        let keys = self.actions.iter().filter_map(Action::key);
        let mut places: Vec<usize> = keys.map(|key| place(key) % key_locks.0.len()).collect();
        // All jobs lock in the same order, which prevents deadlocks.
        places.sort_unstable();
        places.dedup();
        let mut held = Vec::new();
        for place in places {
            held.push(key_locks.0[place].lock().await);
        }
        match Arc::new(self).attempt(shared).await {
            Ok(executed) => executed,
            Err(error) => Executed::Refused(shared.error_reply(&error).into()),
        }
    }

    async fn attempt<B: Backend>(
        self: Arc<Self>,
        shared: &ServerContext<B>,
    ) -> Result<Executed, RequestError> {
        let ServerContext { backend, scripts, .. } = shared;
        let has_script = self.actions.iter().any(|action| matches!(action, Action::Script(..)));
        let mut names: BTreeSet<Bytes> = self.watched.iter().map(|(key, _)| key.clone()).collect();
        names.extend(self.actions.iter().flat_map(Action::expected_keys).take(KEYS_MAX).cloned());
        let (mut clock, mut budget, mut misses, mut conflicts) = (None, Budget::FULL, 0, 0);
        while conflicts < TRIES_MAX {
            // A view keeps old values in memory, so a script does not wait for a thread while it holds one.
            let needs_view = misses > MISSES_MAX;
            let early = if has_script && needs_view { Some(scripts.thread().await) } else { None };
            let base =
                if needs_view { view(backend).await? } else { read_keys(backend, &names).await? };
            if self
                .watched
                .iter()
                .any(|(key, version)| base.get(key).is_none_or(|seen| seen.version != *version))
            {
                return Ok(Executed::Aborted);
            }
            let job = self.clone();
            let run = move || {
                let now = clock
                    .map(|(now, since): (u64, Instant)| now + since.elapsed().as_millis() as u64);
                job.run(&base, now, budget)
            };
            let ran = match early {
                Some(thread) => async { thread?.run(run).await }.await,
                None if has_script => async { scripts.thread().await?.run(run).await }.await,
                None => Ok(run()),
            };
            let result;
            (result, budget) = ran.unwrap_or_else(|text| (Err(Stop::Refused(text)), budget));
            let Drafted { replies, used, changes: commands, growth } = match result {
                Ok(drafted) => drafted,
                Err(Stop::Keys(more)) => {
                    misses += if names.len() + more.len() > KEYS_MAX { MISSES_MAX + 1 } else { 1 };
                    names.extend(more);
                    continue;
                }
                // This happens once: with a clock, the draft does not ask again.
                Err(Stop::Time) => {
                    clock = Some((time(backend).await?, Instant::now()));
                    continue;
                }
                // The script fitted the budget before, so it can succeed when the client sends it again.
                Err(Stop::Refused(text)) if conflicts > 0 && budget.is_spent() => {
                    let text = text.trim_start_matches("ERR ");
                    let text = format!(
                        "TRYAGAIN other clients changed the keys, and with its reruns {text}"
                    );
                    return Ok(Executed::Refused(text.into()));
                }
                Err(Stop::Failed(text) | Stop::Refused(text)) => {
                    return Ok(Executed::Refused(text));
                }
            };
            if commands.is_empty() {
                return Ok(Executed::Replies(replies));
            }
            let _reservation = match shared.reserve(growth).await {
                Ok(reservation) => reservation,
                Err(text) => return Ok(Executed::Refused(text)),
            };
            let mut watched: BTreeMap<Bytes, Version> = self.watched.iter().cloned().collect();
            watched.extend(used.into_iter().map(|(key, seen)| (key, seen.version)));
            let watched = watched.into_iter().collect();
            match backend.submit(Operation::Transaction { watched, commands }).await?.await? {
                Reply::Aborted => conflicts += 1,
                Reply::Error(error) => return Ok(Executed::Refused(error.to_string().into())),
                _ => return Ok(Executed::Replies(replies)),
            }
        }
        let text = format!(
            "TRYAGAIN other clients changed the keys during each of {TRIES_MAX} attempts; nothing was executed"
        );
        Ok(Executed::Refused(text.into()))
    }
}

fn place(key: &[u8]) -> usize {
    vsr_actor::vsr_core::checksum(key) as usize
}

async fn read_keys<B: Backend>(backend: &B, names: &BTreeSet<Bytes>) -> Result<Base, RequestError> {
    let names = names.clone();
    let read = move |store: &Store| {
        let keys = names.iter().map(|key| (key.clone(), KeyState::new(store, key))).collect();
        (Base::Keys(keys), names.iter().filter_map(|key| store.deadline_of(key)).min())
    };
    backend.read_unexpired(Freshness::Linearizable, read).await
}

async fn view<B: Backend>(backend: &B) -> Result<Base, RequestError> {
    let read = |store: &Store| (Base::Store(store.view()), store.valid_until(&Operation::Size));
    backend.read_unexpired(Freshness::Linearizable, read).await
}

/// Returns the log's time, which only an operation can observe. A transaction sets a short-lived key with an
/// unused name and reads its expiry.
async fn time<B: Backend>(backend: &B) -> Result<u64, RequestError> {
    let key = Bytes::from(format!("vsr-kv:time:{:016x}", RandomState::new().hash_one(())));
    let (value, condition, expiry) = (Bytes::new(), Condition::Always, Expiry::At(When::In(1)));
    let commands = vec![
        Operation::Set { key: key.clone(), value, condition, get: false, expiry },
        Operation::ExpiryTime { key: key.clone(), unit: TimeUnit::Milliseconds },
        Operation::Delete { keys: vec![key] },
    ];
    let reply =
        backend.submit(Operation::Transaction { watched: Vec::new(), commands }).await?.await?;
    Ok(match reply {
        Reply::Many(replies) => match replies.get(1) {
            Some(Reply::Int(end)) => u64::try_from(end - 1).unwrap_or(0),
            _ => 0,
        },
        _ => 0,
    })
}
