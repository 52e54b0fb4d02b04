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

#[cfg(test)]
mod tests {
    use super::*;
    use vsr_test_support::Directory as Temporary;

    async fn names(store: &DirectoryStore, folder: &str, after: &str) -> Vec<String> {
        store.list(folder, after).await.unwrap().into_iter().map(|listed| listed.name).collect()
    }

    #[tokio::test]
    async fn an_object_is_replaced_whole_and_read_up_to_a_limit() {
        let root = Temporary::default();
        let store = DirectoryStore::new(root.join("new/archive"));
        assert_eq!(store.get("a/b", 9).await, Ok(None));
        assert_eq!(store.list("a", "").await, Ok(Vec::new()));

        store.put("a/b", "the first".into()).await.unwrap();
        store.put("a/b", "second".into()).await.unwrap();
        assert_eq!(store.get("a/b", 9).await, Ok(Some("second".into())));
        assert_eq!(store.get("a/b", 3).await, Ok(Some("sec".into())));
        assert_eq!(store.list("a", "").await, Ok(vec![Listed { name: "b".into(), bytes: 6 }]));
    }

    #[tokio::test]
    async fn a_listing_has_the_order_of_a_bucket() {
        let root = Temporary::default();
        let store = DirectoryStore::new(&*root);
        // A hyphen sorts before the slash, and a digit after it.
        let all = ["1-x", "1/1/a", "1/1/b", "1/2", "10", "2/a"];
        for name in all {
            store.put(&format!("log/{name}"), Bytes::new()).await.unwrap();
        }

        for after in all.into_iter().chain(["", "1", "1/", "1/1", "1/1/aa", "3"]) {
            let later: Vec<_> = all.into_iter().filter(|name| *name > after).collect();
            assert_eq!(names(&store, "log", after).await, later, "after {after:?}");
        }
    }

    #[tokio::test]
    async fn a_page_may_end_inside_a_folder() {
        let root = Temporary::default();
        let name_of = |index: usize| format!("{}/{index:04}", index / 600);
        for index in 0..PAGE_OBJECTS + 300 {
            let path = root.join("log").join(name_of(index));
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, []).unwrap();
        }

        let store = DirectoryStore::new(&*root);
        let first = names(&store, "log", "").await;
        let second = names(&store, "log", first.last().unwrap()).await;
        assert_eq!(first.len(), PAGE_OBJECTS);
        assert!(first.into_iter().chain(second).eq((0..PAGE_OBJECTS + 300).map(name_of)));
    }

    #[tokio::test]
    async fn a_deletion_removes_the_folders_that_it_empties_but_not_the_root() {
        let root = Temporary::default();
        let store = DirectoryStore::new(root.join("archive"));
        for name in ["a/b/c", "a/d"] {
            store.put(name, Bytes::new()).await.unwrap();
        }

        store.delete("a/b/c").await.unwrap();
        store.delete("a/b/c").await.unwrap();
        assert!(!root.join("archive/a/b").exists() && root.join("archive/a/d").exists());

        store.delete("a/d").await.unwrap();
        assert_eq!(fs::read_dir(root.join("archive")).unwrap().count(), 0);
    }

    #[tokio::test]
    async fn a_directory_that_has_vanished_is_not_created_again() {
        let root = Temporary::default();
        let store = DirectoryStore::new(root.join("archive"));
        store.put("a/b", Bytes::new()).await.unwrap();
        fs::remove_dir_all(root.join("archive")).unwrap();

        let error = store.put("a/c", Bytes::new()).await.unwrap_err();
        assert!(error.to_string().contains("that its volume is mounted"), "{error}");
        assert!(store.list("a", "").await.is_err() && !root.join("archive").exists());
    }

    #[tokio::test]
    async fn a_file_in_place_of_the_directory_is_an_error_and_no_empty_archive() {
        let root = Temporary::default();
        let store = DirectoryStore::new(root.write("archive", "a backup"));

        let error = store.list("lines", "").await.unwrap_err();
        assert!(error.to_string().contains("Check that the archive is a directory"), "{error}");
    }
}
