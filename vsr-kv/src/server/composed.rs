//! Executes what is made of several operations as one: see [`draft`](crate::command::draft).

use super::{Backend, Freshness};
use crate::command::{
    ErrorText,
    draft::{Draft, Keys, Seen, Stop},
    script::{self, Script},
};
use crate::resp::{Protocol, Writer};
use crate::store::{Condition, Expiry, Operation, Reply, Store, TimeUnit, Version, When};
use bytes::{Bytes, BytesMut};
use std::{
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::Instant,
};
use tokio::sync::Mutex;
use vsr_actor::RequestError;

/// A command among those that are executed together.
#[derive(Debug)]
pub(super) enum Action {
    Operation(Operation),
    Composed(fn(&[Bytes], &mut Draft<'_>) -> Result<Reply, Stop>, Vec<Bytes>),
    Script(Arc<Script>, Vec<Bytes>),
    /// Its reply is known.
    Done(Bytes),
}

impl Action {
    /// About how many bytes of memory it takes.
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Composed(_, words) | Self::Script(_, words) => {
                words.iter().map(|word| word.len() + 32).sum()
            }
            Self::Operation(operation) => operation.size(),
            Self::Done(bytes) => bytes.len(),
        }
    }

    /// A key that it touches for sure.
    fn key(&self) -> Option<&Bytes> {
        match self {
            Self::Composed(_, words) => words.get(1),
            Self::Script(_, words) => words.get(3),
            Self::Operation(_) | Self::Done(_) => None,
        }
    }

    fn run(&self, draft: &mut Draft<'_>, protocol: Protocol, out: &mut BytesMut) -> Result<(), Stop> {
        let reply = match self {
            Self::Done(bytes) => {
                out.extend_from_slice(bytes);
                return Ok(());
            }
            Self::Script(script, words) => {
                return match script::arguments(words) {
                    Ok(arguments) => script.run(arguments, draft, protocol, out),
                    Err(text) => Err(Stop::Failed(text)),
                };
            }
            Self::Operation(operation) => draft.execute(operation.clone()),
            Self::Composed(run, words) => run(words, draft),
        };
        let mut writer = Writer::new(out, protocol);
        match reply {
            Ok(reply) => super::connection::write_reply(&reply, &mut writer),
            Err(Stop::Failed(text)) => writer.error(&text),
            Err(other) => return Err(other),
        }
        Ok(())
    }
}

/// Commands of this kind that touch the same key take turns at a front-end: else those that come between each other would all begin
/// again, and only one get on.
#[derive(Debug)]
pub(super) struct Turns(Vec<Mutex<()>>);

impl Default for Turns {
    fn default() -> Self {
        Self((0..256).map(|_| Mutex::default()).collect())
    }
}

/// How often all may begin again.
const TRIES_MAX: usize = 200;
/// How many keys may be touched, and how many bytes they may have.
const KEYS_MAX: usize = 10_000;
const KEYS_BYTES_MAX: usize = 8 << 20;

/// What came of it.
#[derive(Debug)]
pub(super) enum Executed {
    /// The replies, one after the other.
    Replies(BytesMut),
    /// A watched key had changed.
    Aborted,
    Refused(ErrorText),
}

pub(super) struct Job {
    pub(super) actions: Vec<Action>,
    /// The keys that must be as they were.
    pub(super) watched: Vec<(Bytes, Version)>,
    pub(super) protocol: Protocol,
}

impl Job {
    fn run(&self, draft: &mut Draft<'_>) -> Result<BytesMut, Stop> {
        let mut out = BytesMut::new();
        self.actions.iter().try_for_each(|action| action.run(draft, self.protocol, &mut out))?;
        Ok(out)
    }

    /// Executes all of it, or nothing.
    pub(super) async fn execute<B: Backend>(
        self,
        backend: &B,
        turns: &Turns,
        told: impl Fn(&RequestError) -> String,
    ) -> Executed {
        let keys = self.actions.iter().filter_map(Action::key);
        let mut places: Vec<usize> = keys.map(|key| place(key) % turns.0.len()).collect();
        // In one order for all, so that nobody waits for somebody who waits for him.
        places.sort_unstable();
        places.dedup();
        let mut held = Vec::new();
        for place in places {
            held.push(turns.0[place].lock().await);
        }
        match self.attempt(backend).await {
            Ok(executed) => executed,
            Err(error) => Executed::Refused(told(&error).into()),
        }
    }

    async fn attempt<B: Backend>(&self, backend: &B) -> Result<Executed, RequestError> {
        let mut names: Vec<Bytes> = self.watched.iter().map(|(key, _)| key.clone()).collect();
        names.extend(self.actions.iter().filter_map(Action::key).cloned());
        let mut clock = None;
        for _ in 0..TRIES_MAX {
            let keys = look(backend, &names).await?;
            let bytes: usize = keys.values().filter_map(|seen| seen.value.as_ref()).map(Bytes::len).sum();
            if keys.len() > KEYS_MAX || bytes > KEYS_BYTES_MAX {
                let text = format!(
                    "ERR it touches more than {KEYS_MAX} keys, or {KEYS_BYTES_MAX} bytes of values; nothing was executed"
                );
                return Ok(Executed::Refused(text.into()));
            }
            if self
                .watched
                .iter()
                .any(|(key, version)| keys.get(key).is_none_or(|seen| seen.version != *version))
            {
                return Ok(Executed::Aborted);
            }
            let now = clock.map(|(now, since): (u64, Instant)| now + since.elapsed().as_millis() as u64);
            let mut draft = Draft::new(&keys, now);
            let out = match self.run(&mut draft) {
                Ok(out) => out,
                Err(Stop::Keys(more)) => {
                    names.extend(more);
                    continue;
                }
                Err(Stop::Time) => {
                    clock = Some((time(backend).await?, Instant::now()));
                    continue;
                }
                Err(Stop::Failed(text) | Stop::Refused(text)) => return Ok(Executed::Refused(text)),
            };
            let commands = draft.into_changes();
            if commands.is_empty() {
                return Ok(Executed::Replies(out));
            }
            let watched = keys.into_iter().map(|(key, seen)| (key, seen.version)).collect();
            match backend.submit(Operation::Transaction { watched, commands }).await?.await? {
                Reply::Aborted => {}
                Reply::Error(error) => return Ok(Executed::Refused(error.to_string().into())),
                _ => return Ok(Executed::Replies(out)),
            }
        }
        let text = "TRYAGAIN others changed the keys each time before it was done; nothing was executed";
        Ok(Executed::Refused(text.into()))
    }
}

fn place(key: &[u8]) -> usize {
    vsr_actor::vsr_core::checksum(key) as usize
}

async fn look<B: Backend>(backend: &B, names: &[Bytes]) -> Result<Keys, RequestError> {
    let names = names.to_vec();
    let read = move |store: &Store| {
        let keys = names.iter().map(|key| (key.clone(), Seen::new(store, key))).collect();
        (keys, names.iter().filter_map(|key| store.deadline_of(key)).min())
    };
    backend.look_unexpired(Freshness::Linearizable, read).await
}

/// What time it is in the log: only an operation can tell. A key that lives for a moment within it does, under a name that nobody has.
async fn time<B: Backend>(backend: &B) -> Result<u64, RequestError> {
    let key = Bytes::from(format!("vsr-kv:time:{:016x}", RandomState::new().hash_one(())));
    let (value, condition, expiry) = (Bytes::new(), Condition::Always, Expiry::At(When::In(1)));
    let commands = vec![
        Operation::Set { key: key.clone(), value, condition, get: false, expiry },
        Operation::ExpiryTime { key: key.clone(), unit: TimeUnit::Milliseconds },
        Operation::Delete { keys: vec![key] },
    ];
    let reply = backend.submit(Operation::Transaction { watched: Vec::new(), commands }).await?.await?;
    Ok(match reply {
        Reply::Many(replies) => match replies.get(1) {
            Some(Reply::Int(end)) => u64::try_from(end - 1).unwrap_or(0),
            _ => 0,
        },
        _ => 0,
    })
}
