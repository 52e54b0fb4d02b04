//! Writers for the failover benchmark. A writer that loses its server retries at the next member.

use crate::{
    load::Keys,
    servers::{Endpoints, Failed},
};
use std::{
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};

/// The pause between a failed attempt and the next.
const PAUSE: Duration = Duration::from_millis(5);
/// The timeout of an attempt. Each writer has a different one between the minimum and the maximum. Without
/// it, a request that an etcd follower forwarded to the dead leader would block its writer for seconds.
const ATTEMPT_MIN: Duration = Duration::from_millis(50);
const ATTEMPT_STEP: Duration = Duration::from_millis(10);

/// The timeout for the whole failover.
const PATIENCE: Duration = Duration::from_secs(60);

/// Running writers. Dropping this stops them.
#[derive(Debug)]
pub(super) struct Writers {
    _tasks: JoinSet<()>,
    seen: Arc<Seen>,
    progress: watch::Receiver<Progress>,
}

/// The acknowledged writes.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    acknowledged: u64,
    /// When the first write was acknowledged that began after the kill, at a surviving member.
    first: Option<Instant>,
}

#[derive(Debug)]
struct Seen {
    killed: Mutex<Option<(usize, Instant)>>,
    progress: watch::Sender<Progress>,
}

impl Writers {
    /// Starts `count` writers, all connected to the leader.
    pub(super) fn start(endpoints: &Endpoints, leader: usize, count: usize) -> Self {
        let (sender, progress) = watch::channel(Progress::default());
        let seen = Arc::new(Seen { killed: Mutex::new(None), progress: sender });
        let mut tasks = JoinSet::new();
        for number in 0..count {
            let attempt = ATTEMPT_MIN + ATTEMPT_STEP * number as u32;
            tasks.spawn(write(endpoints.clone(), leader, Keys::new(number), attempt, seen.clone()));
        }
        Self { _tasks: tasks, seen, progress }
    }

    /// Waits until `count` writes are acknowledged.
    pub(super) async fn acknowledged(&mut self, count: u64) -> Result<(), String> {
        let done = self.progress.wait_for(|progress| progress.acknowledged >= count);
        match timeout(PATIENCE, done).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(format!("fewer than {count} writes were acknowledged within {PATIENCE:?}")),
        }
    }

    /// Must be called just before the kill. Returns the current time.
    pub(super) fn killing(&self, member: usize) -> Instant {
        let now = Instant::now();
        *self.seen.killed.lock().unwrap_or_else(PoisonError::into_inner) = Some((member, now));
        now
    }

    /// Waits for the first acknowledged write after the kill, and returns its time.
    pub(super) async fn first_after(&mut self) -> Result<Instant, String> {
        let first = self.progress.wait_for(|progress| progress.first.is_some());
        let first = timeout(PATIENCE, first).await;
        match first.map(|first| first.map(|progress| progress.first)) {
            Ok(Ok(Some(first))) => Ok(first),
            _ => Err(format!("no write was acknowledged within {PATIENCE:?} of the kill")),
        }
    }
}

/// After an error, tries the leader that the error names, or else the next member. A leader that has just
/// failed is skipped, because members name it until they detect the failure.
async fn write(
    endpoints: Endpoints,
    leader: usize,
    mut keys: Keys,
    attempt: Duration,
    seen: Arc<Seen>,
) {
    let (mut member, mut gone) = (leader, None);
    loop {
        let mut named = None;
        match endpoints.connect(member).await {
            Ok(mut client) => loop {
                let begun = Instant::now();
                match timeout(attempt, client.put(keys.next())).await {
                    Ok(Ok(())) => seen.acknowledged(member, begun),
                    Ok(Err(Failed { leader: Some(leader) })) => {
                        named = Some(leader);
                        break;
                    }
                    _ => break,
                }
            },
            Err(_) => gone = Some(member),
        }
        sleep(PAUSE).await;
        member =
            named.filter(|named| gone != Some(*named)).unwrap_or((member + 1) % endpoints.count());
    }
}

impl Seen {
    fn acknowledged(&self, member: usize, begun: Instant) {
        let now = Instant::now();
        let killed = *self.killed.lock().unwrap_or_else(PoisonError::into_inner);
        let is_after = killed.is_some_and(|(killed, at)| member != killed && begun >= at);
        self.progress.send_modify(|progress| {
            progress.acknowledged += 1;
            if is_after {
                progress.first.get_or_insert(now);
            }
        });
    }
}
