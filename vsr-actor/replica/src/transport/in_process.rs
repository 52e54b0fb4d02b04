//! The network between the replicas of one process, with fault injection for tests.

use super::{
    Transport,
    link::{Link, LinkSpeed},
};
use parking_lot::{Mutex, MutexGuard};
use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{runtime::Handle as Runtime, sync::mpsc, task::JoinSet};
use vsr_core::{Message, ReplicaId};

/// What a [`Rule`] does with a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Delivers the message, unless another rule decides otherwise.
    Deliver,
    /// Drops the message.
    Drop,
    /// Delivers the message after a delay. Later messages may overtake it.
    Delay(Duration),
    /// Delivers the message twice.
    Duplicate,
}

type RuleFn = Arc<dyn Fn(ReplicaId, ReplicaId, &Message) -> Verdict + Send + Sync>;

/// The routing table. Each transport keeps a copy and refreshes it when the version changes, so sending takes
/// no lock.
#[derive(Default)]
pub(crate) struct Network {
    version: AtomicU64,
    table: Mutex<Table>,
}

// Public types contain this, and programs may rely on this trait, which a lock of `parking_lot` lacks.
impl std::panic::RefUnwindSafe for Network {}

#[derive(Default)]
struct Table {
    senders: BTreeMap<ReplicaId, mpsc::Sender<Message>>,
    /// Which side of the partition a replica is on; those that are not listed share one side.
    sides: BTreeMap<ReplicaId, usize>,
    rules: BTreeMap<u64, RuleFn>,
    next_rule: u64,
    delayed: JoinSet<()>,
    /// The speed of each link that has none of its own.
    speed: Option<LinkSpeed>,
    /// By sender and receiver.
    speeds: BTreeMap<(ReplicaId, ReplicaId), LinkSpeed>,
    links: BTreeMap<(ReplicaId, ReplicaId), Link>,
}

impl Table {
    fn are_connected(&self, from: ReplicaId, to: ReplicaId) -> bool {
        self.sides.get(&from) == self.sides.get(&to)
    }
}

impl Network {
    /// Routes messages for `id` to `sender`.
    pub(crate) fn connect(&self, id: ReplicaId, sender: mpsc::Sender<Message>) {
        self.change(|table| table.senders.insert(id, sender));
    }

    /// Drops all further messages for `id`.
    pub(crate) fn disconnect(&self, id: ReplicaId) {
        self.change(|table| table.senders.remove(&id));
    }

    /// Splits the network into sides that cannot reach each other. Unlisted replicas form one more side.
    pub(crate) fn partition(&self, sides: &[&[ReplicaId]]) {
        let sides = sides
            .iter()
            .enumerate()
            .flat_map(|(side, ids)| ids.iter().map(move |id| (*id, side + 1)))
            .collect();
        self.change(|table| table.sides = sides);
    }

    /// Cuts one replica off from all others, and leaves the rest of the partition unchanged.
    pub(crate) fn isolate(&self, id: ReplicaId) {
        // Far above the sides of any partition, and different for each replica.
        self.change(|table| table.sides.insert(id, usize::MAX - id.0 as usize));
    }

    pub(crate) fn is_isolated(&self, id: ReplicaId) -> bool {
        self.table().sides.get(&id) == Some(&(usize::MAX - id.0 as usize))
    }

    pub(crate) fn heal(&self) {
        self.change(|table| table.sides.clear());
    }

    pub(crate) fn set_links(&self, speed: LinkSpeed) {
        self.change(|table| {
            table.speed = Some(speed);
            table.speeds.clear();
            table.links.values().for_each(|link| link.set_speed(speed));
        });
    }

    pub(crate) fn set_link(&self, from: ReplicaId, to: ReplicaId, speed: LinkSpeed) {
        self.change(|table| {
            table.speeds.insert((from, to), speed);
            if let Some(link) = table.links.get(&(from, to)) {
                link.set_speed(speed);
            }
        });
    }

    pub(crate) fn add_rule(&self, rule: RuleFn) -> u64 {
        self.change(|table| {
            table.next_rule += 1;
            table.rules.insert(table.next_rule, rule);
            table.next_rule
        })
    }

    fn remove_rule(&self, id: u64) {
        let rule = self.change(|table| table.rules.remove(&id));
        // The user's closure is dropped without the lock.
        drop(rule);
    }

    fn change<T>(&self, change: impl FnOnce(&mut Table) -> T) -> T {
        let mut table = self.table();
        let result = change(&mut table);
        self.version.fetch_add(1, Ordering::Release);
        result
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        // Each change is a single call to a standard collection, so a panic cannot leave the table
        // inconsistent.
        self.table.lock()
    }

    fn routes_of(self: &Arc<Self>, from: ReplicaId) -> (Vec<Route>, Vec<RuleFn>) {
        let mut table = self.table();
        let mut routes = Vec::new();
        for (to, sender) in table.senders.clone() {
            if table.are_connected(from, to) {
                routes.push(Route { to, sender, link: self.link(&mut table, from, to) });
            }
        }
        (routes, table.rules.values().cloned().collect())
    }

    /// Returns a link that has a speed, and starts it at its first use.
    fn link(self: &Arc<Self>, table: &mut Table, from: ReplicaId, to: ReplicaId) -> Option<Link> {
        let speed = table.speeds.get(&(from, to)).copied().or(table.speed)?;
        let link = table.links.entry((from, to)).or_insert_with(|| {
            let network = Arc::downgrade(self);
            let (link, work) = Link::new(speed, move |message| {
                if let Some(network) = network.upgrade() {
                    network.arrive(from, to, message);
                }
            });
            table.delayed.spawn(work);
            link
        });
        Some(link.clone())
    }

    fn arrive(&self, from: ReplicaId, to: ReplicaId, message: Message) {
        let table = self.table();
        if let Some(sender) = table.senders.get(&to).filter(|_| table.are_connected(from, to)) {
            _ = sender.try_send(message);
        }
    }

    /// Delivers a message after `delay`, over the routes that exist at that time.
    fn delay(self: &Arc<Self>, from: ReplicaId, to: ReplicaId, message: Message, delay: Duration) {
        let network = Arc::downgrade(self);
        let Ok(runtime) = Runtime::try_current() else { return };
        let mut table = self.table();
        while table.delayed.try_join_next().is_some() {}
        let deliver = async move {
            tokio::time::sleep(delay).await;
            if let Some(network) = network.upgrade() {
                let (routes, _) = network.routes_of(from);
                if let Some(route) = routes.iter().find(|route| route.to == to) {
                    route.send(message);
                }
            }
        };
        table.delayed.spawn_on(deliver, &runtime);
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let table = self.table();
        f.debug_struct("Network")
            .field("sides", &table.sides)
            .field("rules", &table.rules.len())
            .finish()
    }
}

struct Route {
    to: ReplicaId,
    sender: mpsc::Sender<Message>,
    /// `None` unless the link was given a speed.
    link: Option<Link>,
}

impl Route {
    /// Drops the message if the mailbox is full.
    #[inline]
    fn send(&self, message: Message) {
        if let Some(link) = &self.link {
            link.send(message);
        } else if let Ok(place) = self.sender.try_reserve() {
            place.send(message);
        }
    }
}

/// One replica's end of the network. Never encodes: messages are shared, not copied.
pub(crate) struct InProcess {
    from: ReplicaId,
    network: Arc<Network>,
    version: u64,
    routes: Vec<Route>,
    rules: Vec<RuleFn>,
}

impl InProcess {
    pub(crate) fn new(from: ReplicaId, network: Arc<Network>) -> Self {
        Self { from, network, version: u64::MAX, routes: Vec::new(), rules: Vec::new() }
    }

    fn send_by_rules(&self, route: Option<&Route>, to: ReplicaId, message: Message) {
        let verdict = self.verdict(to, &message);
        let Some(route) = route else { return };
        match verdict {
            Verdict::Drop => {}
            Verdict::Delay(delay) => self.network.delay(self.from, to, message, delay),
            Verdict::Duplicate => {
                route.send(message.clone());
                route.send(message);
            }
            Verdict::Deliver => route.send(message),
        }
    }

    /// Returns the strictest verdict of all rules: drop, then delay, then duplicate.
    fn verdict(&self, to: ReplicaId, message: &Message) -> Verdict {
        let strictness = |verdict: &Verdict| match verdict {
            Verdict::Deliver => (0, Duration::ZERO),
            Verdict::Duplicate => (1, Duration::ZERO),
            Verdict::Delay(delay) => (2, *delay),
            Verdict::Drop => (3, Duration::ZERO),
        };
        let verdicts = self.rules.iter().map(|rule| rule(self.from, to, message));
        verdicts.max_by_key(strictness).unwrap_or(Verdict::Deliver)
    }
}

impl Transport for InProcess {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        let version = self.network.version.load(Ordering::Acquire);
        if version != self.version {
            self.version = version;
            (self.routes, self.rules) = self.network.routes_of(self.from);
        }
        let route = self.routes.iter().find(|route| route.to == to);
        if !self.rules.is_empty() {
            self.send_by_rules(route, to, message);
        } else if let Some(route) = route {
            route.send(message);
        }
    }
}

/// A rule that decides what happens to messages. It is active until this value is dropped.
///
/// ```
/// # use vsr_replica::{ReplicaId, Rule, Verdict, prelude::*};
/// # use vsr_replica::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let cluster = Cluster::in_process(3, Counter::default).await?;
/// let doubled: Rule = cluster.rule(|_from, to, _message| match to {
///     ReplicaId(1) => Verdict::Duplicate,
///     _ => Verdict::Deliver,
/// });
/// assert_eq!(cluster.client().request(5).await?, 5);
/// drop(doubled);
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
#[must_use = "the rule is removed when this value is dropped"]
#[derive(Debug)]
pub struct Rule {
    network: Arc<Network>,
    id: u64,
}

impl Rule {
    pub(crate) fn add(
        network: &Arc<Network>,
        rule: impl Fn(ReplicaId, ReplicaId, &Message) -> Verdict + Send + Sync + 'static,
    ) -> Self {
        Self { network: network.clone(), id: network.add_rule(Arc::new(rule)) }
    }
}

impl Drop for Rule {
    fn drop(&mut self) {
        self.network.remove_rule(self.id);
    }
}

/// A network for replicas of one process that are started individually. A [`Cluster`](crate::Cluster) creates
/// its own network. Clones refer to the same network.
///
/// ```
/// use vsr_replica::{ReplicaBuilder, InProcessNetwork, ReplicaId, prelude::*};
///
/// # use vsr_replica::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let network = InProcessNetwork::default();
/// let ids = [0, 1, 2].map(ReplicaId);
/// let mut replicas = Vec::new();
/// let mut pumps = tokio::task::JoinSet::new(); // dropping it aborts the tasks
/// for id in ids {
///     let (transport, mut arrived) = network.connect(id, 1024);
///     let replica = ReplicaBuilder::new(id, ids, Counter::default()).transport(transport).start().await?;
///     replicas.push(replica.clone());
///     pumps.spawn(async move {
///         while let Some(message) = arrived.recv().await {
///             replica.deliver(message);
///         }
///     });
/// }
/// assert_eq!(replicas[2].client().request(5).await?, 5);
/// network.disconnect(ids[0]);
/// assert_eq!(replicas[2].client().request(7).await?, 12); // the others take over
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
pub struct InProcessNetwork(Arc<Network>);

impl InProcessNetwork {
    /// Connects replica `id`, and returns its transport and the receiver of its incoming messages. Pass those
    /// messages to [`Handle::deliver`](crate::Handle::deliver).
    ///
    /// At most `capacity` messages are queued, and further ones are dropped. If `id` is already connected,
    /// the new connection replaces the old one, as after a restart.
    ///
    /// # Panics
    /// Panics if `capacity` is zero.
    pub fn connect(
        &self,
        id: ReplicaId,
        capacity: usize,
    ) -> (Box<dyn Transport>, mpsc::Receiver<Message>) {
        let (sender, arrived) = mpsc::channel(capacity);
        self.0.connect(id, sender);
        (Box::new(InProcess::new(id, self.0.clone())), arrived)
    }

    /// Disconnects replica `id`. Messages sent to it are dropped.
    pub fn disconnect(&self, id: ReplicaId) {
        self.0.disconnect(id);
    }
}
