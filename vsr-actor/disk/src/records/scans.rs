//! Scans of the records: resumed after errors for operations, or verified against the totals for copies.

use super::{
    ATTEMPTS, Changes, Current, FIRST_KEY, ReadError, RecordTotals, Records, Sum, stall::FailedRead,
};
use crate::{Bytes, Change, EngineError};
use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering::SeqCst},
};

type Verified = Changes<'static, Arc<EngineError>>;

impl Records {
    /// Returns the checkpoint and a scan of its records that later ones do not change.
    fn open_scan(
        &self,
        from: &[u8],
        end: Option<&[u8]>,
        view: u64,
    ) -> Result<(Arc<Current>, Changes<'static, EngineError>), ReadError> {
        loop {
            let current = self.current(view)?;
            let scan = current.scan(from, end);
            if self.newest.load(SeqCst) <= current.number {
                return Ok((current, scan));
            }
        }
    }

    /// Returns the totals, and the records from one key on and before another. They end after an error. Without
    /// `end`, finding the next record could mean reading millions that have expired or were deleted.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn scan(
        self: &Arc<Self>,
        from: &[u8],
        end: &[u8],
        view: u64,
    ) -> Result<(Arc<RecordTotals>, Changes<'static, ReadError>), ReadError> {
        let (current, scan) = self.open_scan(from, Some(end), view)?;
        let resuming = ResumingScan {
            scan: Some(scan),
            records: self.clone(),
            number: current.number,
            keys: from.into()..end.into(),
            last_key: None,
            attempts: 1,
        };
        Ok((current.totals.clone(), Box::new(resuming)))
    }

    /// Like [`scan`](Self::scan), for work in the background. An error is not retried, and is no [`fault`](Self::fault).
    ///
    /// # Errors
    /// If the view is outdated.
    pub fn try_scan(
        self: &Arc<Self>,
        from: &[u8],
        end: &[u8],
        view: u64,
    ) -> Result<Changes<'static, ReadError>, ReadError> {
        let (_, scan) = self.open_scan(from, Some(end), view)?;
        Ok(Box::new(scan.map(|record| record.map_err(|_| ReadError::Failed))))
    }

    /// Returns the checkpoint's number, its totals, and all its records. They end with an error unless they add up
    /// to the totals. Damage is noted as [`damage`](Self::damage), and stops nothing. It reads nothing yet.
    ///
    /// # Errors
    /// If the view is outdated.
    pub fn scan_all(
        self: &Arc<Self>,
        view: u64,
    ) -> Result<(u64, Arc<RecordTotals>, Verified), ReadError> {
        let (current, scan) = self.open_scan(&FIRST_KEY, None, view)?;
        let verifying = VerifyingScan {
            scan: Some(scan),
            records: self.clone(),
            expected: current.totals.total(),
            found: Sum::default(),
        };
        Ok((current.number, current.totals.clone(), Box::new(verifying)))
    }
}

/// A scan that opens itself again after an error, behind the last record that it has returned.
struct ResumingScan {
    /// `None` after an error was returned.
    scan: Option<Changes<'static, EngineError>>,
    records: Arc<Records>,
    /// The checkpoint that all records must be from.
    number: u64,
    /// The range with which `scan` was opened.
    keys: Range<Bytes>,
    last_key: Option<Bytes>,
    /// The attempts to read the next record, including the current one.
    attempts: usize,
}

impl ResumingScan {
    fn resume_after(&mut self, error: EngineError) -> Result<(), ReadError> {
        self.scan = None;
        if let Some(key) = self.last_key.take() {
            // Appending a zero gives the lowest key after this one.
            self.keys.start = [&key[..], &[0]].concat().into();
        }

        self.attempts += 1;
        if self.attempts > ATTEMPTS {
            return Err(self.records.give_up(FailedRead::Scan(self.keys.clone()), error));
        }

        let (_, scan) =
            self.records.open_scan(&self.keys.start, Some(&self.keys.end), self.number)?;
        self.scan = Some(scan);
        Ok(())
    }
}

impl Iterator for ResumingScan {
    type Item = Result<Change, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.scan.as_mut()?.next()? {
                Ok((key, value)) => {
                    self.last_key = Some(key.clone());
                    self.attempts = 1;
                    return Some(Ok((key, value)));
                }
                Err(cause) => {
                    if let Err(error) = self.resume_after(cause) {
                        return Some(Err(error));
                    }
                }
            }
        }
    }
}

/// A scan of all records that ends with an error unless they add up to the expected sum.
struct VerifyingScan {
    /// `None` after the end or an error.
    scan: Option<Changes<'static, EngineError>>,
    records: Arc<Records>,
    expected: Sum,
    found: Sum,
}

impl Iterator for VerifyingScan {
    type Item = Result<Change, Arc<EngineError>>;

    fn next(&mut self) -> Option<Self::Item> {
        let error = match self.scan.as_mut()?.next() {
            Some(Ok((key, value))) => {
                self.found = self.found.plus(Sum::of(&key, value.as_deref().unwrap_or_default()));
                return Some(Ok((key, value)));
            }
            Some(Err(error)) => Some(error),
            None if self.found == self.expected => None,
            None => Some(self.records.damaged(format!(
                "{} records differ from the {} that were written",
                self.found.count, self.expected.count
            ))),
        };
        self.scan = None;

        let error = Arc::new(error?);
        if matches!(*error, EngineError::Damaged { .. }) {
            self.records.note_unreadable(error.clone());
        }
        Some(Err(error))
    }
}
