//! Passes the log from the downloads of a restore to the thread that replays it.

use super::{
    catalog::{Catalog, Cut},
    error::{Cause, Result},
    log_reader::LogReader,
    names::Point,
    objects::Archive,
};
use crate::{StorageError, encoding::results::Horizon, replica::founding::Continuation};
use std::vec;
use tokio::sync::mpsc;
use vsr_core::{Entry, OpNumber};

/// What the catalog of a restore does not say about its line.
#[derive(Clone, Copy, Debug)]
pub struct Provenance<'a> {
    /// The archive's directory or URL.
    pub location: &'a str,
    /// Whether another group has written the archive since the line's end, and may have acted on the same data.
    pub has_later_line: bool,
    /// Whether the servers' settings show that the group has given up waiting for the archive. It may have done that
    /// during an outage of the store, which the archive cannot know.
    pub has_given_up_waiting: bool,
}

/// The sending end.
pub(super) struct Feed<'a> {
    pub(super) archive: &'a Archive,
    pub(super) catalog: &'a Catalog,
    pub(super) cut: Cut,
    pub(super) provenance: Option<Provenance<'a>>,
}

/// A channel that closes without the end has failed.
pub(super) enum Piece {
    Entries(Vec<Entry>),
    End(Option<Horizon>),
}

/// The receiving end, which blocks.
pub(super) struct Entries {
    cut: Cut,
    pieces: mpsc::Receiver<Piece>,
    batch: vec::IntoIter<Entry>,
    horizon: Option<Horizon>,
}

pub(super) fn channel(cut: Cut) -> (mpsc::Sender<Piece>, Entries) {
    let (sender, pieces) = mpsc::channel(1);
    (sender, Entries { cut, pieces, batch: Vec::new().into_iter(), horizon: None })
}

impl Feed<'_> {
    /// Sends the log from `start` to the cut, and beyond it if the new group records what has followed.
    pub(super) async fn send(self, start: Point, sender: mpsc::Sender<Piece>) -> Result<()> {
        let Self { archive, catalog, cut, provenance } = self;
        let last = if provenance.is_some() { Cut::Op(catalog.reach(start).op) } else { cut };
        let mut log = LogReader::new(archive, catalog, start, last);

        loop {
            let entries = match log.next().await {
                Ok(Some(entries)) => entries,
                Ok(None) => break,
                // The operator may have chosen the cut to get around this damage.
                Err(error) if error.cause == Cause::Damaged && cut.is_reached_at(log.end()) => {
                    tracing::warn!(target: "vsr::archive", "the restored group learns nothing after {}: {error}", log.end());
                    break;
                }
                Err(error) => return Err(error),
            };

            // A receiver that has gone needs no more, or reports its own error.
            if sender.send(Piece::Entries(entries)).await.is_err() {
                return Ok(());
            }
        }

        _ = sender.send(Piece::End(self.horizon(log.end()))).await;
        Ok(())
    }

    fn horizon(&self, end: Point) -> Option<Horizon> {
        let catalog = self.catalog;
        let provenance = self.provenance?;
        let is_last = catalog.end().is_some_and(|last| last.op == end.op);
        Some(Horizon {
            archive: provenance.location.into(),
            line: catalog.line.to_string(),
            end_op: end.op,
            end_time: end.time,
            is_last: is_last && !provenance.has_later_line,
            has_held_effects: catalog.has_held_effects() && !provenance.has_given_up_waiting,
        })
    }
}

impl Continuation for Entries {
    fn next(&mut self) -> Result<Option<(Entry, Option<OpNumber>)>, StorageError> {
        loop {
            if let Some(entry) = self.batch.next() {
                let through = last_included(&entry, self.cut);
                return Ok(Some((entry, through)));
            }

            match self.pieces.blocking_recv() {
                Some(Piece::Entries(entries)) => self.batch = entries.into_iter(),
                Some(Piece::End(horizon)) => {
                    self.horizon = horizon;
                    return Ok(None);
                }
                None => return Err(StorageError::new("the archive's log has broken off")),
            }
        }
    }

    fn horizon(&self) -> Option<Horizon> {
        self.horizon.clone()
    }
}

fn last_included(entry: &Entry, cut: Cut) -> Option<OpNumber> {
    let is_included = |index: &usize| cut.includes(entry.op(*index).0, entry.timestamp(*index));
    (0..entry.len()).rfind(is_included).map(|index| entry.op(index))
}
