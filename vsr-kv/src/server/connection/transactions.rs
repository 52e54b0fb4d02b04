//! `MULTI`, `EXEC`, `DISCARD`, `WATCH`, `UNWATCH`.

use super::{Backend, Connection, Form, Queue, form::Place, local, times};
use crate::resp::Writer;
use crate::server::{
    Freshness,
    composed::{Action, Executed, Job},
    stream::Writing,
    transaction::{Queued, Step, Transaction, WATCHED_BYTES_MAX, WATCHED_MAX},
};
use crate::store::{Operation, Store, Version};
use bytes::{Bytes, BytesMut};
use std::{io, pin::pin};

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

    /// Reads what the keys are now, after everything this connection did before.
    async fn watch(&mut self, keys: &[Bytes], write: &mut Writing<'_>) -> io::Result<()> {
        let watched = &self.session.watched;
        let fresh: Vec<Bytes> =
            keys.iter().filter(|key| watched.iter().all(|(known, _)| known != *key)).cloned().collect();
        let bytes: usize = watched.iter().map(|(key, _)| key.len()).sum();
        let more: usize = fresh.iter().map(Bytes::len).sum();
        if watched.len() + fresh.len() > WATCHED_MAX || bytes + more > WATCHED_BYTES_MAX {
            self.session.watch_failed = true;
            self.refuse(&format!(
                "ERR a connection watches at most {WATCHED_MAX} keys of {WATCHED_BYTES_MAX} bytes together"
            ));
            return Ok(());
        }
        self.settle(write, Queue::is_empty).await?;
        let look = self.shared.backend.look_unexpired(Freshness::Linearizable, move |store: &Store| {
            let with_version = |key: &Bytes| (key.clone(), store.version(key));
            let deadline = fresh.iter().filter_map(|key| store.deadline_of(key)).min();
            (fresh.iter().map(with_version).collect::<Vec<_>>(), deadline)
        });
        match self.meanwhile(pin!(look), write).await? {
            Ok(versions) => {
                self.session.watched.extend(versions);
                self.agree();
            }
            Err(error) => {
                self.session.watch_failed = true;
                self.refuse(&self.shared.told(&error));
            }
        }
        Ok(())
    }

    async fn exec(&mut self, transaction: Transaction, write: &mut Writing<'_>) -> io::Result<()> {
        let (watched, failed) = (std::mem::take(&mut self.session.watched), self.session.watch_failed);
        self.session.unwatch();
        let is_composed = transaction.is_composed();
        let Some(queued) = transaction.into_commands().filter(|_| !failed) else {
            self.refuse("EXECABORT Transaction discarded because of previous errors.");
            return Ok(());
        };
        if is_composed {
            return self.exec_composed(queued, watched, write).await;
        }
        let form = Form::new(self.session.protocol(), self.session.muted);
        let (mut commands, mut places) = (Vec::new(), Vec::with_capacity(queued.len()));
        for command in queued {
            places.push(match command {
                Queued::Store(operation) => {
                    commands.push(operation);
                    Place::Store(self.session.protocol())
                }
                other => Place::Written(self.written(other)),
            });
        }
        self.settle(write, |pending| !pending.has_reads()).await?;
        let mut operation = Operation::Transaction { watched, commands };
        match times::moved(&self.shared.backend, &mut operation).await {
            Ok(times) => self.submit(operation, form.with_places(places).with_times(times), write).await,
            Err(error) => {
                self.refuse(&self.shared.told(&error));
                Ok(())
            }
        }
    }

    /// The reply to a command that does not need the store.
    fn written(&mut self, command: Queued) -> Bytes {
        let mut out = BytesMut::new();
        let protocol = self.session.protocol();
        match command {
            Queued::Local(which, words) => {
                local::answer(which, &words, &mut self.session, &self.shared, &mut out);
            }
            Queued::Unwatch => Writer::new(&mut out, protocol).simple("OK"),
            Queued::Failed(text) => Writer::new(&mut out, protocol).error(&text),
            // They have places of their own.
            Queued::Store(_) | Queued::Composed(_) => {}
        }
        out.freeze()
    }

    /// A transaction with a script, or another command that has to be found out first.
    async fn exec_composed(
        &mut self,
        queued: Vec<Queued>,
        watched: Vec<(Bytes, Version)>,
        write: &mut Writing<'_>,
    ) -> io::Result<()> {
        let count = queued.len();
        let mut actions = Vec::with_capacity(count);
        for command in queued {
            actions.push(match command {
                Queued::Store(operation) => Action::Operation(operation),
                Queued::Composed(action) => action,
                other => Action::Done(self.written(other)),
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
