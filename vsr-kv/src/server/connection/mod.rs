//! One client connection: parses requests, submits operations, and writes the replies in request order.
//!
//! Requests are submitted as they arrive, without waiting for earlier replies. At the limits of
//! [`Settings`](super::Settings) the connection stops reading. Unread replies are buffered; see [`output`].
//!
//! Reads are batched and bypass the log. A read that follows a write in flight goes through the log instead,
//! so that it sees that write and no later one. A write waits for earlier reads.

mod guards;
mod idle;
mod output;
mod queue;
mod reads;
mod reply_format;
mod times;
mod transactions;

use super::{
    Backend, Freshness, ServerContext, access,
    composed::{Action, Executed, Job},
    local,
    pace::{self, ARGUMENT_BYTES},
    scripts,
    session::{KeyCounts, Session},
    slots::Slot,
    stopped,
    stream::{Reading, Stream, Writing},
    transaction::Queued,
    work,
};
use crate::command::{self, Command, ErrorText, Handler, Local, Source, Step, script};
use crate::resp::{Parser, ProtocolError, Request, Writer};
use crate::store::{Operation, Reply, Store};
use bytes::{Bytes, BytesMut};
use output::Output;
use queue::{ReadyReply, ReplyQueue};
use reply_format::ReplyFormat;
use std::{
    future::poll_fn,
    io,
    net::SocketAddr,
    pin::{Pin, pin},
    sync::Arc,
    task::Poll,
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{Instant, sleep_until, timeout},
};
use tracing::debug;

/// The read buffer starts small, because there may be many quiet connections.
const READ_BYTES_MIN: usize = 4 << 10;
const READ_BYTES_MAX: usize = 64 << 10;
/// How long, and how much, a closing connection drains. Closing with unread input would lose the last reply.
const LINGER: Duration = Duration::from_secs(1);
const LINGER_BYTES_MAX: usize = 4 << 20;
/// How long `INFO` waits for the number of keys.
const COUNT_TIMEOUT: Duration = Duration::from_millis(200);

pub(super) struct Connection<B: Backend> {
    shared: Arc<ServerContext<B>>,
    session: Session,
    parser: Parser,
    input: BytesMut,
    input_ended: bool,
    pending: ReplyQueue<B::Ticket>,
    out: Output,
    /// Commands that were not yet added to the port's counter.
    commands: u64,
    slot: Slot,
    /// Set while the connection is not authenticated.
    unauthenticated_since: Option<Instant>,
    /// Memory of the request that is being executed.
    request_bytes: usize,
    /// Work that was not reported to the port's [`pace`] yet.
    work: usize,
    /// The first pending reply was counted as work.
    is_reply_counted: bool,
}

impl<B: Backend> Connection<B> {
    pub(super) fn new(shared: Arc<ServerContext<B>>, peer: SocketAddr, slot: Slot) -> Self {
        let admitted = shared.settings.requirepass.is_none();
        let mut connection = Self {
            session: Session::new(peer, &shared.clients, admitted),
            parser: Parser::new(shared.settings.requests),
            input: BytesMut::new(),
            input_ended: false,
            pending: ReplyQueue::new(),
            out: Output::new(peer, shared.settings.pending_bytes_max, shared.kept_bytes.clone())
                .within(shared.slots.bytes_max),
            commands: 0,
            slot,
            unauthenticated_since: None,
            request_bytes: 0,
            work: 0,
            is_reply_counted: false,
            shared,
        };
        connection.apply_limits();
        connection
    }

    /// Serves until the client disconnects, or all replies are sent after `QUIT`, bad input or a shutdown.
    pub(super) async fn run(mut self, mut stream: Stream) -> io::Result<()> {
        let (mut read, mut write) = stream.split();
        self.serve(&mut read, &mut write).await?;
        write.shutdown().await?;
        let _ = timeout(LINGER, drain(&mut read)).await;
        Ok(())
    }

    async fn serve(&mut self, read: &mut Reading<'_>, write: &mut Writing<'_>) -> io::Result<()> {
        let mut stop = self.shared.stop.clone();
        // Created once, because each new future would register in a list that all connections share.
        let mut stop_signal = pin!(stopped(&mut stop));
        let mut room = READ_BYTES_MIN;
        let mut has_yielded = false;
        loop {
            self.dispatch(write).await?;
            self.start_reads();
            if self.session.ends && self.pending.is_empty() && self.out.is_empty() {
                return Ok(());
            }
            if !self.pending.is_empty() && !self.out.is_empty() && !has_yielded {
                // More replies of the same batch probably follow. Yield, to send them in one system call.
                has_yielded = true;
                tokio::task::yield_now().await;
            }
            if self.pending.is_empty() {
                idle::give_back(&mut self.input);
                self.out.rest();
            }
            let reads = !self.session.ends && !self.input_ended && self.has_room();
            if reads {
                self.input.reserve(if self.session.admitted { room } else { READ_BYTES_MIN });
            }
            self.account().await;
            let auth_deadline = self.auth_deadline();
            let answers = !self.pending.is_empty() && self.out.has_room();
            tokio::select! {
                biased;
                error = guards::auth_timeout(auth_deadline), if auth_deadline.is_some() => return Err(error),
                answer = self.pending.next(), if answers => self.write(answer),
                written = self.out.write_to(write), if !self.out.is_empty() => {
                    written?;
                    has_yielded = false;
                }
                count = read.read_buf(&mut self.input), if reads => match count? {
                    0 => self.input_ended = true,
                    count => {
                        room = (2 * count).clamp(READ_BYTES_MIN, READ_BYTES_MAX);
                        self.work += count;
                        self.pending.note_input(count);
                    }
                },
                () = &mut stop_signal, if !self.session.ends => self.session.ends = true,
            }
        }
    }

    fn has_room(&self) -> bool {
        let settings = &self.shared.settings;
        self.pending.len() < settings.pipeline_max
            && self.pending.bytes() < settings.pending_bytes_max
            && self.out.has_room()
    }

    /// Executes the complete requests in the input, up to the connection's limits.
    async fn dispatch(&mut self, write: &mut Writing<'_>) -> io::Result<()> {
        let buffered = self.input.len();
        while !self.session.ends && self.has_room() {
            let unparsed = self.input.len();
            let request = if self.session.admitted {
                self.parser.next_or_too_large(&mut self.input)
            } else {
                self.parser.next(&mut self.input).map(|words| words.map(Request::Words))
            };
            match request {
                Ok(None) => {
                    // A client without further requests may still wait for its replies.
                    self.session.ends = self.input_ended;
                    break;
                }
                Ok(Some(Request::Words(words))) => {
                    self.request_bytes = unparsed - self.input.len() + words.len() * ARGUMENT_BYTES;
                    self.work += words.len() * ARGUMENT_BYTES;
                    if self.work >= pace::REPORTED_BYTES_MIN {
                        self.account().await;
                    }
                    self.request(&words, write).await?;
                    self.request_bytes = 0;
                }
                Ok(Some(Request::TooLarge(too_large))) => {
                    self.session.begin();
                    self.reject(&too_large.to_string());
                }
                Err(error) => self.malformed(&error),
            }
        }
        idle::detach(&mut self.input, buffered);
        self.count_commands();
        Ok(())
    }

    /// Counts in batches, because all connections share the counter.
    fn count_commands(&mut self) {
        if self.commands > 0 {
            self.shared.counters.commands.add(std::mem::take(&mut self.commands));
        }
    }

    fn malformed(&mut self, error: &ProtocolError) {
        debug!(peer = %self.session.client.peer, %error, "malformed request");
        self.session.muted = false;
        self.refuse(&self.naming_the_limit(error));
        self.session.ends = true;
    }

    async fn request(&mut self, request: &[Bytes], write: &mut Writing<'_>) -> io::Result<()> {
        if is_http(request) {
            debug!(peer = %self.session.client.peer, "closed: the client sent an HTTP request");
            self.session.ends = true;
            return Ok(());
        }
        self.session.begin();
        self.commands += 1;
        let command = match self.look_up(request) {
            Ok(command) => command,
            Err(text) => {
                self.reject_request(request, &text);
                return Ok(());
            }
        };
        if let Some(source) = scripts::source_in(command.run, request) {
            let shared = self.shared.clone();
            if let Err(text) = self.meanwhile(pin!(shared.scripts.check(source)), write).await? {
                match self.session.transaction {
                    Some(_) => self.enqueue(Queued::Failed(text), 0),
                    None => self.refuse(&text),
                }
                return Ok(());
            }
        }
        self.work += guards::fixed_work(command.run);
        match command.run {
            _ if self.session.transaction.is_some() && is_for_transactions(command.run) => {
                self.queue(command, request, write).await?;
            }
            Handler::Transaction(step) => self.transaction(step, request, write).await?,
            Handler::Local(which) => self.local(which, request, write).await?,
            Handler::Store(parse) => match parse(request) {
                Err(text) => self.refuse(&text),
                Ok(operation) => self.store(operation, write).await?,
            },
            Handler::Composed(run) => {
                self.compose(Action::Composed(run, request.to_vec()), write).await?
            }
            Handler::Script(source) => match self.script(source, request) {
                Err(text) => self.refuse(&text),
                Ok(action) => self.compose(action, write).await?,
            },
            Handler::Control(parse) => match parse(request) {
                Err(text) => self.refuse(&text),
                Ok(control) => {
                    let backend = self.shared.backend.clone();
                    let run = async move {
                        backend.control(control).await.map_err(|text| format!("ERR {text}"))
                    };
                    self.administer(run, write).await?;
                }
            },
            Handler::Order(parse) => match parse(request) {
                Err(text) => self.refuse(&text),
                Ok(order) => {
                    let backend = self.shared.backend.clone();
                    self.administer(async move { backend.order(order).await }, write).await?;
                }
            },
        }
        Ok(())
    }

    /// Runs a command that may carry a password, and delays its reply as the throttle requires.
    async fn authenticate(
        &mut self,
        which: Local,
        request: &[Bytes],
        write: &mut Writing<'_>,
    ) -> io::Result<()> {
        // Pipelined wrong passwords would otherwise keep the connection open, one pause after the other.
        if let Some(deadline) = self.auth_deadline().filter(|deadline| *deadline <= Instant::now())
        {
            return Err(guards::auth_timeout(Some(deadline)).await);
        }
        let mut reply = BytesMut::new();
        local::answer(which, request, &mut self.session, &self.shared, &mut reply);
        if let Some(turn) = self.session.verdict_at.take().filter(|turn| *turn > Instant::now()) {
            self.meanwhile(pin!(sleep_until(turn)), write).await?;
        }
        self.answer(|_, _, out| out.extend_from_slice(&reply));
        Ok(())
    }

    fn look_up(&self, request: &[Bytes]) -> Result<&'static Command, ErrorText> {
        let command = command::look_up(request);
        let needs_no_auth = |command: &Command| {
            matches!(
                command.run,
                Handler::Local(Local::Auth | Local::Hello | Local::Quit | Local::Reset)
            )
        };
        if !self.session.admitted && !command.as_ref().is_ok_and(|command| needs_no_auth(command)) {
            return Err("NOAUTH Authentication required.".into());
        }
        let command = command?;
        let in_transaction = self.session.transaction.is_some();
        let may_read_only = |_: &&Arc<str>| !access::is_for_readers(command, in_transaction);
        if let Some(name) = self.session.reader.as_ref().filter(may_read_only) {
            return Err(format!(
                "NOPERM User {name} has no permissions to run the '{}' command",
                command.name
            )
            .into());
        }
        if matches!(command.run, Handler::Control(_)) && !self.shared.backend.is_dev() {
            return Err(
                format!("ERR {} works in dev mode only", command.name.to_uppercase()).into()
            );
        }
        Ok(command)
    }

    /// Produces a reply immediately, and queues it in request order.
    fn answer(&mut self, write: impl FnOnce(&mut Session, &ServerContext<B>, &mut BytesMut)) {
        let mut late = BytesMut::new();
        let at_once = self.pending.is_empty();
        let out = if at_once { self.out.end() } else { &mut late };
        let before = out.len();
        write(&mut self.session, &self.shared, out);
        self.work += out.len() - before;
        if self.session.muted {
            out.truncate(before);
        } else if !at_once {
            self.pending.push_done(late.freeze());
        }
    }

    fn refuse(&mut self, text: &str) {
        self.answer(|session, _, out| Writer::new(out, session.protocol()).error(text));
    }

    /// Rejects a command, and marks an open transaction as failed.
    fn reject(&mut self, text: &str) {
        if let Some(transaction) = &mut self.session.transaction {
            transaction.break_off();
        }
        self.refuse(text);
    }

    /// Rejects an unknown command or a wrong arity. As in Redis, a malformed `EXEC` ends the transaction.
    fn reject_request(&mut self, request: &[Bytes], text: &str) {
        let is_exec = request.first().is_some_and(|name| name.eq_ignore_ascii_case(b"EXEC"));
        if is_exec && self.session.transaction.take().is_some() {
            self.session.unwatch();
            let why = text.strip_prefix("ERR ").unwrap_or(text);
            self.refuse(&format!("EXECABORT Transaction discarded because of: {why}"));
        } else {
            self.reject(text);
        }
    }

    fn script(&self, source: Source, request: &[Bytes]) -> Result<Action, ErrorText> {
        let script = self.shared.scripts.get(source, &request[1])?;
        script::arguments(request)?;
        Ok(Action::Script(script, request.to_vec()))
    }

    /// Executes a script or composed command.
    async fn compose(&mut self, action: Action, write: &mut Writing<'_>) -> io::Result<()> {
        let job =
            Job { actions: vec![action], watched: Vec::new(), protocol: self.session.protocol() };
        match self.execute(job, write).await? {
            Executed::Replies(replies) => self.answer(|_, _, out| out.extend_from_slice(&replies)),
            Executed::Aborted => {
                self.answer(|session, _, out| Writer::new(out, session.protocol()).null_array())
            }
            Executed::Refused(text) => self.refuse(&text),
        }
        Ok(())
    }

    /// Executes a job after all earlier commands of this connection.
    async fn execute(&mut self, job: Job, write: &mut Writing<'_>) -> io::Result<Executed> {
        self.settle(write, ReplyQueue::is_empty).await?;
        let shared = self.shared.clone();
        self.work += work::WALK_BYTES;
        self.account().await;
        let executed = job.execute(&shared);
        self.meanwhile(pin!(executed), write).await
    }

    async fn local(
        &mut self,
        which: Local,
        request: &[Bytes],
        write: &mut Writing<'_>,
    ) -> io::Result<()> {
        if matches!(which, Local::Read | Local::Reset) {
            // These commands report on earlier reads, or change the mode of later ones.
            self.settle(write, ReplyQueue::is_empty).await?;
            self.session.read_op = self.pending.read_op().unwrap_or(self.session.read_op);
        }
        if which == Local::Members {
            let shared = self.shared.clone();
            self.session.members = self.meanwhile(pin!(shared.backend.members()), write).await?;
        }
        if which == Local::Info {
            self.count_commands();
            self.count_keys(write).await?;
        }
        if matches!(which, Local::Auth | Local::Hello) {
            self.authenticate(which, request, write).await?;
        } else {
            self.answer(|session, shared, out| local::answer(which, request, session, shared, out));
        }
        if matches!(which, Local::Auth | Local::Hello | Local::Reset) {
            self.apply_limits();
        }
        Ok(())
    }

    /// Counts the keys for `INFO` with a stale read. If no replica answers, `INFO` omits the count.
    async fn count_keys(&mut self, write: &mut Writing<'_>) -> io::Result<()> {
        let count =
            |store: &Store| (store.read(&Operation::Size), store.ending(), store.used_bytes());
        let read = timeout(COUNT_TIMEOUT, self.shared.backend.read(Freshness::Stale, count));
        self.session.keys = match self.meanwhile(pin!(read), write).await? {
            Ok(Ok((Reply::Int(count), expiring, bytes))) => {
                Some(KeyCounts { count, expiring, bytes })
            }
            _ => None,
        };
        Ok(())
    }

    async fn store(&mut self, mut operation: Operation, write: &mut Writing<'_>) -> io::Result<()> {
        let reply_format = ReplyFormat::new(self.session.protocol(), self.session.muted);
        let reply_format = match times::moved(&self.shared.backend, &mut operation).await {
            Ok(times) => reply_format.with_times(times),
            Err(error) => {
                self.refuse(&self.shared.error_reply(&error));
                return Ok(());
            }
        };
        if operation.is_walk() {
            self.work += work::WALK_BYTES;
        }
        if operation.is_read() && operation.is_walk() {
            // In the log, this command would block every replica.
            self.settle(write, |pending| !pending.has_writes()).await?;
        }
        if operation.is_read() && !self.pending.has_writes() {
            self.pending.push_read(operation, reply_format);
            return Ok(());
        }
        self.settle(write, |pending| !pending.has_reads()).await?;
        self.submit(operation, reply_format, write).await
    }

    /// Starts the next batch of reads, unless an earlier command is still in flight.
    fn start_reads(&mut self) {
        let (shared, freshness) = (&self.shared, self.session.freshness);
        self.pending.start_reads(|operations| shared.read(freshness, operations));
    }

    /// Writes a reply. A large one is first counted as work and put back, so that the replica can run before
    /// it is copied: many connections may receive theirs at the same moment.
    fn write(&mut self, answer: ReadyReply) {
        let bytes = answer.value_bytes();
        if !std::mem::take(&mut self.is_reply_counted) {
            self.work += bytes;
            if bytes >= pace::REPORTED_BYTES_MIN {
                self.is_reply_counted = true;
                return self.pending.put_back(answer);
            }
        }
        answer.write(self.out.end(), |error| self.shared.error_reply(error));
    }

    /// Writes replies until the queue satisfies the condition.
    async fn settle(
        &mut self,
        write: &mut Writing<'_>,
        enough: impl Fn(&ReplyQueue<B::Ticket>) -> bool,
    ) -> io::Result<()> {
        while !enough(&self.pending) {
            self.start_reads();
            self.advance(write).await?;
        }
        Ok(())
    }

    /// Takes one reply off the queue, or sends buffered replies to the client. Cancel-safe.
    async fn advance(&mut self, write: &mut Writing<'_>) -> io::Result<()> {
        self.account().await;
        let answers = self.out.has_room();
        tokio::select! {
            biased;
            answer = self.pending.next(), if answers => self.write(answer),
            written = self.out.write_to(write), if !self.out.is_empty() => written?,
        }
        Ok(())
    }

    /// Waits for a future, and keeps sending earlier replies meanwhile.
    async fn meanwhile<F: Future>(
        &mut self,
        mut future: Pin<&mut F>,
        write: &mut Writing<'_>,
    ) -> io::Result<F::Output> {
        loop {
            tokio::select! {
                biased;
                output = future.as_mut() => return Ok(output),
                advanced = self.advance(write) => advanced?,
            }
        }
    }

    async fn submit(
        &mut self,
        operation: Operation,
        reply_format: ReplyFormat,
        write: &mut Writing<'_>,
    ) -> io::Result<()> {
        let shared = self.shared.clone();
        let reservation = match self.reserve(&operation, write).await? {
            Ok(reservation) => reservation,
            Err(text) => {
                self.refuse(&text);
                return Ok(());
            }
        };
        let (size, writes) = (self.pending.weigh(&operation), !operation.is_read());
        let mut submitted = pin!(shared.backend.submit(operation));
        let result = match at_once(submitted.as_mut()).await {
            Some(result) => result,
            // The session has no capacity at the moment.
            None => self.meanwhile(submitted, write).await?,
        };
        match result {
            Ok(ticket) => {
                self.pending.push_ticket(ticket, reply_format.holding(reservation), size, writes)
            }
            Err(error) => self.refuse(&self.shared.error_reply(&error)),
        }
        Ok(())
    }

    /// Runs an administrative command once all earlier commands of this connection are answered.
    async fn administer(
        &mut self,
        command: impl Future<Output = Result<(), String>>,
        write: &mut Writing<'_>,
    ) -> io::Result<()> {
        self.settle(write, ReplyQueue::is_empty).await?;
        match self.meanwhile(pin!(command), write).await? {
            Ok(()) => {
                self.answer(|session, _, out| Writer::new(out, session.protocol()).simple("OK"))
            }
            Err(text) => self.refuse(&text),
        }
        Ok(())
    }
}

/// Returns whether a command is queued between `MULTI` and `EXEC`, rather than executed immediately.
fn is_for_transactions(run: Handler) -> bool {
    match run {
        // Watched keys count until `EXEC`, so `UNWATCH` is queued.
        Handler::Transaction(step) => step == Step::Unwatch,
        Handler::Local(which) => !matches!(which, Local::Quit | Local::Reset),
        Handler::Store(_)
        | Handler::Composed(_)
        | Handler::Script(_)
        | Handler::Control(_)
        | Handler::Order(_) => true,
    }
}

/// Polls a future once, and returns its result if it is ready.
async fn at_once<F: Future>(mut future: Pin<&mut F>) -> Option<F::Output> {
    poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(result) => Poll::Ready(Some(result)),
        Poll::Pending => Poll::Ready(None),
    })
    .await
}

/// Detects HTTP. A web page can make a browser send a request to a local port, and its body must not be
/// executed as commands.
fn is_http(request: &[Bytes]) -> bool {
    request.first().is_some_and(|name| {
        name.eq_ignore_ascii_case(b"POST") || name.eq_ignore_ascii_case(b"Host:")
    })
}

async fn drain(read: &mut Reading<'_>) -> io::Result<()> {
    let mut scrap = vec![0; READ_BYTES_MIN];
    let mut left = LINGER_BYTES_MAX;
    while left > 0 {
        match read.read(&mut scrap).await? {
            0 => break,
            count => left = left.saturating_sub(count),
        }
    }
    Ok(())
}
