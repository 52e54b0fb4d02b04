//! Serves one client after its handshake: checks its requests and queries, and passes them to the replica.

use super::{
    checks::{Check, Checked, Checks},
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
        frames::{FrameQueue, Reader, Writer},
        schema::Agreement,
        uploads::{UploadId, Uploads},
        wire::{CloseReason, Consistency, NoAnswer, RECEIPT, ToClient, ToPort},
    },
    util::tasks::Work,
};
use bytes::Bytes;
use std::{pin::pin, sync::Arc, time::Duration};
use tokio::{select, sync::mpsc, time::timeout};
use vsr_core::{Origin, Refusal, Request, RequestNumber, SessionId, TraceContext};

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
    pub(super) stop: std::pin::Pin<Box<dyn Future<Output = CloseReason> + Send>>,
    pub(super) address: String,
    pub(super) config: PortConfig,
    pub(super) telemetry: Arc<PortTelemetry>,
}

/// The parts of a connection that depend on the state machine.
pub(super) struct Target<R> {
    pub(super) replica: Replica,
    pub(super) agreement: Agreement,
    pub(super) check: Check,
    pub(super) encode: EncodeReply<R>,
    pub(super) queries: Arc<QueryTable>,
}

/// Serves a connection until it ends. `ended` receives the reason.
pub(super) fn serve<R: Send + 'static>(
    accepted: Accepted,
    target: Target<R>,
    ended: Box<dyn FnOnce(CloseReason) + Send>,
) -> Work {
    let Accepted { mut reader, mut writer, stop, address, config, telemetry } = accepted;
    let Target {
        replica: Replica { requests, reads, welcome, watcher },
        agreement,
        check,
        encode,
        queries,
    } = target;
    let output = Arc::new(FrameQueue::default());
    let mut input = Input {
        checks: Checks {
            agreement: Arc::new(agreement),
            check,
            guard: watcher.guard(),
            role: Arc::new(watcher.role()),
        },
        relay: Arc::new(Relay::new(output.clone(), encode, config.reply_bytes_max)),
        output: output.clone(),
        requests: requests.clone(),
        query_budget: QueryBudget::default(),
        operation_bytes_max: welcome.operation_bytes_max,
        backlog_max: BACKLOG_BYTES_MAX.min(config.reply_bytes_max / 2),
        arrived: Vec::new(),
        gap: None,
        reads,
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
        let announce =
            |status: &_| output.push(&ToClient::Status(Box::new(Clone::clone(status))), &[]);
        let stopped = || CloseReason::temporary("the replica has stopped");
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

/// A request without its operation.
struct Header {
    stamp: Stamp,
    session: SessionId,
    number: u64,
    acked_below: u64,
    trace: Option<TraceContext>,
}

/// The receiving half of a connection.
struct Input<R> {
    relay: Arc<Relay<R>>,
    output: Arc<FrameQueue>,
    requests: mpsc::Sender<SessionReady>,
    reads: mpsc::Sender<ReadJob>,
    checks: Checks,
    queries: Arc<QueryTable>,
    query_budget: QueryBudget,
    operation_bytes_max: usize,
    /// No further frame is read while more bytes than this wait for the client.
    backlog_max: usize,
    /// The requests of the frames that were read together.
    arrived: Vec<(Stamp, Request)>,
    /// A request that the port has not passed on. The requests behind it are refused until the client sends that
    /// number again, because a session cannot skip a number.
    gap: Option<(Stamp, u64)>,
    address: String,
    telemetry: Arc<PortTelemetry>,
}

impl<R: Send + 'static> Input<R> {
    async fn run(
        &mut self,
        reader: &mut Reader,
        version: impl Fn() -> u32,
    ) -> Result<!, CloseReason> {
        let frame_bytes_max = self.operation_bytes_max.saturating_add(HEADER_BYTES_MAX);
        let mut frames = Vec::new();
        loop {
            while let Some(frame) = reader.buffered(frame_bytes_max)? {
                frames.push(frame);
            }
            let version = version();
            let mut checked = self
                .checks
                .run_guarded(frames.iter().filter_map(operation_of), version)
                .await
                .into_iter();

            for (message, payload) in frames.drain(..) {
                match message {
                    ToPort::Hello(_) => {
                        return Err(CloseReason::refusal("the client repeated its handshake"));
                    }
                    ToPort::Register { stamp, client } => {
                        self.arrived
                            .push((stamp, Request::new(Origin::Register { client }, Bytes::new())));
                    }
                    ToPort::Request { stamp, session, number, acked_below, trace } => {
                        self.request(
                            Header { stamp, session, number, acked_below, trace },
                            Some(payload),
                            checked.next(),
                            version,
                        )?;
                    }
                    ToPort::Repeat { stamp, session, number, acked_below, trace, upload } => {
                        let operation = self.relay.uploads().take(upload);
                        self.request(
                            Header { stamp, session, number, acked_below, trace },
                            operation,
                            None,
                            version,
                        )?;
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

    /// Passes a request on, or reports why it cannot go to the replica. `operation` is `None` if the client
    /// repeats an upload that the port no longer has.
    fn request(
        &mut self,
        header: Header,
        operation: Option<Bytes>,
        checked: Option<Checked>,
        version: u32,
    ) -> Result<(), CloseReason> {
        let Header { stamp, session, number, acked_below, trace } = header;
        if number == 0 || number > u64::MAX / 2 || acked_below > number {
            return Err(CloseReason::refusal(format!("{number} is not a valid request number")));
        }
        if let Some(operation) = operation.as_ref().filter(|it| Uploads::is_large(it)) {
            self.relay.uploads().keep(UploadId { generation: stamp.generation, number }, operation);
        }
        // The checksum is that of the client's bytes, so that every port computes the same.
        let checksum = operation.as_deref().map_or(0, vsr_core::checksum);
        match self.admit(stamp, number, operation, checked, version) {
            Ok(operation) => {
                let (request, acked_below) = (RequestNumber(number), RequestNumber(acked_below));
                let origin = Origin::Request { session, request, acked_below, checksum };
                self.arrived
                    .push((stamp, Request { origin, operation, trace: trace.map(Arc::new) }));
            }
            Err(report) => drop(self.relay.report(stamp, report)),
        }
        Ok(())
    }

    fn admit(
        &mut self,
        stamp: Stamp,
        number: u64,
        operation: Option<Bytes>,
        checked: Option<Checked>,
        version: u32,
    ) -> Result<Bytes, Report> {
        self.gap.take_if(|(of, gap)| *of != stamp || number <= *gap);
        if !self.relay.expect_outcome() {
            return Err(Report::Refused(number, Refusal::NoPrimary));
        }
        let Some(operation) = operation.filter(|_| self.gap.is_none()) else {
            self.gap.get_or_insert((stamp, number));
            return Err(Report::Refused(number, Refusal::Overloaded));
        };
        self.checked(operation, checked, version).map_err(|why| self.reject(stamp, number, why))
    }

    fn checked(
        &self,
        operation: Bytes,
        checked: Option<Checked>,
        version: u32,
    ) -> Result<Bytes, Rejection> {
        let bytes_max = self.operation_bytes_max;
        let fitting = |it: Bytes| {
            (it.len() <= bytes_max).then_some(it).ok_or(Rejection::TooLarge { bytes_max })
        };
        let operation = fitting(operation)?;
        checked
            .unwrap_or_else(|| self.checks.run_here(&operation, version))?
            .map_or(Ok(operation), fitting)
    }

    fn reject(&mut self, stamp: Stamp, number: u64, rejection: Rejection) -> Report {
        let rejection = match rejection {
            Rejection::Unreadable(reason) => Rejection::Unreadable(shortened(reason)),
            other => other,
        };
        self.gap = Some((stamp, number));
        self.report_rejection(format!("{rejection:?}"));
        Report::Rejected(number, rejection)
    }

    fn report_rejection(&self, reason: String) {
        self.telemetry.report(&PortEvent::Rejected { address: self.address.clone(), reason });
    }

    async fn query(&mut self, id: u64, consistency: Consistency, name: &str, query: Bytes) {
        // Waiting would hold up the requests behind the query.
        let Some(_share) = self.query_budget.take(query.len()) else {
            return self.output.push(
                &ToClient::NoAnswer { id, why: NoAnswer::Refused(Refusal::Overloaded) },
                &[],
            );
        };
        match self.queries.decode(name, &query).map_err(shortened) {
            Ok((run, may_end_process)) => {
                if may_end_process {
                    let receipt = ToClient::Answer { id: RECEIPT, op: vsr_core::OpNumber(id) };
                    self.output.push(&receipt, &[]);
                }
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

fn operation_of((message, payload): &(ToPort, Bytes)) -> Option<&Bytes> {
    matches!(message, ToPort::Request { .. }).then_some(payload)
}
