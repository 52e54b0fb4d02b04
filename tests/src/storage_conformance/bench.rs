//! Drives a storage without a replica, and compares its contents after a crash with an in-memory model.

use super::any::AnyPlace;
use std::time::Duration;
use tokio::time::timeout;
use vsr_actor::{
    Appended, LogStorage, MemoryStorage, Persisted,
    vsr_core::{Entry, LogState, Restored, Snapshot, Write, WriteId},
};

/// The description of a failed check.
pub(super) type Wrong = String;

/// The timeout for any step that must complete. It is far longer than a correct storage needs.
const PATIENCE: Duration = Duration::from_secs(60);

pub(super) struct Bench<'a> {
    place: Box<dyn AnyPlace + 'a>,
    storage: Option<Box<dyn LogStorage>>,
    persisted: Persisted,
    boot: u64,
    /// The number of writes submitted since the storage was opened.
    handed: u64,
    /// The expected contents before the first of these writes and after each of them.
    models: Vec<Restored>,
    model: MemoryStorage,
}

impl<'a> Bench<'a> {
    /// Opens a new place, and checks that it is empty.
    pub(super) async fn new(place: Box<dyn AnyPlace + 'a>) -> Result<Self, Wrong> {
        let model = MemoryStorage::default();
        let mut bench = Self {
            place,
            storage: None,
            persisted: Persisted::default(),
            boot: 0,
            handed: 0,
            models: Vec::new(),
            model,
        };
        let restored = bench.open().await?;
        if restored.record.is_some() || restored.snapshot.is_some() || !restored.entries.is_empty()
        {
            return Err(format!("a new storage is not empty: {restored:?}"));
        }
        Ok(bench)
    }

    /// Opens the storage as a restarted process would, and returns its contents.
    async fn open(&mut self) -> Result<Restored, Wrong> {
        let mut storage = self.place.storage();
        self.persisted = Persisted::default();
        let opening = timeout(PATIENCE, storage.open(self.persisted.clone())).await;
        let restored = opening.map_err(|_| "open did not return".to_owned())?;
        let restored =
            restored.map_err(|error| format!("the storage cannot be opened: {error}"))?;
        self.storage = Some(storage);
        self.boot += 1;
        self.handed = 0;
        Ok(restored)
    }

    pub(super) fn storage(&mut self) -> &mut dyn LogStorage {
        self.storage.as_deref_mut().expect("it is open")
    }

    /// Submits a write without waiting for it.
    pub(super) async fn hand(&mut self, mut write: Write) -> Result<(), Wrong> {
        if self.models.is_empty() {
            let held = self.model.open(Persisted::default()).await;
            self.models.push(held.map_err(|error| error.to_string())?);
        }
        self.handed += 1;
        write.id = WriteId { boot: self.boot, sequence: self.handed };
        let appended = self.storage().append(write.clone());
        let appended =
            appended.map_err(|error| format!("write {} was refused: {error}", self.handed))?;
        self.model.append(write.clone()).map_err(|error| error.to_string())?;
        let held =
            self.model.open(Persisted::default()).await.map_err(|error| error.to_string())?;
        self.models.push(held);
        if appended == Appended::Done {
            self.persisted.advance(write.id);
        }
        self.check_reported()
    }

    fn check_reported(&self) -> Result<(), Wrong> {
        let (told, handed) = (self.persisted.sequence(), self.handed);
        if told > handed {
            return Err(format!(
                "write {told} was reported as durable, but only {handed} were submitted"
            ));
        }
        match self.persisted.error() {
            Some(error) => Err(format!("a write failed: {error}")),
            None => Ok(()),
        }
    }

    /// Waits until all submitted writes are reported as durable.
    pub(super) async fn settle(&mut self) -> Result<(), Wrong> {
        let waiting = async {
            loop {
                self.check_reported()?;
                if self.persisted.sequence() == self.handed {
                    return Ok(());
                }
                self.persisted.changed().await;
            }
        };
        let settled = timeout(PATIENCE, waiting).await;
        settled.unwrap_or_else(|_| {
            let (told, handed) = (self.persisted.sequence(), self.handed);
            Err(format!(
                "{handed} writes were submitted, but nothing after write {told} was reported as durable"
            ))
        })
    }

    /// Submits writes and waits until they are durable.
    pub(super) async fn write(
        &mut self,
        writes: impl IntoIterator<Item = Write>,
    ) -> Result<(), Wrong> {
        for write in writes {
            self.hand(write).await?;
        }
        self.settle().await
    }

    /// Closes the storage cleanly, reopens it and checks its contents.
    pub(super) async fn close_and_open(&mut self) -> Result<Restored, Wrong> {
        self.storage().close().await;
        self.crash_and_open().await
    }

    /// Drops the storage and reopens it. It must contain every write that was reported as durable, and
    /// nothing that was not submitted.
    pub(super) async fn crash_and_open(&mut self) -> Result<Restored, Wrong> {
        let reported = self.persisted.sequence() as usize;
        drop(self.storage.take());
        let restored = self.open().await?;
        let models = std::mem::take(&mut self.models);
        if models.is_empty() {
            return Ok(restored);
        }
        // Writes that were in flight may or may not have survived.
        let found =
            (reported..models.len()).rev().find(|index| holds(&restored, &models[*index]).is_ok());
        let Some(found) = found else {
            let wrong = holds(&restored, &models[reported]).err().unwrap_or_default();
            let beyond = models.len() - 1;
            let earlier =
                (0..reported).rev().find(|index| holds(&restored, &models[*index]).is_ok());
            return Err(match earlier {
                Some(earlier) => {
                    format!("write {reported} was reported as durable, but only {earlier} survived")
                }
                None => format!(
                    "{reported} of {beyond} writes were reported as durable, but the contents match no prefix of at least {reported} writes: {wrong}"
                ),
            });
        };
        self.model = model_of(models[found].clone())?;
        Ok(restored)
    }

    /// Closes the storage and destroys its log. Returns `false` if the place does not support that.
    pub(super) async fn lose_log(&mut self) -> Result<bool, Wrong> {
        self.storage().close().await;
        drop(self.storage.take());
        let lost = self.place.lose_log();
        if lost {
            self.model.lose_log();
        }
        self.models =
            vec![self.model.open(Persisted::default()).await.map_err(|error| error.to_string())?];
        self.persisted = Persisted::default();
        Ok(lost)
    }

    /// Reopens the storage after [`lose_log`](Self::lose_log).
    pub(super) async fn look(&mut self) -> Result<Restored, Wrong> {
        self.crash_and_open().await
    }
}

/// Creates an in-memory storage with the given contents.
fn model_of(restored: Restored) -> Result<MemoryStorage, Wrong> {
    let mut model = MemoryStorage::default();
    let Restored { record, snapshot, entries, commit, log } = restored;
    let (record, entries) = (record.map(Box::new), entries.into());
    let write =
        Write { record, snapshot, entries, commit, ..vsr_actor::vsr_core::alone::nothing() };
    model.append(write).map_err(|error| error.to_string())?;
    if log == LogState::Lost {
        model.lose_log();
    }
    Ok(model)
}

/// Checks that a storage matches the model. It may have extra entries at the start of the log, because
/// trimming is optional.
fn holds(found: &Restored, model: &Restored) -> Result<(), Wrong> {
    let same = |what: &str, found: String, model: String| {
        if found == model {
            Ok(())
        } else {
            Err(format!("the {what} is {found}, expected {model}"))
        }
    };
    same("record", format!("{:?}", found.record), format!("{:?}", model.record))?;
    same("log", format!("{:?}", found.log), format!("{:?}", model.log))?;
    same("commit-number", found.commit.to_string(), model.commit.to_string())?;
    let header = |snapshot: &Option<_>| format!("{:?}", snapshot.as_deref().map(Snapshot::header));
    same("snapshot", header(&found.snapshot), header(&model.snapshot))?;
    if found.snapshot != model.snapshot {
        return Err("the snapshot's state differs from what was written".into());
    }
    let extra = found.entries.len().checked_sub(model.entries.len());
    if extra.is_none_or(|extra| found.entries[extra..] != model.entries) {
        let shown = |entries: &[Entry]| {
            entries
                .iter()
                .map(|entry| format!("{}…{}", entry.first(), entry.last()))
                .collect::<Vec<_>>()
                .join(" ")
        };
        return Err(format!(
            "the entries are {}, expected {}",
            shown(&found.entries),
            shown(&model.entries)
        ));
    }
    let follow = |pair: &[Entry]| {
        pair[1].first() == pair[0].last().next() && pair[1].parent() == pair[0].hash()
    };
    if found.entries.windows(2).all(follow) {
        Ok(())
    } else {
        Err("the entries at the start of the log are not consecutive".into())
    }
}
