//! The writes to the engine: commits, compaction and rewrites.

use super::{ChangeList, Current, Records, number_record};
use crate::{Engine, EngineError, Expired, RewriteStep, Rewritten, give_way};
use std::{iter, sync::Arc};

impl Records {
    /// Commits the published checkpoint to the engine, unless that has it.
    ///
    /// # Errors
    /// If it must be tried again. Damage is also noted as the [`fault`](Self::fault).
    pub fn flush(&self) -> Result<(), EngineError> {
        let _flushing = self.flushing.lock();
        self.commit_pending()
    }

    fn commit_pending(&self) -> Result<(), EngineError> {
        let Ok(current) = self.current(u64::MAX) else { return Ok(()) };
        let Some(pending) = &current.pending else { return Ok(()) };
        let engine = match &current.engine {
            Some(engine) => engine.clone(),
            None => self.config.engine_set.create(self.name, self.config.cache_bytes)?,
        };

        let records = pending.iter().map(|change| change.to_change()).inspect(|_| give_way());
        let committed =
            engine.commit(&mut iter::once(number_record(current.number)).chain(records));
        if let Some(damage) = copy_of_damage(&committed) {
            self.fail(damage);
        }
        committed?;

        // No other checkpoint was published meanwhile, because each is prepared after a flush.
        let flushed = Current { pending: None, engine: Some(engine), ..Current::clone(&current) };
        if let Some(current) = &mut *self.current.lock() {
            *current = Arc::new(flushed);
        }

        let changes = pending.clone();
        drop(current);
        Arc::into_inner(changes).into_iter().for_each(ChangeList::free);
        Ok(())
    }

    /// Does one step of compaction, and returns whether another may be useful.
    ///
    /// # Errors
    /// If it must be tried again. Damage is also noted as [`damage`](Self::damage), because no call waits for this.
    pub fn compact(&self) -> Result<bool, EngineError> {
        self.tidy(|engine, expired| engine.compact(expired)).unwrap_or(Ok(false))
    }

    /// Flushes, and then does one step of a [rewrite](Engine::rewrite).
    ///
    /// # Errors
    /// As for [`compact`](Self::compact).
    pub fn rewrite(&self, step: RewriteStep) -> Result<Rewritten, EngineError> {
        let _flushing = self.flushing.lock();
        self.commit_pending()?;
        self.tidy(|engine, expired| engine.rewrite(expired, step))
            .unwrap_or(Err(EngineError::Closed))
    }

    /// Returns whether a rewrite is unfinished. It does not block.
    #[must_use]
    pub fn is_rewriting(&self) -> bool {
        let current = self.current(u64::MAX);
        current.is_ok_and(|current| {
            current.engine.as_ref().is_some_and(|engine| engine.is_rewriting())
        })
    }

    /// Returns `None` if there is no engine.
    fn tidy<T>(
        &self,
        work: impl FnOnce(&dyn Engine, &Expired) -> Result<T, EngineError>,
    ) -> Option<Result<T, EngineError>> {
        let current = self.current(u64::MAX).ok()?;
        let engine = current.engine.clone()?;
        let expired = current.totals.expired();
        // `current` may hold the changes of a checkpoint, whose memory long work must not keep in use.
        drop(current);

        let result = work(&*engine, &expired);
        if let Some(error) = copy_of_damage(&result) {
            self.note_unreadable(Arc::new(error));
        }
        Some(result)
    }
}

fn copy_of_damage<T>(result: &Result<T, EngineError>) -> Option<EngineError> {
    let Err(EngineError::Damaged { directory, reason }) = result else { return None };
    Some(EngineError::Damaged { directory: directory.clone(), reason: reason.clone() })
}
