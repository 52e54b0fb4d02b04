//! Serves one client after its handshake: checks its requests and queries, and passes them to the replica.

use super::{
    config::PortConfig,
    queries::{PendingQuery, QueryBudget, QueryTable, shortened},
    relay::{EncodeReply, Relay, close},
    replica::Replica,
};
use crate::{
    client::{
        SessionReady,
        read_job::ReadJob,
        source::{Rejection, Report, Source, Stamp},
    },
    observe::{PortEvent, PortTelemetry},
    remote::{
        frames::{Output, Reader, Writer},
        schema::Agreement,
        wire::{Consistency, Failure, NoAnswer, ToClient, ToPort},
    },
    util::tasks::Work,
};
use bytes::Bytes;
use std::{convert::Infallible, pin::pin, sync::Arc, time::Duration};
use tokio::{select, sync::mpsc, time::timeout};
use vsr_core::{Origin, Refusal, Request, RequestNumber};

/// The bytes of a frame beyond its operation or query.
const HEADER_BYTES_MAX: usize = 1024;
const BACKLOG_BYTES_MAX: usize = 4 << 20;
/// How long a connection that the port ends waits for the outcomes of its requests in flight.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// A connection whose handshake has been read.
pub(super) struct Accepted {
    pub(super) reader: Reader,
    pub(super) writer: Writer,
    /// Completes with the reason when the port wants the connection to end.
    pub(super) stop: std::pin::Pin<Box<dyn Future<Output = Failure> + Send>>,
    pub(super) address: String,
    pub(super) config: PortConfig,
    pub(super) telemetry: Arc<PortTelemetry>,
}

/// The parts of a connection that depend on the state machine.
pub(super) struct Target<R> {
    pub(super) replica: Replica<R>,
    pub(super) agreement: Agreement,
    pub(super) check: Check,
    pub(super) encode: EncodeReply<R>,
    pub(super) queries: Arc<QueryTable>,
}

type Check = fn(&Agreement, &Bytes, u32) -> Result<Option<Bytes>, Rejection>;

/// Serves a connection until it ends. `ended` receives the reason.
pub(super) fn serve<R: Send + 'static>(
    accepted: Accepted,
    target: Target<R>,
    ended: Box<dyn FnOnce(Failure) + Send>,
) -> Work {
    let Accepted { mut reader, mut writer, stop, address, config, telemetry } = accepted;
    let Target { replica: Replica { requests, reads, welcome, watcher }, agreement, check, encode, queries } =
        target;
    let output = Arc::new(Output::default());
    let mut input = Input {
        relay: Arc::new(Relay::new(output.clone(), encode, config.reply_bytes_max)),
        output: output.clone(),
        requests: requests.clone(),
        query_budget: QueryBudget::default(),
        operation_bytes_max: welcome.operation_bytes_max,
        backlog_max: BACKLOG_BYTES_MAX.min(config.reply_bytes_max / 2),
        arrived: Vec::new(),
        rejected: None,
        reads,
        agreement,
        check,
        queries,
        address,
        telemetry,
    };
    Box::pin(async move {
        let relay = CloseOnDrop(input.relay.clone());
        let stop = async {
            let failure = stop.await;
            let _ = timeout(DRAIN_TIMEOUT, relay.0.drain()).await;
            failure
        };
        let (status, version) = (welcome.status.clone(), watcher.version());
        let mut writing = pin!(async {
            writer.begin(&ToClient::Welcome(Box::new(welcome))).await?;
            writer.run(&output).await
        });
        let announce = |status: &_| output.push(&ToClient::Status(Box::new(Clone::clone(status))), &[]);
        let stopped = || Failure::temporary("the replica has stopped");
        let failure = select! {
            biased;
            failure = output.closed() => failure,
            failure = stop => failure,
            () = requests.closed() => stopped(),
            () = watcher.watch(status, announce) => stopped(),
            Err(failure) = input.run(&mut reader, version) => failure,
            written = &mut writing => return ended(written.err().unwrap_or_else(stopped)),
        };
        close(&output, failure.clone());
        let _ = timeout(config.timeout, async { tokio::join!(writing, reader.drain()) }).await;
        ended(failure);
    })
}

/// The replica keeps a relay until another one takes its session, so the relay must not keep its buffers.
struct CloseOnDrop<R>(Arc<Relay<R>>);

impl<R> Drop for CloseOnDrop<R> {
    fn drop(&mut self) {
        self.0.discard();
    }
}

/// The receiving half of a connection.
struct Input<R> {
    relay: Arc<Relay<R>>,
    output: Arc<Output>,
    requests: mpsc::Sender<SessionReady<R>>,
    reads: mpsc::Sender<ReadJob>,
    agreement: Agreement,
    check: Check,
    queries: Arc<QueryTable>,
    query_budget: QueryBudget,
    operation_bytes_max: usize,
    /// No further frame is read while more bytes than this wait for the client.
    backlog_max: usize,
    /// The requests of the frames that were read together.
    arrived: Vec<(Stamp, Request)>,
    /// The last request, if it was rejected. The requests behind it are refused until the client has
    /// renumbered them, because a session cannot skip a number.
    rejected: Option<(Stamp, u64)>,
    address: String,
    telemetry: Arc<PortTelemetry>,
}

impl<R: Send + 'static> Input<R> {
    async fn run(&mut self, reader: &mut Reader, version: impl Fn() -> u32) -> Result<Infallible, Failure> {
        let frame_bytes_max = self.operation_bytes_max.saturating_add(HEADER_BYTES_MAX);
        loop {
            let version = version();
            while let Some((message, payload)) = reader.buffered(frame_bytes_max)? {
                match message {
                    ToPort::Hello(_) => return Err(Failure::refusal("the client repeated its handshake")),
                    ToPort::Register { stamp, client } => {
                        self.arrived.push((stamp, Request::new(Origin::Register { client }, Bytes::new())));
                    }
                    ToPort::Request { stamp, session, number, acked_below, trace } => {
                        if number == 0 || number > u64::MAX / 2 || acked_below > number {
                            return Err(Failure::refusal(format!("{number} is not a valid request number")));
                        }
                        // The checksum is that of the client's bytes, so that every port computes the same.
                        let checksum = vsr_core::checksum(&payload);
                        if let Some(operation) = self.admit(stamp, number, payload, version) {
                            let (request, acked_below) = (RequestNumber(number), RequestNumber(acked_below));
                            let origin = Origin::Request { session, request, acked_below, checksum };
                            let trace = trace.map(Arc::new);
                            self.arrived.push((stamp, Request { origin, operation, trace }));
                        }
                    }
                    ToPort::Query { id, consistency, name } => {
                        self.query(id, consistency, &name, payload).await
                    }
                }
            }
            if self.relay.add(&mut self.arrived) {
                // If the replica has stopped, dropping the notification closes the connection.
                let _ = self.requests.send(SessionReady::new(self.relay.clone(), 0)).await;
            }
            self.relay.wait_for_room().await;
            self.output.wait_for_backlog_of(self.backlog_max).await;
            reader.fill().await?;
        }
    }

    /// Returns the operation if the request may go to the replica. If not, reports that to the client.
    fn admit(&mut self, stamp: Stamp, number: u64, operation: Bytes, version: u32) -> Option<Bytes> {
        self.rejected.take_if(|(of, rejected)| *of != stamp || number <= *rejected);
        let checked = if !self.relay.expect_outcome() {
            Err(Report::Refused(number, Refusal::NoPrimary))
        } else if self.rejected.is_some() {
            Err(Report::Refused(number, Refusal::Overloaded))
        } else {
            self.checked(operation, version).map_err(|why| self.reject(stamp, number, why))
        };
        checked.map_err(|report| self.relay.report(stamp, report)).ok()
    }

    fn checked(&self, operation: Bytes, version: u32) -> Result<Bytes, Rejection> {
        let bytes_max = self.operation_bytes_max;
        let fitting =
            |it: Bytes| (it.len() <= bytes_max).then_some(it).ok_or(Rejection::TooLarge { bytes_max });
        let operation = fitting(operation)?;
        (self.check)(&self.agreement, &operation, version)?.map_or(Ok(operation), fitting)
    }

    fn reject(&mut self, stamp: Stamp, number: u64, rejection: Rejection) -> Report {
        let rejection = match rejection {
            Rejection::Unreadable(reason) => Rejection::Unreadable(shortened(reason)),
            other => other,
        };
        self.rejected = Some((stamp, number));
        self.report_rejection(format!("{rejection:?}"));
        Report::Rejected(number, rejection)
    }

    fn report_rejection(&self, reason: String) {
        self.telemetry.report(&PortEvent::Rejected { address: self.address.clone(), reason });
    }

    async fn query(&mut self, id: u64, consistency: Consistency, name: &str, query: Bytes) {
        // Waiting would hold up the requests behind the query.
        let Some(_share) = self.query_budget.take(query.len()) else {
            return self
                .output
                .push(&ToClient::NoAnswer { id, why: NoAnswer::Refused(Refusal::Overloaded) }, &[]);
        };
        match self.queries.decode(name, &query).map_err(shortened) {
            Ok(run) => {
                let (output, backlog_max) = (self.output.clone(), self.backlog_max);
                let work = Box::new(PendingQuery { id, run, output, backlog_max, _share });
                let _ = self.reads.send(consistency.job(work)).await;
            }
            Err(reason) => {
                self.report_rejection(reason.clone());
                self.output.push(&ToClient::NoAnswer { id, why: NoAnswer::Rejected(reason) }, &[]);
            }
        }
    }
}
