//! The lock on a file that says that an engine is open.

use std::{fs::File, io};

/// Holds the lock until it is dropped.
pub(super) struct EngineLock(File);

impl EngineLock {
    pub(super) fn wait_for(file: File) -> io::Result<Self> {
        file.lock()?;
        Ok(Self(file))
    }

    pub(super) fn try_take(file: File) -> Option<Self> {
        file.try_lock().ok()?;
        Some(Self(file))
    }
}

/// Closing the file is not enough: a child process that is starting shares the lock until it runs its program.
impl Drop for EngineLock {
    fn drop(&mut self) {
        _ = self.0.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_lock_is_free_although_a_starting_child_has_its_descriptor() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let is_free = || EngineLock::try_take(file.reopen().unwrap()).is_some();

        let lock = EngineLock::wait_for(file.reopen().unwrap()).unwrap();
        let _inherited = lock.0.try_clone().unwrap();
        assert!(!is_free());

        drop(lock);
        assert!(is_free());
    }
}
