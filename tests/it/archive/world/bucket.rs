//! A faultless store in memory, which remembers each of its earlier states.

use async_trait::async_trait;
use bytes::Bytes;
use std::{
    collections::BTreeMap,
    fmt, mem,
    ops::Bound,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::time::Instant;
use vsr_actor::archive::{ArchiveError, Listed, PAGE_OBJECTS, Store};

/// It answers at once. A restore needs that, because a paused clock stands still while the replay has a thread.
///
/// Its clones are the same bucket.
#[derive(Clone, Default)]
pub(crate) struct Bucket(Arc<Mutex<Content>>);

#[derive(Default)]
struct Content {
    objects: Objects,
    changes: Vec<Change>,
    requests: Requests,
}

type Objects = BTreeMap<Arc<str>, Bytes>;

/// A put, or the deletion of an object that existed.
#[derive(Clone)]
pub(crate) struct Change {
    pub(crate) at: Instant,
    pub(crate) name: Arc<str>,
    before: Option<Bytes>,
    pub(crate) after: Option<Bytes>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Requests {
    pub(crate) puts: u64,
    pub(crate) gets: u64,
    pub(crate) lists: u64,
    pub(crate) deletes: u64,
}

impl Requests {
    pub(crate) fn total(self) -> u64 {
        self.puts + self.gets + self.lists + self.deletes
    }
}

fn set(objects: &mut Objects, name: &Arc<str>, object: Option<Bytes>) -> Option<Bytes> {
    match object {
        Some(object) => objects.insert(name.clone(), object),
        None => objects.remove(name),
    }
}

impl Content {
    fn objects_at(&self, moment: usize) -> Objects {
        let mut objects = self.objects.clone();
        for change in self.changes[moment..].iter().rev() {
            set(&mut objects, &change.name, change.before.clone());
        }
        objects
    }
}

impl Bucket {
    fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap()
    }

    /// Returns the number of changes so far, which identifies the present state.
    pub(crate) fn moment(&self) -> usize {
        self.content().changes.len()
    }

    /// Returns a separate bucket with the objects of that moment.
    pub(crate) fn as_of(&self, moment: usize) -> Self {
        let objects = self.content().objects_at(moment);
        Self(Arc::new(Mutex::new(Content { objects, ..Content::default() })))
    }

    pub(crate) fn copy(&self) -> Self {
        self.as_of(self.moment())
    }

    pub(crate) fn changes(&self) -> Vec<Change> {
        self.content().changes.clone()
    }

    pub(crate) fn names(&self) -> Vec<Arc<str>> {
        self.content().objects.keys().cloned().collect()
    }

    pub(crate) fn object(&self, name: &str) -> Option<Bytes> {
        self.content().objects.get(name).cloned()
    }

    /// Returns the requests since the last call.
    pub(crate) fn take_requests(&self) -> Requests {
        mem::take(&mut self.content().requests)
    }

    /// Writes or deletes an object, without counting a request.
    pub(crate) fn set(&self, name: &str, after: Option<Bytes>) {
        let content = &mut *self.content();
        let name = Arc::from(name);

        let before = set(&mut content.objects, &name, after.clone());
        if before.is_some() || after.is_some() {
            content.changes.push(Change { at: Instant::now(), name, before, after });
        }
    }

    /// Lists the objects that it had `age` ago.
    pub(super) fn outdated_page(&self, folder: &str, after: &str, age: Duration) -> Vec<Listed> {
        let content = &mut *self.content();
        content.requests.lists += 1;

        let moment = content.changes.partition_point(|change| change.at.elapsed() >= age);
        if moment == content.changes.len() {
            return page(&content.objects, folder, after);
        }
        page(&content.objects_at(moment), folder, after)
    }
}

fn page(objects: &Objects, folder: &str, after: &str) -> Vec<Listed> {
    let prefix = format!("{folder}/");
    let start = format!("{prefix}{after}");
    let listed = |(name, object): (&Arc<str>, &Bytes)| {
        Some(Listed { name: name.strip_prefix(&prefix)?.into(), bytes: object.len() as u64 })
    };

    let later = objects.range::<str, _>((Bound::Excluded(&*start), Bound::Unbounded));
    later.map_while(listed).take(PAGE_OBJECTS).collect()
}

#[async_trait]
impl Store for Bucket {
    async fn put(&self, name: &str, object: Bytes) -> Result<(), ArchiveError> {
        self.content().requests.puts += 1;
        self.set(name, Some(object));
        Ok(())
    }

    async fn get(&self, name: &str, bytes_max: usize) -> Result<Option<Bytes>, ArchiveError> {
        self.content().requests.gets += 1;
        Ok(self.object(name).map(|object| object.slice(..bytes_max.min(object.len()))))
    }

    async fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, ArchiveError> {
        Ok(self.outdated_page(folder, after, Duration::ZERO))
    }

    async fn delete(&self, name: &str) -> Result<(), ArchiveError> {
        self.content().requests.deletes += 1;
        self.set(name, None);
        Ok(())
    }
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.names()).finish()
    }
}
