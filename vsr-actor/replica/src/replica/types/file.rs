//! Keeps the file `types` up to date. The replica's task never waits for it, because the disk may be full or hang.

use super::TypeCheck;
use crate::{
    StorageError,
    storage::{Pinned, failed_at, types_file},
};
use std::{fs, path::PathBuf, sync::Arc, thread, time::Duration};

const RETRY: Duration = Duration::from_millis(200);

pub(super) struct TypesFile {
    path: PathBuf,
    directory: Pinned,
    content: Vec<u8>,
}

impl TypeCheck {
    /// Keeps the description in `path` from now on. Blocks.
    pub(crate) fn keep_in(&self, path: PathBuf) -> Result<(), StorageError> {
        let directory =
            Pinned::around(&path).map_err(|error| failed_at(&path.display(), "write", error))?;
        let file = TypesFile { content: fs::read(&path).unwrap_or_default(), path, directory };
        *self.0.file.lock() = Some(file);
        self.lock().has_file = true;
        self.store()
    }

    /// Writes the description if it has changed. Blocks.
    pub(crate) fn store(&self) -> Result<(), StorageError> {
        let mut file = self.0.file.lock();
        let description = self.description();
        let Some(file) = file.as_mut().filter(|_| !description.is_empty()) else { return Ok(()) };
        let encoded = description.encode();
        if file.content != encoded {
            file.directory
                .check()
                .map_err(|error| failed_at(&file.path.display(), "write", error))?;
            types_file::write(&file.path, &encoded)?;
            file.content = encoded;
        }
        Ok(())
    }

    /// Returns whether a change may still be on its way to the disk.
    pub(crate) fn is_storing(&self) -> bool {
        self.lock().is_storing
    }

    /// Stores a change on a thread, which tries until it succeeds or the replica is gone.
    pub(super) fn store_soon(&self) {
        {
            let checked = &mut *self.lock();
            checked.has_changed = true;
            if !checked.has_file || std::mem::replace(&mut checked.is_storing, true) {
                return;
            }
        }

        let mut types = Some(self.clone());
        let keep_storing = move || {
            while let Some(current) = types.take() {
                current.lock().has_changed = false;
                if let Err(error) = current.store() {
                    current.warn(format!("{error}. The replica keeps trying"));
                    // The thread sleeps without a strong reference, so that it ends once the
                    // replica is gone.
                    let weak = Arc::downgrade(&current.0);
                    drop(current);
                    thread::sleep(RETRY);
                    types = weak.upgrade().map(Self);
                    continue;
                }

                let checked = &mut *current.lock();
                checked.is_storing = checked.has_changed;
                types = checked.has_changed.then(|| current.clone());
            }
        };

        if thread::Builder::new().name("vsr-types".into()).spawn(keep_storing).is_err() {
            // The next change or snapshot stores it.
            self.lock().is_storing = false;
        }
    }
}
