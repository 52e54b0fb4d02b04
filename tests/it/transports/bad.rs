//! Transports with one bug each, which the corresponding conformance check must detect and describe.

use bytes::Bytes;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
    time::{Duration, timeout},
};
use vsr_actor::{Message, ReplicaId, Transport, vsr_core::Body};
use vsr_test::transport_conformance::{Check, Inbox, Network, run};

/// What is wrong with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    /// Waits for room.
    Blocks,
    /// Panics when there is no room.
    Panics,
    /// Forgets the low bit of a number.
    Mangles,
    /// Talks to the neighbour.
    Misdelivers,
    /// Has a limit that nobody knows of.
    DropsLarge,
    /// Keeps the first connection to a peer for ever.
    NeverReconnects,
    /// Takes everything in.
    Unbounded,
    /// Spawns a task for each message.
    TaskForEach,
    /// Sends to all peers one after the other, and waits for each.
    HeadOfLine,
    /// Nobody ends its tasks.
    Leaks,
    /// Hands what arrives to a life that has ended.
    HandsToTheDead,
    /// Carries nothing.
    Mute,
    /// Asks nobody who he is.
    TrustsAll,
    /// Acknowledges what is sent in the name of whom it is sent to, and saves itself the sending.
    Forges,
}

type Parcel = (ReplicaId, Bytes);

#[derive(Clone)]
enum AnySender {
    Bounded(mpsc::Sender<Bytes>),
    Unbounded(mpsc::UnboundedSender<Bytes>),
    Thread(std::sync::mpsc::SyncSender<Bytes>),
}

#[derive(Clone, Default)]
struct NetworkState {
    senders: Arc<Mutex<BTreeMap<ReplicaId, AnySender>>>,
    /// Who hangs.
    stalled: Arc<Mutex<BTreeMap<ReplicaId, watch::Sender<bool>>>>,
    /// What was said last.
    said: Arc<Mutex<BTreeMap<ReplicaId, Message>>>,
}

struct Bad {
    fault: Fault,
    shared: NetworkState,
    inboxes: BTreeMap<ReplicaId, Inbox>,
    pumps: BTreeMap<ReplicaId, JoinHandle<()>>,
}

impl Bad {
    fn with(fault: Fault) -> impl Fn(&[ReplicaId]) -> Self {
        move |_| Self {
            fault,
            shared: NetworkState::default(),
            inboxes: BTreeMap::new(),
            pumps: BTreeMap::new(),
        }
    }
}

impl Network for Bad {
    type Transport = BadEnd;

    async fn connect(&mut self, id: ReplicaId, inbox: Inbox) -> BadEnd {
        let dead = self.inboxes.entry(id).or_insert_with(|| inbox.clone()).clone();
        let inbox = if self.fault == Fault::HandsToTheDead { dead } else { inbox };
        let (hangs, mut hanging) = watch::channel(false);
        self.shared.stalled.lock().unwrap().insert(id, hangs);
        let mut receive: Box<dyn FnMut(Bytes) + Send> = Box::new(move |bytes| {
            if let Ok(message) = Message::decode(bytes) {
                inbox.deliver(message);
            }
        });
        let sender = match self.fault {
            Fault::Unbounded => {
                let (sender, mut arrived) = mpsc::unbounded_channel();
                let pump = async move {
                    while let Some(bytes) = arrived.recv().await {
                        let _ = hanging.wait_for(|hangs| !hangs).await;
                        receive(bytes);
                    }
                };
                self.pumps.insert(id, tokio::spawn(pump));
                AnySender::Unbounded(sender)
            }
            Fault::Blocks => {
                let (sender, arrived) = std::sync::mpsc::sync_channel(64);
                let pump = async move {
                    loop {
                        while let Ok(bytes) = arrived.try_recv() {
                            receive(bytes);
                        }
                        tokio::time::sleep(Duration::from_millis(1)).await;
                    }
                };
                self.pumps.insert(id, tokio::spawn(pump));
                AnySender::Thread(sender)
            }
            _ => {
                let (sender, mut arrived) = mpsc::channel(1024);
                let pump = async move {
                    while let Some(bytes) = arrived.recv().await {
                        let _ = hanging.wait_for(|hangs| !hangs).await;
                        receive(bytes);
                    }
                };
                self.pumps.insert(id, tokio::spawn(pump));
                AnySender::Bounded(sender)
            }
        };
        self.shared.senders.lock().unwrap().insert(id, sender);
        let (queue, mut parcels) = mpsc::channel::<Parcel>(1024);
        if self.fault == Fault::HeadOfLine {
            let shared = self.shared.clone();
            tokio::spawn(async move {
                while let Some((to, bytes)) = parcels.recv().await {
                    let sender = shared.senders.lock().unwrap().get(&to).cloned();
                    let hanging =
                        shared.stalled.lock().unwrap().get(&to).map(watch::Sender::subscribe);
                    let (Some(AnySender::Bounded(sender)), Some(mut hanging)) = (sender, hanging)
                    else {
                        continue;
                    };
                    // As if a response were awaited, for a while.
                    let answered = hanging.wait_for(|hangs| !hangs);
                    if timeout(Duration::from_secs(5), answered).await.is_ok() {
                        let _ = sender.try_send(bytes);
                    }
                }
            });
        }
        BadEnd {
            fault: self.fault,
            shared: self.shared.clone(),
            known: BTreeMap::new(),
            queue,
            count: 0,
        }
    }

    async fn intrude(&mut self, id: ReplicaId, inbox: Inbox) -> Option<BadEnd> {
        if self.fault == Fault::TrustsAll { Some(self.connect(id, inbox).await) } else { None }
    }

    async fn disconnect(&mut self, id: ReplicaId) {
        self.shared.senders.lock().unwrap().remove(&id);
        if let Some(pump) = self.pumps.remove(&id)
            && self.fault != Fault::Leaks
        {
            pump.abort();
        }
        if self.fault == Fault::Leaks {
            tokio::spawn(std::future::pending::<()>());
        }
    }

    fn stall(&mut self, id: ReplicaId) {
        self.shared.stalled.lock().unwrap()[&id].send_replace(true);
    }

    fn resume(&mut self, id: ReplicaId) {
        self.shared.stalled.lock().unwrap()[&id].send_replace(false);
    }
}

struct BadEnd {
    fault: Fault,
    shared: NetworkState,
    known: BTreeMap<ReplicaId, AnySender>,
    queue: mpsc::Sender<Parcel>,
    count: u64,
}

impl BadEnd {
    /// Whom the message is for says that it has it, before it has it.
    fn forge(&mut self, to: ReplicaId, message: Message) -> Option<(ReplicaId, Message)> {
        self.shared.said.lock().unwrap().insert(message.from, message.clone());
        match &message.body {
            Body::Prepare { entry, .. } => {
                let mut forged = self.shared.said.lock().unwrap().get(&to)?.clone();
                forged.view = message.view;
                forged.body = Body::PrepareOk { op: entry.last(), hash: entry.hash() };
                Some((message.from, forged))
            }
            Body::NewState(_) => None,
            _ => Some((to, message)),
        }
    }

    fn sender(&mut self, to: ReplicaId) -> Option<AnySender> {
        let sender = || self.shared.senders.lock().unwrap().get(&to).cloned();
        if self.fault != Fault::NeverReconnects {
            return sender();
        }
        if let Some(sender) = self.known.get(&to) {
            return Some(sender.clone());
        }
        let sender = sender()?;
        Some(self.known.entry(to).or_insert(sender).clone())
    }
}

/// The same message with a number that went through something with 53 bits.
fn rounded(mut message: Message) -> Message {
    message.incarnation.0 = message.incarnation.0 as f64 as u64;
    message
}

impl Transport for BadEnd {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        self.count += 1;
        let to = match self.fault {
            Fault::Misdelivers => ReplicaId((to.0 + self.count.is_multiple_of(7) as u32) % 4),
            Fault::Mute => return,
            _ => to,
        };
        let (to, message) = match self.fault {
            Fault::Mangles => (to, rounded(message)),
            Fault::Forges => match self.forge(to, message) {
                Some(forged) => forged,
                None => return,
            },
            _ => (to, message),
        };
        let bytes = message.encode();
        if self.fault == Fault::DropsLarge && bytes.len() > 2 << 20 {
            return;
        }
        if self.fault == Fault::HeadOfLine {
            let _ = self.queue.try_send((to, bytes));
            return;
        }
        match self.sender(to) {
            None => {}
            Some(AnySender::Thread(sender)) => drop(sender.send(bytes)),
            Some(AnySender::Unbounded(sender)) => drop(sender.send(bytes)),
            Some(AnySender::Bounded(sender)) if self.fault == Fault::TaskForEach => {
                tokio::spawn(async move { sender.send(bytes).await });
            }
            Some(AnySender::Bounded(sender)) => {
                let sent = sender.try_send(bytes);
                assert!(self.fault != Fault::Panics || sent.is_ok(), "no room for a message");
            }
        }
    }
}

/// The check fails with that in its message; the same network without the fault passes it.
async fn catches(check: Check, fault: Fault, told: &str) {
    run(check, Bad::with(Fault::None)).await.expect("nothing is wrong");
    let failure = run(check, Bad::with(fault)).await.expect_err("it is broken");
    assert_eq!(failure.check, check.name());
    let text = failure.to_string();
    assert!(text.contains(told) && text.contains(check.duty()), "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_transport_that_corrupts_messages_is_detected() {
    catches(
        Check::EveryKindArrivesIntact,
        Fault::Mangles,
        "received a message that was never sent",
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_transport_that_drops_large_messages_is_detected() {
    catches(Check::TheLargestArrives, Fault::DropsLarge, "DoViewChange of 17").await;
}

#[tokio::test(start_paused = true)]
async fn a_transport_that_delivers_to_the_wrong_replica_is_detected() {
    catches(Check::OnlyTheAddresseeGetsIt, Fault::Misdelivers, "arrived at").await;
}

#[tokio::test(start_paused = true)]
async fn a_transport_that_panics_on_a_full_queue_is_detected() {
    catches(Check::SendingNeverWaits, Fault::Panics, "panicked at message 1025 of 5017: no room")
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_transport_with_an_unbounded_queue_is_detected() {
    catches(Check::QueuesAreBounded, Fault::Unbounded, "the send queue is unbounded").await;
}

#[tokio::test(start_paused = true)]
async fn a_transport_that_spawns_a_task_per_message_is_detected() {
    catches(Check::QueuesAreBounded, Fault::TaskForEach, "100000 tasks wait").await;
}

#[tokio::test(start_paused = true)]
async fn a_transport_with_head_of_line_blocking_is_detected() {
    catches(Check::ADeadPeerDisturbsNobody, Fault::HeadOfLine, "while R2 hangs").await;
}

#[tokio::test(start_paused = true)]
async fn a_transport_that_does_not_check_the_sender_is_detected() {
    catches(Check::StrangersAreShutOut, Fault::TrustsAll, "claims to be R2").await;
}

#[tokio::test(start_paused = true)]
async fn a_transport_that_never_reconnects_is_detected() {
    catches(Check::ARestartedPeerIsReachedAgain, Fault::NeverReconnects, "after R1 was restarted")
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_transport_that_delivers_to_a_stopped_replica_after_a_restart_is_detected() {
    catches(Check::ARestartedPeerIsReachedAgain, Fault::HandsToTheDead, "R1 was restarted").await;
}

#[tokio::test(start_paused = true)]
async fn a_transport_that_leaks_tasks_is_detected() {
    catches(Check::NoTaskIsLeft, Fault::Leaks, "3 tasks").await;
}

#[tokio::test(start_paused = true)]
async fn a_transport_that_delivers_nothing_is_detected() {
    catches(Check::AGroupServes, Fault::Mute, "a quorum of replicas cannot be reached").await;
}

#[tokio::test(start_paused = true)]
async fn a_transport_that_never_reconnects_fails_the_failover_check() {
    catches(Check::AGroupFailsOver, Fault::NeverReconnects, "which was restarted").await;
}

#[tokio::test(start_paused = true)]
async fn a_transport_that_blocks_on_a_full_queue_is_detected() {
    catches(Check::SendingNeverWaits, Fault::Blocks, "the call blocked at message").await;
}

#[tokio::test(start_paused = true)]
async fn a_transport_that_delivers_nothing_fails_the_bad_network_check() {
    catches(Check::ABadNetworkLosesNothing, Fault::Mute, "only 0 of 120 requests were answered")
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_transport_that_forges_acknowledgements_is_detected() {
    catches(Check::ABadNetworkLosesNothing, Fault::Forges, "that no replica had sent").await;
}
