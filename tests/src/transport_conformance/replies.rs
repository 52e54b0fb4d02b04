//! A conformance suite for custom reply delivery, through [`Replies`] or
//! [`send_reply`](vsr_actor::VsrServer::send_reply).
//!
//! Your code delivers the result of each request that is submitted with [`ReplyTo::Custom`]. It must deliver
//! every reply and every error to the right caller exactly once, in any order.
//! [`replies_conformance!`](crate::replies_conformance!) generates one test for each [`ReplyCheck`]:
//!
//! ```
//! # // The macro generates tests, which run in tests/it/transports/replies.rs.
//! use tokio::sync::mpsc;
//! use vsr_actor::{ReplicaId, Replies, ReplyTo, RequestError};
//! use vsr_test::transport_conformance::replies::{Answers, Callers};
//!
//! /// Sends results over a channel, which stands in for a connection.
//! struct Mail(mpsc::UnboundedSender<(String, Result<u64, String>)>);
//!
//! impl Replies<u64> for Mail {
//!     fn send_reply(&mut self, to: ReplyTo<u64>, reply: Result<u64, RequestError>) {
//!         match to {
//!             ReplyTo::Custom(name) => {
//!                 let name = String::from_utf8_lossy(&name).into_owned();
//!                 let _ = self.0.send((name, reply.map_err(|error| error.to_string())));
//!             }
//!             other => other.send(reply),
//!         }
//!     }
//! }
//!
//! struct Office;
//!
//! impl Callers for Office {
//!     type Replies = Mail;
//!     async fn connect(&mut self, _id: ReplicaId, answers: Answers) -> Mail {
//!         let (mail, mut delivered) = mpsc::unbounded_channel::<(String, _)>();
//!         tokio::spawn(async move {
//!             while let Some((name, reply)) = delivered.recv().await {
//!                 answers.answered(&name, reply);
//!             }
//!         });
//!         Mail(mail)
//!     }
//! }
//!
//! vsr_test::replies_conformance!(|| Office, start_paused = true);
//! # fn main() {}
//! ```

use super::{Failure, stage::Wrong, stage::ids};
use crate::prng::mix;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    future::Future,
    sync::Arc,
    time::Duration,
};
use tokio::{task::JoinSet, time::sleep};
use vsr_actor::{
    Commit, Config, Handle, InProcessNetwork, ReplicaBuilder, ReplicaId, Replies, ReplyTo,
    RequestError, StateMachine, StatusName,
};

/// The reply path under test, which carries results from a replica to its callers.
pub trait Callers: Send {
    /// The [`Replies`] implementation that each replica is given. The same requirements apply to the
    /// `send_reply` method of a [`VsrServer`](vsr_actor::VsrServer).
    type Replies: Replies<u64>;

    /// Starts the reply path of replica `id`. Its receiving end must pass each result to `answers`, with the
    /// name from the request's [`ReplyTo::Custom`].
    fn connect(
        &mut self,
        id: ReplicaId,
        answers: Answers,
    ) -> impl Future<Output = Self::Replies> + Send;

    /// Stops the reply path of replica `id`, as if its process had exited. Its [`Replies`](Self::Replies) has
    /// already been dropped.
    fn disconnect(&mut self, id: ReplicaId) -> impl Future<Output = ()> + Send {
        let _ = id;
        async {}
    }
}

/// Collects results at the receiving end of a reply path. Clones share the same collection.
#[derive(Clone, Default)]
pub struct Answers(Arc<Mutex<ByName>>);

// Programs may rely on these traits, which a lock of `parking_lot` lacks.
impl std::panic::UnwindSafe for Answers {}
impl std::panic::RefUnwindSafe for Answers {}

/// The results received for each name, in order.
type ByName = BTreeMap<String, Vec<Result<u64, String>>>;

impl Answers {
    /// Records that the caller `name` received a reply, or the text of an error.
    pub fn answered(&self, name: &str, reply: Result<u64, String>) {
        self.all().entry(name.to_owned()).or_default().push(reply);
    }

    fn all(&self) -> MutexGuard<'_, ByName> {
        self.0.lock()
    }
}

impl fmt::Debug for Answers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Answers").field(&self.all().len()).finish()
    }
}

/// Calls a macro with all reply checks.
#[doc(hidden)]
#[macro_export]
macro_rules! __each_reply_check {
    ($then:ident!($($arguments:tt)*)) => {
        $crate::$then! {
            ($($arguments)*)
            EachIsAnsweredOnce each_is_answered_once
            "`send_reply` must deliver each reply exactly once, and only to the name that the request was submitted with.",
            ErrorsAreAnswersToo errors_are_answers_too
            "The error of a failed request must be delivered, so that the caller does not wait indefinitely.",
            AFailoverLosesNoAnswer a_failover_loses_no_answer
            "A running replica must answer every request submitted through it, even if another replica crashes.",
        }
    };
}

/// Generates a `#[tokio::test]` for each [`ReplyCheck`](crate::transport_conformance::replies::ReplyCheck).
///
/// The first argument is a function that creates the
/// [`Callers`](crate::transport_conformance::replies::Callers). Further arguments are passed to
/// `#[tokio::test]`.
#[macro_export]
macro_rules! replies_conformance {
    ($make:expr $(, $($settings:tt)*)?) => {
        $crate::__each_reply_check! { __conformance_tests!(
            $crate::transport_conformance::replies::run,
            $crate::transport_conformance::replies::ReplyCheck,
            $make,
            ($($($settings)*)?)
        ) }
    };
}

crate::__each_reply_check! { __conformance_checks!(
    /// A requirement that a reply path must meet.
    ReplyCheck
) }

/// Runs one check on the reply path that `make` creates.
///
/// # Errors
/// Returns a [`Failure`] if the reply path does not meet the requirement.
pub async fn run<C: Callers>(check: ReplyCheck, make: impl Fn() -> C) -> Result<(), Failure> {
    judged(check, make()).await
}

/// Separate from `run`, so that it is compiled once per `Callers` type instead of once per test.
async fn judged<C: Callers>(check: ReplyCheck, callers: C) -> Result<(), Failure> {
    let result = match check {
        ReplyCheck::EachIsAnsweredOnce => each_is_answered_once(callers).await,
        ReplyCheck::ErrorsAreAnswersToo => errors_are_answers_too(callers).await,
        ReplyCheck::AFailoverLosesNoAnswer => a_failover_loses_no_answer(callers).await,
    };
    result.map_err(|what| Failure { check: check.name(), what, duty: check.duty() })
}

/// Replies to each number with a hash of that number.
#[derive(Default, Serialize, Deserialize)]
struct Oracle;

impl StateMachine for Oracle {
    type Operation = u64;
    type Reply = u64;

    fn handle_commit(&mut self, _commit: &Commit, number: u64) -> u64 {
        mix(number)
    }
}

/// The timeout for any step that must complete.
const DEADLINE: Duration = Duration::from_secs(30);
/// How long to wait for unexpected extra results.
const TOO_LATE: Duration = Duration::from_millis(200);

struct Group<C> {
    callers: C,
    network: InProcessNetwork,
    replicas: BTreeMap<ReplicaId, Handle<Oracle>>,
    pumps: JoinSet<()>,
    answers: Answers,
    /// The replica and the expected reply for each name.
    asked: BTreeMap<String, (ReplicaId, u64)>,
}

impl<C: Callers> Group<C> {
    /// Starts `running` replicas of a group of three.
    async fn new(callers: C, running: u32, deadline: Duration) -> Result<Self, Wrong> {
        let mut group = Self {
            callers,
            network: InProcessNetwork::default(),
            replicas: BTreeMap::new(),
            pumps: JoinSet::new(),
            answers: Answers::default(),
            asked: BTreeMap::new(),
        };
        for id in ids(running) {
            let mut config = Config::default();
            config.seed = Some(u64::from(id.0));
            config.heartbeat_interval = Duration::from_millis(50);
            config.heartbeat_timeout = Duration::from_millis(250);
            config.client.deadline = deadline;
            let (transport, mut arrived) = group.network.connect(id, 1024);
            let replies = group.callers.connect(id, group.answers.clone()).await;
            let builder = ReplicaBuilder::new(id, ids(3), Oracle)
                .config(config)
                .transport(transport)
                .replies(replies);
            let replica =
                builder.start().await.map_err(|error| format!("{id} cannot start: {error}"))?;
            let mailbox = replica.clone();
            group.replicas.insert(id, replica);
            group.pumps.spawn(async move {
                while let Some(message) = arrived.recv().await {
                    mailbox.deliver(message);
                }
            });
        }
        Ok(group)
    }

    /// Submits a request under `name`, and retries while the replica is overloaded.
    async fn submit(&mut self, id: ReplicaId, name: String, number: u64) -> Result<(), Wrong> {
        self.asked.insert(name.clone(), (id, mix(number)));
        loop {
            match self.replicas[&id]
                .try_submit_to(number, ReplyTo::Custom(Bytes::from(name.clone())))
            {
                Ok(()) => return Ok(()),
                // The request was not accepted, so no result will be sent for it.
                Err(RequestError::Overloaded { .. }) => sleep(Duration::from_millis(1)).await,
                Err(error) => return Err(format!("{id} rejected the request: {error}")),
            }
        }
    }

    /// Waits for the results of all requests submitted at running replicas, waits briefly for duplicates, and
    /// then checks the results.
    async fn judge(&self, right: impl Fn(&Result<u64, String>, u64) -> bool) -> Result<(), Wrong> {
        let mut waited = Duration::ZERO;
        let lives = |id: &ReplicaId| self.replicas.contains_key(id);
        loop {
            let waiting = |(name, (id, _)): &(&String, &(ReplicaId, u64))| {
                lives(id) && !self.answers.all().contains_key(*name)
            };
            let Some((name, (id, _))) = self.asked.iter().find(waiting) else { break };
            if waited > DEADLINE * 2 {
                let missing = self.asked.iter().filter(waiting).count();
                return Err(format!(
                    "{name} was submitted at {id} and never answered, nor were {} more",
                    missing - 1
                ));
            }
            sleep(Duration::from_millis(10)).await;
            waited += Duration::from_millis(10);
        }
        sleep(TOO_LATE).await;
        let answers = self.answers.all();
        let names: BTreeSet<_> = answers.keys().chain(self.asked.keys()).collect();
        for name in names {
            let Some((id, wanted)) = self.asked.get(name) else {
                return Err(format!("{name:?} received a result but submitted no request"));
            };
            match answers.get(name).map(Vec::as_slice) {
                None => {}
                Some([reply]) if right(reply, *wanted) => {}
                Some([reply]) => {
                    return Err(format!(
                        "{name}, submitted at {id}, was answered with {reply:?}, not with {wanted}"
                    ));
                }
                Some(several) => {
                    return Err(format!(
                        "{name}, submitted at {id}, was answered {} times",
                        several.len()
                    ));
                }
            }
        }
        Ok(())
    }

    /// Waits until there is a primary, and returns it.
    async fn primary(&self) -> Result<ReplicaId, Wrong> {
        let normal = |status: &vsr_actor::vsr_core::Status| status.status == StatusName::Normal;
        let mut waited = Duration::ZERO;
        while waited < DEADLINE {
            let statuses =
                self.replicas.values().map(|replica| replica.status().protocol).filter(normal);
            if let Some(status) = statuses.max_by_key(|status| status.view) {
                return Ok(status.primary);
            }
            sleep(Duration::from_millis(10)).await;
            waited += Duration::from_millis(10);
        }
        Err(format!("no group was formed within {DEADLINE:?}"))
    }

    async fn crash(&mut self, id: ReplicaId) {
        self.network.disconnect(id);
        let Some(replica) = self.replicas.remove(&id) else { return };
        let mut status = replica.watch_status();
        drop(replica);
        // Its pump ended with the network, and held the last handle.
        while status.next().await.is_some() {}
        self.callers.disconnect(id).await;
    }
}

fn replied(reply: &Result<u64, String>, wanted: u64) -> bool {
    *reply == Ok(wanted)
}

async fn each_is_answered_once<C: Callers>(callers: C) -> Result<(), Wrong> {
    let mut group = Group::new(callers, 3, DEADLINE).await?;
    for number in 0..200 {
        for id in ids(3) {
            group
                .submit(id, format!("request {number} at {id}"), number * 10 + u64::from(id.0))
                .await?;
        }
    }
    group.judge(replied).await
}

async fn errors_are_answers_too<C: Callers>(callers: C) -> Result<(), Wrong> {
    // One of three: no quorum, and no reply.
    let mut group = Group::new(callers, 1, Duration::from_millis(300)).await?;
    for number in 0..20 {
        group.submit(ReplicaId(0), format!("request {number}"), number).await?;
    }
    group.judge(|reply, _| reply.is_err()).await
}

async fn a_failover_loses_no_answer<C: Callers>(callers: C) -> Result<(), Wrong> {
    let mut group = Group::new(callers, 3, DEADLINE).await?;
    let mut primary = ReplicaId(0);
    for number in 0..200 {
        for id in ids(3) {
            if group.replicas.contains_key(&id) {
                group
                    .submit(id, format!("request {number} at {id}"), number * 10 + u64::from(id.0))
                    .await?;
            }
        }
        // The requests in between are in flight when the primary crashes.
        match number {
            100 => primary = group.primary().await?,
            150 => group.crash(primary).await,
            _ => {}
        }
    }
    group.judge(replied).await
}
