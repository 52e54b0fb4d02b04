//! Stands in for a replica at the client: sends the session's requests and queries over one connection, and
//! reports what comes back.

use super::directory::{Directory, Entry};
use crate::{
    PayloadError, RequestError,
    client::{
        SessionReady,
        endpoints::version,
        read_job::ReadJob,
        source::{Callers, FailedRequests, Rejection, Report, Source, Stamp},
    },
    remote::{
        frames::{FrameQueue, Reader, Writer, report_to},
        uploads::{UploadId, Uploads},
        wire::{
            CloseReason, Consistency, KEEPS_UPLOADS, MESSAGE_BYTES_MAX, NoAnswer, NoReply, RECEIPT,
            REPLY_BYTES_MAX, ToClient, ToPort, Welcome,
        },
    },
    util::panics::caught,
};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::{
    any::type_name,
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
};
use tokio::{select, sync::mpsc, time::Instant};
use vsr_core::{OpNumber, Origin, Refusal, Request};

/// No further request is taken while this many bytes are unwritten.
const BACKLOG_BYTES_MAX: usize = 256 << 10;
/// Until replies show their size, they are assumed to be so large that this many may be in flight.
pub(super) const FIRST_IN_FLIGHT: usize = 4;

pub(super) type DecodeReply<R> = fn(Bytes) -> Result<R, PayloadError>;
/// What the port sent for a query. The query's job receives it in place of a state machine.
pub(super) type QueryResult = Result<Bytes, RequestError>;

type Inboxes = (mpsc::Receiver<SessionReady>, mpsc::Receiver<ReadJob>);

/// Serves a connection, and returns why it ended.
///
/// The copies of requests that are unanswered then are never reported. So the session keeps assuming that
/// they may be executed.
pub(super) async fn serve<R: Send + 'static>(
    mut reader: Reader,
    mut writer: Writer,
    inboxes: Inboxes,
    welcome: &Welcome,
    directory: &Directory<R>,
    entry: &Entry<'_, R>,
    decode: DecodeReply<R>,
) -> CloseReason {
    report_to(&entry.activity, &mut reader, &mut writer);
    let (output, queries, uploads, port_keeps_uploads) = Default::default();
    let connection = OpenConnection {
        welcome,
        directory,
        entry,
        decode,
        output,
        queries,
        uploads,
        port_keeps_uploads,
    };
    let failure = select! {
        biased;
        Err(failure) = connection.receive(&mut reader) => failure,
        failure = connection.send(inboxes) => failure,
        Err(failure) = writer.run(&connection.output) => failure,
    };
    connection.fail_suspects();
    failure
}

const MAY_HAVE_CRASHED: &str = "the replica has gone away while it ran the query. The query may have ended its process, \
    so it is not repeated at another one: check the replica's log, and then ask again";

struct SentQuery {
    job: ReadJob,
    sent_at: Instant,
    /// Whether the port has sent a [`RECEIPT`] for it.
    is_suspect: bool,
}

struct OpenConnection<'a, R> {
    welcome: &'a Welcome,
    directory: &'a Directory<R>,
    entry: &'a Entry<'a, R>,
    decode: DecodeReply<R>,
    output: FrameQueue,
    /// The unanswered queries by id. The port answers each, so none stays forever.
    queries: Mutex<BTreeMap<u64, SentQuery>>,
    uploads: Mutex<Uploads>,
    port_keeps_uploads: AtomicBool,
}

impl<R: Send + 'static> OpenConnection<'_, R> {
    fn queries(&self) -> MutexGuard<'_, BTreeMap<u64, SentQuery>> {
        self.queries.lock()
    }

    fn uploads(&self) -> MutexGuard<'_, Uploads> {
        self.uploads.lock()
    }

    async fn send(&self, (mut sessions, mut reads): Inboxes) -> CloseReason {
        let (mut batch, mut last_query, mut ready) = (Vec::new(), 0, None::<SessionReady>);
        loop {
            self.output.wait_for_backlog_of(BACKLOG_BYTES_MAX).await;
            let job = match ready {
                // Queries must not wait for a long queue of requests.
                Some(_) => reads.try_recv().ok(),
                None => select! {
                    biased;
                    Some(session) = sessions.recv() => {
                        ready = Some(session);
                        reads.try_recv().ok()
                    }
                    Some(job) = reads.recv() => Some(job),
                    else => return CloseReason::temporary("the client closed the connection"),
                },
            };
            if let Some(job) = job {
                last_query += 1;
                self.send_query(last_query, job);
            }
            let mut bytes = BACKLOG_BYTES_MAX;
            if let Some(session) =
                ready.as_mut().and_then(|it| it.take(usize::MAX / 2, &mut bytes, &mut batch))
            {
                self.send_requests(session.stamp, &mut batch);
            }
            ready.take_if(|ready| !ready.has_more());
        }
    }

    fn send_requests(&self, stamp: Stamp, batch: &mut Vec<Request>) {
        let (bytes_max, mut has_gap, mut sent) = (self.welcome.operation_bytes_max, false, 0);
        for Request { origin, operation, trace } in batch.drain(..) {
            match origin {
                Origin::Register { client } => {
                    self.output.push(&ToPort::Register { stamp, client }, &[])
                }
                // Like the port, this keeps back what is behind a rejected request.
                Origin::Request { request, .. } if has_gap => {
                    self.report(stamp, Report::Refused(request.0, Refusal::Overloaded));
                }
                // This replica has a lower limit than the first one, and would close the connection.
                Origin::Request { request, .. } if operation.len() > bytes_max => {
                    has_gap = true;
                    self.report(
                        stamp,
                        Report::Rejected(request.0, Rejection::TooLarge { bytes_max }),
                    );
                }
                Origin::Request { session, request, acked_below, .. } => {
                    let (number, acked_below, trace) =
                        (request.0, acked_below.0, trace.as_deref().copied());
                    if sent == 0 {
                        self.entry.activity.sends_from(number);
                    }
                    if let Some(upload) = self.earlier_upload(stamp, number, &operation) {
                        let message =
                            ToPort::Repeat { stamp, session, number, acked_below, trace, upload };
                        self.output.push(&message, &[]);
                    } else {
                        let message =
                            ToPort::Request { stamp, session, number, acked_below, trace };
                        self.output.push(&message, &operation);
                    }
                    sent += 1;
                }
                Origin::Tick | Origin::Change => {}
            }
        }
        if sent > 0 {
            self.entry.activity.sent(sent);
        }
    }

    /// Records an operation that is about to be sent. Returns its id if the port has it from an evicted session.
    fn earlier_upload(
        &self,
        Stamp { generation, .. }: Stamp,
        number: u64,
        operation: &Bytes,
    ) -> Option<UploadId> {
        if !Uploads::is_large(operation) {
            return None;
        }
        let mut uploads = self.uploads();
        let earlier = uploads.find(generation, operation);
        earlier.and_then(|id| uploads.take(id));
        uploads.keep(UploadId { generation, number }, operation);
        earlier.filter(|_| self.port_keeps_uploads.load(Ordering::Relaxed))
    }

    fn send_query(&self, id: u64, job: ReadJob) {
        let Some((name, query)) = job.work.query().filter(|_| job.work.is_wanted()) else { return };
        let (bytes, bytes_max) = (query.len(), self.welcome.operation_bytes_max);
        if bytes > bytes_max {
            return job
                .run(&QueryResult::Err(RequestError::TooLarge { bytes, bytes_max }), OpNumber(0));
        }
        self.output.push(
            &ToPort::Query { id, consistency: Consistency::of(&job), name: name.into() },
            query,
        );
        self.queries().insert(id, SentQuery { job, sent_at: Instant::now(), is_suspect: false });
    }

    async fn receive(&self, reader: &mut Reader) -> Result<!, CloseReason> {
        let kept_bytes = self.welcome.session_reply_bytes_max as usize;
        // The size of the largest recent reply.
        let mut reply_bytes = kept_bytes / FIRST_IN_FLIGHT;
        let mut callers = Callers::<R>::new();
        loop {
            let (message, payload) = reader.next(MESSAGE_BYTES_MAX + REPLY_BYTES_MAX).await?;
            let (stamp, number, op, reply) = match message {
                ToClient::Reply { stamp, number, op } => {
                    reply_bytes = payload.len().max(reply_bytes - reply_bytes.div_ceil(8));
                    let decoded = caught(|| (self.decode)(payload))
                        .unwrap_or_else(|panic| Err(unreadable::<R>(panic)));
                    (stamp, number, op, decoded.map_err(RequestError::Reply))
                }
                // This short answer may have overtaken the reply to an earlier copy.
                ToClient::NoReply { stamp, number, why: NoReply::Gone, .. }
                    if self.entry.another_may_answer(stamp, number) =>
                {
                    self.entry.activity.unanswered.remove(1);
                    self.directory.session.ignore_outcome(stamp, number);
                    continue;
                }
                ToClient::NoReply { stamp, number, op, why } => {
                    let error = match why {
                        NoReply::Gone => RequestError::ReplyGone,
                        NoReply::Conflict => RequestError::Conflict,
                        NoReply::Unreadable(why) => RequestError::Reply(unreadable::<R>(why)),
                    };
                    (stamp, number, op, Err(error))
                }
                other => {
                    self.handle(other, payload)?;
                    continue;
                }
            };
            self.entry.activity.replied();
            self.uploads().answered(number);
            let session = &self.directory.session;
            // The session table keeps the replies in flight, in case the connection breaks.
            session.limit_in_flight(kept_bytes / reply_bytes.max(1));
            session.complete(stamp, number..number.saturating_add(1), op, &mut callers);
            if let Some(Some(caller)) = callers.pop() {
                caller.send(reply);
            }
        }
    }

    /// Handles any message but the outcome of an executed request.
    fn handle(&self, message: ToClient, payload: Bytes) -> Result<(), CloseReason> {
        match message {
            ToClient::Goodbye(failure) => {
                self.queries().values_mut().for_each(|query| query.is_suspect = false);
                return Err(failure);
            }
            ToClient::Answer { id: RECEIPT, op } => {
                self.queries().entry(op.0).and_modify(|query| query.is_suspect = true);
            }
            ToClient::Status(status) => self.entry.update(&status),
            ToClient::Report(stamp, report) => {
                self.entry.activity.unanswered.remove(report.copies());
                self.port_keeps_uploads.fetch_or(payload == KEEPS_UPLOADS, Ordering::Relaxed);
                if let Report::Rejected(number, _) = report {
                    self.entry.activity.rejected(stamp, number);
                }
                self.report(stamp, report);
            }
            ToClient::Answer { id, op } => self.answer(id, Ok(payload), op),
            ToClient::NoAnswer { id, why: NoAnswer::Refused(refusal) } => {
                let job = self.queries().remove(&id);
                job.into_iter().for_each(|query| query.job.refuse(refusal));
            }
            ToClient::NoAnswer { id, why: NoAnswer::Rejected(reason) } => {
                self.answer(id, Err(RequestError::Rejected { reason }), OpNumber(0));
            }
            ToClient::NoAnswer { id, why: NoAnswer::Panicked(reason) } => {
                self.answer(id, Err(RequestError::ReadPanicked { reason }), OpNumber(0));
            }
            ToClient::Welcome(_) | ToClient::Reply { .. } | ToClient::NoReply { .. } => {
                return Err(CloseReason::refusal("the server sent a message out of order"));
            }
        }
        Ok(())
    }

    fn report(&self, stamp: Stamp, report: Report) {
        let report = match report {
            // Another replica has reported that version, so this one only lags behind.
            Report::Rejected(number, Rejection::NotInForce { needed, .. })
                if version(&self.directory.endpoints.borrow()) >= Some(needed) =>
            {
                Report::Refused(number, Refusal::Behind)
            }
            // Another replica may accept its copy. A new session could then overtake that request.
            Report::Rejected(number, _) if self.entry.another_may_answer(stamp, number) => {
                Report::Refused(number, Refusal::Behind)
            }
            other => other,
        };
        let failed = self.directory.session.report(stamp, report);
        failed
            .into_iter()
            .flat_map(FailedRequests::into_errors::<R>)
            .for_each(|(to, error)| to.send(Err(error)));
    }

    /// Fails the queries that may have ended the replica's process, and would end the next one too.
    fn fail_suspects(&self) {
        let unanswered = std::mem::take(&mut *self.queries());
        for query in unanswered.into_values().filter(|query| query.is_suspect) {
            let error = RequestError::ReadPanicked { reason: MAY_HAVE_CRASHED.into() };
            query.job.run(&QueryResult::Err(error), OpNumber(0));
        }
    }

    fn answer(&self, id: u64, result: QueryResult, op: OpNumber) {
        let Some(SentQuery { job, sent_at, .. }) = self.queries().remove(&id) else { return };
        self.entry.activity.answered_query_of(sent_at);
        job.run(&result, op);
    }
}

fn unreadable<R>(why: String) -> PayloadError {
    PayloadError { wanted: type_name::<R>(), why }
}
