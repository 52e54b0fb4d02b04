//! The script cache of a Redis port, and the threads that compile and run its scripts.

use crate::command::{ErrorText, Handler, Local, Source, script::Script};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::spawn_blocking,
    time::timeout,
};

/// The size of the cache. The oldest script is evicted; clients send a script again after NOSCRIPT.
const SCRIPTS_MAX: usize = 256;
/// How many scripts run at once. This bounds the memory of all Lua states, and the CPU that they take from
/// the replica.
const THREADS_MAX: usize = 2;
/// How long a client waits for a running script. The limits of the sandbox apply between Lua instructions;
/// this one also ends the wait for a single slow instruction.
const RUN_TIMEOUT: Duration = Duration::from_millis(900);
/// How long a script waits for a thread.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Scripts {
    known: Mutex<ScriptCache>,
    threads: Arc<Semaphore>,
}

impl Default for Scripts {
    fn default() -> Self {
        Self { known: Mutex::default(), threads: Arc::new(Semaphore::new(THREADS_MAX)) }
    }
}

/// The right to use one script thread. Scripts never run on a tokio worker, where they would delay the
/// replica's heartbeats.
pub(super) struct Thread(OwnedSemaphorePermit);

impl Thread {
    pub(super) async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ErrorText> {
        let Self(permit) = self;
        // The thread counts as busy until the work ends, even after a timeout.
        let task = spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        let cause = match timeout(RUN_TIMEOUT, task).await {
            Ok(Ok(result)) => return Ok(result),
            Ok(Err(error)) => format!("the script thread failed: {error}"),
            Err(_) => format!(
                "the script exceeds the limit of {} ms for one run",
                RUN_TIMEOUT.as_millis()
            ),
        };
        Err(format!("ERR {cause}; nothing was executed").into())
    }
}

#[derive(Debug, Default)]
struct ScriptCache {
    scripts: HashMap<String, Arc<Script>>,
    order: VecDeque<String>,
}

impl Scripts {
    fn known(&self) -> MutexGuard<'_, ScriptCache> {
        // No panic can leave the cache half updated.
        self.known.lock()
    }

    /// Waits for a free script thread, in the order of the calls.
    pub(super) async fn thread(&self) -> Result<Thread, ErrorText> {
        match timeout(QUEUE_TIMEOUT, self.threads.clone().acquire_owned()).await {
            Ok(Ok(permit)) => Ok(Thread(permit)),
            _ => Err(format!(
                "TRYAGAIN all {THREADS_MAX} script threads were busy for {} s; nothing was executed",
                QUEUE_TIMEOUT.as_secs()
            )
            .into()),
        }
    }

    /// Returns the syntax error of a script, if it has one. A cached script is not compiled again.
    pub(super) async fn check(&self, text: &[u8]) -> Result<(), ErrorText> {
        let script = Script::new(text)?;
        if self.find(digest(text).as_bytes()).is_some() {
            return Ok(());
        }
        self.thread().await?.run(move || script.check()).await?
    }

    pub(super) fn find(&self, digest: &[u8]) -> Option<Arc<Script>> {
        let digest = String::from_utf8_lossy(digest).to_ascii_lowercase();
        self.known().scripts.get(&digest).cloned()
    }

    /// Caches a script that has passed [`check`](Self::check), and returns it with its SHA1.
    pub(super) fn load(&self, text: &Bytes) -> Result<(String, Arc<Script>), ErrorText> {
        let digest = digest(text);
        if let Some(script) = self.find(digest.as_bytes()) {
            return Ok((digest, script));
        }
        let script = Arc::new(Script::new(text)?);
        let mut known = self.known();
        if known.scripts.insert(digest.clone(), script.clone()).is_none() {
            known.order.push_back(digest.clone());
        }
        if known.order.len() > SCRIPTS_MAX
            && let Some(first) = known.order.pop_front()
        {
            known.scripts.remove(&first);
        }
        Ok((digest, script))
    }

    pub(super) fn forget(&self) {
        *self.known() = ScriptCache::default();
    }

    /// Returns the script that the first argument of `EVAL` or `EVALSHA` identifies.
    pub(super) fn get(&self, source: Source, word: &Bytes) -> Result<Arc<Script>, ErrorText> {
        match source {
            Source::Text => self.load(word).map(|(_, script)| script),
            Source::Digest => self
                .find(word)
                .ok_or_else(|| "NOSCRIPT No matching script. Please use EVAL.".into()),
        }
    }
}

fn digest(text: &[u8]) -> String {
    sha1_smol::Sha1::from(text).digest().to_string()
}

/// Returns the source in an `EVAL` or `SCRIPT LOAD` request.
pub(super) fn source_in(run: Handler, request: &[Bytes]) -> Option<&Bytes> {
    match (run, request) {
        (Handler::Script(Source::Text), [_, text, ..]) => Some(text),
        (Handler::Local(Local::Script), [_, action, text])
            if action.eq_ignore_ascii_case(b"LOAD") =>
        {
            Some(text)
        }
        _ => None,
    }
}
