//! An archive in a directory. Its files are named like the objects in a bucket, so one can be copied to the other.

use super::{
    blocking,
    error::{ArchiveError, Cause, Result},
    store::{Listed, PAGE_OBJECTS, Store},
};
use crate::{
    storage::{Directory, Files as _, owner_only},
    util::random::entropy,
};
use async_trait::async_trait;
use bytes::Bytes;
use std::{
    fs,
    io::{self, ErrorKind, Read as _, Write as _},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

/// A [`Store`] in a directory, which several replicas may share.
#[derive(Clone, Debug)]
pub struct DirectoryStore {
    root: PathBuf,
    /// From then on a missing directory is an error, because its volume may have been unmounted.
    has_written: Arc<AtomicBool>,
}

impl DirectoryStore {
    /// The first write creates the directory.
    pub fn new(root: impl Into<PathBuf>) -> Self {
        Self { root: root.into(), has_written: Arc::default() }
    }

    async fn run<T: Send + 'static>(
        &self,
        verb: &str,
        name: &str,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let path = self.root.join(name);
        let this = self.clone();
        let done = blocking(move || {
            if this.has_written.load(Relaxed) {
                fs::metadata(&this.root)?;
            }
            work(&path)
        });

        done.await.map_err(|error| {
            let (cause, advice) = advice(&error);
            let path = self.root.join(name);
            ArchiveError::new(cause, format!("cannot {verb} {}: {error}. {advice}", path.display()))
        })
    }
}

fn advice(error: &io::Error) -> (Cause, &'static str) {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => (
            Cause::Unavailable,
            "Enlarge the archive's volume, or free space with a shorter --archive-keep or with `archive forget`",
        ),
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
            (Cause::Refused, "Run all replicas and commands as a user who may write the archive")
        }
        _ => (
            Cause::Unavailable,
            "Check that the archive is a directory, and that its volume is mounted",
        ),
    }
}

#[async_trait]
impl Store for DirectoryStore {
    async fn put(&self, name: &str, object: Bytes) -> Result<()> {
        self.run("write", name, move |path| write_whole(path, &object)).await?;
        self.has_written.store(true, Relaxed);
        Ok(())
    }

    async fn get(&self, name: &str, bytes_max: usize) -> Result<Option<Bytes>> {
        self.run("read", name, move |path| {
            let Some(file) = if_found(fs::File::open(path))? else { return Ok(None) };
            let length = file.metadata()?.len().min(bytes_max as u64);
            let mut object = Vec::with_capacity(length as usize);
            file.take(length).read_to_end(&mut object)?;
            Ok(Some(object.into()))
        })
        .await
    }

    async fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>> {
        let after = after.to_owned();
        self.run("list", folder, move |path| {
            let mut page = Vec::new();
            walk(path, "", &after, &mut page).map(|()| page)
        })
        .await
    }

    async fn delete(&self, name: &str) -> Result<()> {
        let depth = name.matches('/').count();
        self.run("delete", name, move |path| {
            if_found(fs::remove_file(path))?;
            // This stops at the first folder that is not empty.
            _ = path.ancestors().skip(1).take(depth).try_for_each(fs::remove_dir);
            Ok(())
        })
        .await
    }
}

fn write_whole(path: &Path, object: &[u8]) -> io::Result<()> {
    let folder = Directory(path.parent().expect("a name is below the root").into());
    folder.create_durably()?;

    // It begins like its object, so pruning also removes one that a crash has left.
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(format!(".{:x}.tmp", entropy()));
    let write = || {
        let mut file = owner_only().create_new(true).open(&temporary)?;
        file.write_all(object)?;
        file.sync_all()?;
        fs::rename(&temporary, path)
    };
    write().inspect_err(|_| _ = fs::remove_file(&temporary))?;
    folder.sync_names()
}

/// Adds the files below `folder`, whose names begin with `prefix`, until the page is full.
fn walk(folder: &Path, prefix: &str, after: &str, page: &mut Vec<Listed>) -> io::Result<()> {
    let mut children = Vec::new();
    for child in if_found(fs::read_dir(folder))?.into_iter().flatten() {
        let child = child?;
        let slash = if child.file_type()?.is_dir() { "/" } else { "" };
        let name = format!("{prefix}{}{slash}", child.file_name().to_string_lossy());
        if *name > *after || !slash.is_empty() && after.starts_with(&name) {
            children.push((name, child.path()));
        }
    }
    children.sort_unstable();

    for (name, path) in children {
        if page.len() == PAGE_OBJECTS {
            break;
        }
        if name.ends_with('/') {
            walk(&path, &name, after, page)?;
        } else if let Some(metadata) = if_found(fs::metadata(path))? {
            page.push(Listed { name, bytes: metadata.len() });
        }
    }
    Ok(())
}

/// Another replica may delete any file at any time.
fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
