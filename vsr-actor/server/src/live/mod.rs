//! The data behind the live page and `top`: the current state of a group, and its recent history.

mod feed;
mod figures;
pub(crate) mod journal;
mod rates;
mod replicas;
pub(crate) mod update;
mod version_gauges;

use crate::{
    Program,
    actors::monitor::Monitor,
    archive,
    group::Group,
    http::{Caller, ResponseBody, TEXT, full_response, response},
    members::MembersReport,
    versions::Versions,
};
use feed::{Cursor, Feed};
use http_body_util::{BodyExt, Empty};
use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{CONTENT_SECURITY_POLICY, HeaderValue},
};
use journal::Journal;
use parking_lot::Mutex;
use rates::Rates;
use replicas::replicas;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::Semaphore,
    time::{Instant, MissedTickBehavior, interval},
};
use update::{ConsoleInfo, PanelInfo, Tolerance, Update, now};
use vsr_actor::{
    ReplicaId, Tcp, TcpConnection, TcpPeer,
    archive::{Report, Watch},
    observe::prometheus::Metrics,
};

const HTML: HeaderValue = HeaderValue::from_static("text/html; charset=utf-8");
const PAGE: &str = concat!(
    include_str!("page.html"),
    include_str!("actors.html"),
    include_str!("indexes.html"),
    include_str!("attention.html"),
    include_str!("listing.html"),
    include_str!("bulk.html"),
    include_str!("workflows.html")
);
const EVENTS: HeaderValue = HeaderValue::from_static("text/event-stream");
/// The page may connect only to this port, and other pages may not frame it.
const POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; connect-src 'self'; img-src data:; base-uri 'none'; \
     form-action 'none'; frame-ancestors 'none'",
);

/// Half of the port's connections, so that watchers cannot crowd out health probes.
const WATCHERS_MAX: usize = 32;

/// The live data of one process. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Live(Arc<LiveState>);

#[derive(Debug)]
struct LiveState {
    program: Program,
    journal: Journal,
    /// `None` if the host application collects the metrics. Latency is not shown then.
    metrics: Option<Metrics>,
    rates: Mutex<Rates>,
    /// The figures at the last sample.
    panels: Mutex<Vec<PanelInfo>>,
    actor_types: Mutex<Vec<String>>,
    /// One permit for each watcher.
    places: Arc<Semaphore>,
    /// `None` if all replicas are in this process.
    tcp: Option<Arc<Tcp>>,
    /// Set once the replicas are running.
    group: Mutex<Option<Group>>,
    archive: Mutex<Option<(ReplicaId, Watch)>>,
}

fn open_ports(program: &Program) -> Vec<PanelInfo> {
    let warning = format!("Note: {}.", program.open_ports.join(". Also, "));
    let panel = PanelInfo { title: "Access", figures: Vec::new(), warning: Some(warning) };
    Vec::from_iter((!program.open_ports.is_empty()).then_some(panel))
}

/// Returns the page, which is a single static file.
pub(crate) fn page() -> Response<ResponseBody> {
    let mut response = full_response(StatusCode::OK, HTML, PAGE);
    response.headers_mut().insert(CONTENT_SECURITY_POLICY, POLICY);
    response
}

impl Live {
    /// Creates the live data. It shows the events of the replicas that have `journal` as an observer.
    pub(crate) fn new(
        program: Program,
        journal: Journal,
        metrics: Option<Metrics>,
        tcp: Option<Arc<Tcp>>,
    ) -> Self {
        Self(Arc::new(LiveState {
            program,
            journal,
            metrics,
            rates: Mutex::default(),
            panels: Mutex::default(),
            actor_types: Mutex::default(),
            places: Arc::new(Semaphore::new(WATCHERS_MAX)),
            tcp,
            group: Mutex::default(),
            archive: Mutex::default(),
        }))
    }

    /// Starts showing `group`.
    pub(crate) fn show(&self, group: Group) {
        *self.0.group.lock() = Some(group);
    }

    /// Starts showing the archive of the only replica.
    pub(crate) fn show_archive(&self, replica: ReplicaId, watch: Watch) {
        *self.0.archive.lock() = Some((replica, watch));
    }

    fn archive(&self) -> Option<(ReplicaId, Report)> {
        self.0.archive.lock().as_ref().map(|(replica, watch)| (*replica, watch.report()))
    }

    /// Returns `None` while the process is starting.
    pub(crate) fn group(&self) -> Option<Group> {
        self.0.group.lock().clone()
    }

    /// Takes a sample every second until dropped. This also keeps the metrics from buffering more than a
    /// second of measurements.
    pub(crate) async fn keep_up(self) {
        let mut times = interval(Duration::from_secs(1));
        times.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut last, mut actors, program) = (Instant::now(), Monitor::default(), &self.0.program);
        loop {
            times.tick().await;
            if let Some(group) = self.group() {
                version_gauges::record_gauges(&group);
            }
            if let Some((replica, report)) = self.archive() {
                archive::status::record_gauges(&report, replica);
            }
            let metrics = self.0.metrics.as_ref().map(Metrics::render).unwrap_or_default();
            let now = Instant::now();
            self.rates(|rates| rates.sample(self::now(), now - last, self.committed(), &metrics));
            actors.sample(program, self.group()).await;
            *self.0.actor_types.lock() = actors.types();
            *self.0.panels.lock() = [
                actors.panels(program),
                figures::read(&program.panels, &metrics),
                open_ports(program),
            ]
            .concat();
            last = now;
        }
    }

    /// Returns the highest commit number of a ready local replica. A replica that is catching up would show a
    /// false peak.
    fn committed(&self) -> Option<u64> {
        let statuses = self.group()?.statuses();
        statuses
            .iter()
            .filter(|status| status.is_ready())
            .map(|status| status.protocol.commit.0)
            .max()
    }

    /// Streams updates as server-sent events. Watchers are limited, so that other requests still get a
    /// connection.
    pub(crate) fn feed(
        &self,
        request: &Request<Incoming>,
        caller: Caller,
    ) -> Response<ResponseBody> {
        if *request.method() == Method::HEAD {
            return response(StatusCode::OK, EVENTS, Empty::new().map_err(|never| match never {}));
        }
        match self.0.places.clone().try_acquire_owned() {
            Ok(place) => {
                let mut events =
                    response(StatusCode::OK, EVENTS, Feed::new(self.clone(), caller.timer, place));
                // Otherwise nginx holds the events back until its buffer is full.
                events.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
                events
            }
            Err(_) => full_response(
                StatusCode::SERVICE_UNAVAILABLE,
                TEXT,
                self.0.program.message(
                    "too many viewers: close a live page or `top`, or use another replica\n",
                ),
            ),
        }
    }

    fn rates<T>(&self, access: impl FnOnce(&mut Rates) -> T) -> T {
        access(&mut self.0.rates.lock())
    }

    /// Returns the changes since `seen`, and the new cursor.
    async fn update(&self, seen: &Cursor) -> (Update, Cursor) {
        let (seconds, seconds_seen) = self.rates(|rates| rates.since(seen.seconds));
        let (events, events_seen) = self.0.journal.since(seen.events);
        let mut update =
            Update { first: seen.replicas.is_none(), seconds, events, ..Update::default() };
        update.panels = self.0.panels.lock().clone();
        update.actor_types = self.0.actor_types.lock().clone();
        update.program = self.0.program.name.into();
        update.console = self.0.program.console.as_ref().map(ConsoleInfo::from);
        if let Some((_, report)) = self.archive() {
            update.archive = archive::status::lines(&report, &self.0.program);
            update.panels.push(archive::status::panel(&report, &self.0.program));
        }
        if let Some(group) = self.group() {
            let (statuses, roster) = (group.statuses(), group.roster());
            let report = match &roster {
                Some(roster) => roster.report().await,
                None => MembersReport::default(),
            };
            if let Some(versions) = roster.as_ref().map(|it| Versions::of(&it.replica)) {
                update.versions = versions.lines(&self.0.program);
                update.panels.extend(versions.panel(&self.0.program));
            }
            update.fault_tolerance =
                roster.and_then(|it| it.replica.members().fault_tolerance).map(Tolerance::from);
            (update.epoch, update.settled) = (report.epoch, report.settled);
            update.dev = matches!(group, Group::Dev(_));
            update.replicas = replicas(&report.members, &statuses);
            let peers = self.0.tcp.as_ref().map(|tcp| tcp.peers()).unwrap_or_default();
            for replica in &mut update.replicas {
                let Ok(id) = u32::try_from(replica.id).map(ReplicaId) else { continue };
                if let Some(fault) = group.fault(id) {
                    fault.clone_into(&mut replica.state);
                }
                let broken = peers.iter().find(|peer| peer.id == id && !is_connected(peer));
                replica.unready = replica
                    .unready
                    .take()
                    .or_else(|| Some(broken?.last_error.as_ref()?.to_string()));
            }
        }
        let (replicas, tolerance) = (Some(update.replicas.clone()), update.fault_tolerance.clone());
        (update, Cursor { seconds: seconds_seen, events: events_seen, replicas, tolerance })
    }
}

fn is_connected(peer: &TcpPeer) -> bool {
    matches!(peer.connection, TcpConnection::Connected { .. })
}
