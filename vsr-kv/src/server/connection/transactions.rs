//! `MULTI`, `EXEC`, `DISCARD`, `WATCH`, `UNWATCH`.

use super::{
    Backend, Connection, ReadyReply, ReplyFormat, ReplyQueue, guards, local, pace,
    reply_format::ReplySource, times,
};
use crate::command::{Command, Handler, Step};
use crate::resp::Writer;
use crate::server::{
    Freshness,
    composed::{Action, Executed, Job},
    stream::Writing,
    transaction::{Queued, Transaction, WATCHED_BYTES_MAX, WATCHED_MAX},
    work,
};
use crate::store::{Operation, REPLY_BYTES_MAX, Store, StoreError, Version};
use bytes::{Bytes, BytesMut};
use std::{collections::BTreeSet, io, pin::pin};

/// Commands that change the connection have shorter replies than this. Such a reply is never replaced by an
/// error after the fact.
const SHORT_REPLY_BYTES: usize = 1 << 10;

impl<B: Backend> Connection<B> {
    pub(super) async fn transaction(
        &mut self,
        step: Step,
        request: &[Bytes],
        write: &mut Writing<'_>,
    ) -> io::Result<()> {
        let begun = self.session.transaction.is_some();
        match step {
            Step::Multi if begun => self.refuse("ERR MULTI calls can not be nested"),
            Step::Multi => {
                self.session.transaction = Some(Transaction::default());
                self.agree();
            }
            Step::Discard if !begun => self.refuse("ERR DISCARD without MULTI"),
            Step::Discard => {
                self.session.transaction = None;
                self.session.unwatch();
                self.agree();
            }
            Step::Watch if begun => self.refuse("ERR WATCH inside MULTI is not allowed"),
            Step::Watch => self.watch(&request[1..], write).await?,
            Step::Unwatch => {
                self.session.unwatch();
                self.agree();
            }
            Step::Exec => match self.session.transaction.take() {
                None => self.refuse("ERR EXEC without MULTI"),
                Some(transaction) => self.exec(transaction, write).await?,
            },
        }
        Ok(())
    }

    fn agree(&mut self) {
        self.answer(|session, _, out| Writer::new(out, session.protocol()).simple("OK"));
    }

    /// Adds a command to the transaction.
    pub(super) async fn queue(
        &mut self,
        command: &Command,
        request: &[Bytes],
        write: &mut Writing<'_>,
    ) -> io::Result<()> {
        // A slice of the input buffer would keep the whole buffer in memory until EXEC.
        let words: Vec<Bytes> = request.iter().map(|word| Bytes::copy_from_slice(word)).collect();
        let queued = match command.run {
            Handler::Store(parse) => parse(&words).map_or_else(Queued::Failed, Queued::Store),
            Handler::Local(which) => Queued::Local(which, words),
            Handler::Composed(run) => Queued::Composed(Action::Composed(run, words)),
            Handler::Script(source) => {
                self.script(source, &words).map_or_else(Queued::Failed, Queued::Composed)
            }
            Handler::Transaction(_) => Queued::Unwatch,
            Handler::Control(_) | Handler::Order(_) => {
                self.reject("ERR Command not allowed inside a transaction");
                return Ok(());
            }
        };
        // As in Redis, a full store refuses a write when it is queued. EXEC checks again.
        if command.flags.contains(&"denyoom") && self.shared.try_reserve(1).is_none() {
            self.settle(write, ReplyQueue::is_empty).await?;
            let shared = self.shared.clone();
            if let Err(text) = self.meanwhile(pin!(shared.check_room()), write).await? {
                self.reject(&text);
                return Ok(());
            }
        }
        self.enqueue(queued, request.len());
        Ok(())
    }

    pub(super) fn enqueue(&mut self, queued: Queued, arguments: usize) {
        match self
            .session
            .transaction
            .as_mut()
            .map(|transaction| transaction.queue(queued, arguments))
        {
            Some(Err(text)) => self.reject(&text),
            _ => {
                self.answer(|session, _, out| Writer::new(out, session.protocol()).simple("QUEUED"))
            }
        }
    }

    /// Returns copies of the keys that are not watched yet, each once, or `None` if they exceed a limit.
    fn unwatched(&self, keys: &[Bytes]) -> Option<Vec<Bytes>> {
        let mut known: BTreeSet<&Bytes> = self.session.watched.iter().map(|(key, _)| key).collect();
        let (mut fresh, mut bytes) = (Vec::new(), self.session.watched_bytes);
        for key in keys {
            if known.insert(key) {
                bytes += key.len();
                if known.len() > WATCHED_MAX || bytes > WATCHED_BYTES_MAX {
                    return None;
                }
                fresh.push(Bytes::copy_from_slice(key));
            }
        }
        Some(fresh)
    }

    /// Reads the versions of the keys, after all earlier commands of this connection.
    async fn watch(&mut self, keys: &[Bytes], write: &mut Writing<'_>) -> io::Result<()> {
        self.work += self.session.watched.len() * pace::ARGUMENT_BYTES;
        let Some(fresh) = self.unwatched(keys) else {
            self.session.watch_failed = true;
            self.refuse(&format!(
                "ERR a connection watches at most {WATCHED_MAX} keys of {WATCHED_BYTES_MAX} bytes together"
            ));
            return Ok(());
        };
        let bytes: usize = fresh.iter().map(Bytes::len).sum();
        self.settle(write, ReplyQueue::is_empty).await?;
        let read =
            self.shared.backend.read_unexpired(Freshness::Linearizable, move |store: &Store| {
                let with_version = |key: &Bytes| (key.clone(), store.version(key));
                let deadline = fresh.iter().filter_map(|key| store.deadline_of(key)).min();
                (fresh.iter().map(with_version).collect::<Vec<_>>(), deadline)
            });
        match self.meanwhile(pin!(read), write).await? {
            Ok(versions) => {
                self.session.watched.extend(versions);
                self.session.watched_bytes += bytes;
                self.agree();
            }
            Err(error) => {
                self.session.watch_failed = true;
                self.refuse(&self.shared.error_reply(&error));
            }
        }
        Ok(())
    }

    async fn exec(&mut self, transaction: Transaction, write: &mut Writing<'_>) -> io::Result<()> {
        let (watched, failed) =
            (std::mem::take(&mut self.session.watched), self.session.watch_failed);
        self.session.unwatch();
        self.request_bytes += transaction.held_bytes();
        self.work += transaction.held_bytes();
        let is_composed = transaction.is_composed();
        let Some(queued) = transaction.into_commands().filter(|_| !failed) else {
            self.refuse("EXECABORT Transaction discarded because of previous errors.");
            return Ok(());
        };
        if is_composed {
            return self.exec_composed(queued, watched, write).await;
        }
        let reply_format = ReplyFormat::new(self.session.protocol(), self.session.muted);
        let (mut commands, mut sources) = (Vec::new(), Vec::with_capacity(queued.len()));
        let mut room = REPLY_BYTES_MAX;
        for command in queued {
            sources.push(match command {
                Queued::Store(operation) => {
                    commands.push(operation);
                    ReplySource::Store(self.session.protocol())
                }
                other => ReplySource::Written(self.written(other, &mut room).await),
            });
        }
        self.settle(write, |pending| !pending.has_reads()).await?;
        let needs_estimate = work::needs_estimate(&commands);
        let mut operation = Operation::Transaction { watched, commands };
        let reply_format = match times::moved(&self.shared.backend, &mut operation).await {
            Ok(times) => reply_format.with_sources(sources).with_times(times),
            Err(error) => {
                self.refuse(&self.shared.error_reply(&error));
                return Ok(());
            }
        };
        if !needs_estimate {
            return self.submit(operation, reply_format, write).await;
        }
        self.settle(write, ReplyQueue::is_empty).await?;
        match self.reserve(&operation, write).await? {
            Ok(reservation) => {
                let shared = self.shared.clone();
                let reply =
                    self.meanwhile(pin!(shared.execute_estimated(operation)), write).await?;
                self.write(ReadyReply::Store(reply, reply_format.holding(reservation)));
            }
            Err(text) => self.refuse(&text),
        }
        Ok(())
    }

    /// Executes a command that does not need the store, and returns its reply. `room` is what is left for
    /// such replies: once it is used up, further commands fail without being executed.
    async fn written(&mut self, command: Queued, room: &mut usize) -> Bytes {
        let mut out = BytesMut::new();
        let protocol = self.session.protocol();
        match command {
            Queued::Local(which, words) => {
                if *room > 0 {
                    local::answer(which, &words, &mut self.session, &self.shared, &mut out);
                    self.work += guards::fixed_work(Handler::Local(which)) + out.len();
                    self.account().await;
                }
                let fits = *room > 0 && out.len() <= SHORT_REPLY_BYTES.max(*room);
                *room = room.saturating_sub(out.len());
                if !fits {
                    out = BytesMut::new();
                    Writer::new(&mut out, protocol).error(&StoreError::ReplyTooLarge.to_string());
                }
            }
            Queued::Unwatch => Writer::new(&mut out, protocol).simple("OK"),
            Queued::Failed(text) => Writer::new(&mut out, protocol).error(&text),
            // The caller handles these.
            Queued::Store(_) | Queued::Composed(_) => {}
        }
        out.freeze()
    }

    /// Executes a transaction that contains a script or composed command.
    async fn exec_composed(
        &mut self,
        queued: Vec<Queued>,
        watched: Vec<(Bytes, Version)>,
        write: &mut Writing<'_>,
    ) -> io::Result<()> {
        let count = queued.len();
        let mut actions = Vec::with_capacity(count);
        let mut room = REPLY_BYTES_MAX;
        for command in queued {
            actions.push(match command {
                Queued::Store(operation) => Action::Operation(operation),
                Queued::Composed(action) => action,
                other => Action::Done(self.written(other, &mut room).await),
            });
        }
        let job = Job { actions, watched, protocol: self.session.protocol() };
        match self.execute(job, write).await? {
            Executed::Replies(replies) => self.answer(|session, _, out| {
                Writer::new(out, session.protocol()).array(count);
                out.extend_from_slice(&replies);
            }),
            Executed::Aborted => {
                self.answer(|session, _, out| Writer::new(out, session.protocol()).null_array())
            }
            Executed::Refused(text) => self.refuse(&text),
        }
        Ok(())
    }
}
