//! Drives endpoints without replicas: sends chosen messages and records what arrives.

use super::{
    Inbox,
    any::{AnyNetwork, Make},
    messages::{describe, is_noise},
};
use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::mpsc as threads,
    time::Duration,
};
use tokio::{
    runtime::Handle as Runtime,
    sync::mpsc,
    time::{sleep, timeout},
};
use vsr_actor::{Message, ReplicaId, Transport};

/// The description of a failed check.
pub(super) type Wrong = String;

/// The timeout for any step that must complete. It is far longer than a correct transport needs.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

/// How long one call of `send_vsr` may take before it counts as blocked. This is real time, because the
/// runtime does not run meanwhile.
const HANGS: Duration = Duration::from_secs(10);

/// The initial delay before a message is resent. It doubles each time, because a large message can be slow.
const RESEND: Duration = Duration::from_millis(50);

/// A message with its sender and receiver.
#[derive(Clone)]
pub(super) struct Letter {
    pub(super) from: ReplicaId,
    pub(super) to: ReplicaId,
    pub(super) message: Message,
}

pub(super) struct Stage<'a> {
    pub(super) network: Box<dyn AnyNetwork + 'a>,
    ends: Vec<End>,
    /// All sent messages, against which incoming messages are matched.
    sent: Vec<Letter>,
}

struct End {
    id: ReplicaId,
    transport: Option<Box<dyn Transport>>,
    arrived: mpsc::UnboundedReceiver<Message>,
}

/// The ids of `n` replicas.
pub(super) fn ids(n: u32) -> Vec<ReplicaId> {
    (0..n).map(ReplicaId).collect()
}

impl<'a> Stage<'a> {
    /// Creates `n` connected endpoints.
    pub(super) async fn new(n: u32, make: Make<'a>) -> Self {
        let ids = ids(n);
        let mut stage = Self { network: make(&ids), ends: Vec::new(), sent: Vec::new() };
        for id in ids {
            let end = stage.open(id).await;
            stage.ends.push(end);
        }
        stage
    }

    async fn open(&mut self, id: ReplicaId) -> End {
        let (inbox, arrived) = mpsc::unbounded_channel();
        let inbox = Inbox::new(move |message| drop(inbox.send(message)));
        let transport = self.network.connect(id, inbox).await;
        End { id, transport: Some(transport), arrived }
    }

    /// Returns the size of the largest message, as the transport of a connected endpoint states it.
    pub(super) fn frame_bytes_max(&self) -> usize {
        let mut transports = self.ends.iter().filter_map(|end| end.transport.as_ref());
        transports.next().and_then(Transport::frame_bytes_max).unwrap_or(usize::MAX)
    }

    /// Stops an endpoint. Returns its old inbox, which should receive no more messages.
    pub(super) async fn disconnect(&mut self, id: ReplicaId) -> mpsc::UnboundedReceiver<Message> {
        let (_, closed) = mpsc::unbounded_channel();
        let end = self.end(id);
        end.transport = None;
        let arrived = std::mem::replace(&mut end.arrived, closed);
        self.network.disconnect(id).await;
        arrived
    }

    /// Restarts an endpoint.
    pub(super) async fn connect(&mut self, id: ReplicaId) {
        *self.end(id) = self.open(id).await;
    }

    /// Replaces a stopped endpoint with an unauthenticated one. Returns `false` if the network has no
    /// authentication.
    pub(super) async fn intrude(&mut self, id: ReplicaId) -> bool {
        let (inbox, arrived) = mpsc::unbounded_channel();
        let inbox = Inbox::new(move |message| drop(inbox.send(message)));
        let transport = self.network.intrude(id, inbox).await;
        let has_come = transport.is_some();
        *self.end(id) = End { id, transport, arrived };
        has_come
    }

    fn end(&mut self, id: ReplicaId) -> &mut End {
        self.ends.iter_mut().find(|end| end.id == id).expect("all ends were opened at the start")
    }

    /// Sends messages from a separate thread while this thread blocks. On a current-thread runtime no task
    /// runs meanwhile, so no peer reads.
    pub(super) fn send(
        &mut self,
        from: ReplicaId,
        letters: &[(ReplicaId, Message)],
    ) -> Result<(), Wrong> {
        let letters = letters.to_vec();
        let count = letters.len();
        let mut transport = self.end(from).transport.take().expect("it is connected");
        let runtime = Runtime::current();
        let (done, returned) = threads::channel();
        // The thread is not joined, because `send_vsr` may never return. It then ends with the test process.
        std::thread::spawn(move || {
            let _inside = runtime.enter();
            for (to, message) in letters {
                let sent = catch_unwind(AssertUnwindSafe(|| transport.send_vsr(to, message)));
                let _ = done.send(sent.map(|()| None));
            }
            let _ = done.send(Ok(Some(transport)));
        });
        for number in 1.. {
            match returned.recv_timeout(HANGS) {
                Ok(Ok(None)) => {}
                Ok(Ok(Some(transport))) => {
                    self.end(from).transport = Some(transport);
                    break;
                }
                Ok(Err(panic)) => {
                    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
                    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
                    let text = text.unwrap_or_else(|| "without a message".into());
                    return Err(format!(
                        "send_vsr panicked at message {number} of {count}: {text}"
                    ));
                }
                Err(_) => {
                    return Err(format!(
                        "send_vsr did not return within {HANGS:?}: {from} sent {count} messages to a peer \
                         that was not reading, and the call blocked at message {number}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Resends the letters until each has arrived.
    ///
    /// Fails if a letter never arrives, or if a message arrives that was not sent in that form.
    pub(super) async fn exchange(&mut self, letters: Vec<Letter>) -> Result<(), Wrong> {
        let before = self.sent.len();
        self.sent.extend(letters);
        let mut missing: Vec<usize> = (before..self.sent.len()).collect();
        let (mut rounds, mut waited) = (0, Duration::ZERO);
        while waited < PATIENCE {
            let wait = RESEND * (1 << rounds);
            (rounds, waited) = (rounds + 1, waited + wait);
            let mut senders: Vec<ReplicaId> =
                missing.iter().map(|index| self.sent[*index].from).collect();
            senders.dedup();
            for from in senders {
                let own = missing
                    .iter()
                    .map(|index| &self.sent[*index])
                    .filter(|letter| letter.from == from);
                let own: Vec<_> = own.map(|letter| (letter.to, letter.message.clone())).collect();
                self.send(from, &own)?;
            }
            // Receive until all letters have arrived or it is time to resend.
            let receiving = async {
                loop {
                    for found in self.read()? {
                        missing.retain(|index| *index != found);
                    }
                    if missing.is_empty() {
                        return Ok(());
                    }
                    sleep(Duration::from_millis(1)).await;
                }
            };
            if let Ok(result) = timeout(wait, receiving).await {
                return result;
            }
        }
        let lost = &self.sent[missing[0]];
        Err(format!(
            "{} from {} to {} was sent {rounds} times in {waited:?} and never arrived",
            describe(&lost.message),
            lost.from,
            lost.to
        ))
    }

    /// Returns the indices of the letters that have arrived since the last call.
    pub(super) fn read(&mut self) -> Result<Vec<usize>, Wrong> {
        let mut found = Vec::new();
        for end in &mut self.ends {
            while let Ok(message) = end.arrived.try_recv() {
                if !is_noise(&message) {
                    found.push(recognise(&self.sent, end.id, &message)?);
                }
            }
        }
        Ok(found)
    }

    /// Returns the messages that have arrived at one endpoint, without checking them.
    pub(super) fn take(&mut self, id: ReplicaId) -> Vec<Message> {
        let end = self.end(id);
        std::iter::from_fn(|| end.arrived.try_recv().ok()).collect()
    }
}

/// Returns the index of the latest letter that matches `message`.
fn recognise(sent: &[Letter], at: ReplicaId, message: &Message) -> Result<usize, Wrong> {
    let same = |letter: &&Letter| letter.message == *message;
    if let Some(index) = sent.iter().rposition(|letter| letter.to == at && same(&letter)) {
        return Ok(index);
    }
    if let Some(letter) = sent.iter().rev().find(same) {
        let (from, to) = (letter.from, letter.to);
        return Err(format!("{} from {from} to {to} arrived at {at}", describe(message)));
    }
    let (kind, from) = (message.body.name(), message.from);
    let alike =
        sent.iter().rev().find(|letter| letter.message.body.name() == kind && letter.to == at);
    let alike = alike.map_or_else(
        || "no message of this kind was sent to it".to_owned(),
        |letter| format!("one that was sent to it is {}", describe(&letter.message)),
    );
    Err(format!(
        "{at} received a message that was never sent: {} from {from}; {alike}",
        describe(message)
    ))
}
