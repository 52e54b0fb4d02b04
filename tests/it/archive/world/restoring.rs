//! Lists a bucket and restores from it, as the commands do.

use super::{Note, Receiver, Settings, Subject};
use std::sync::Arc;
use vsr_actor::{
    Durability, FileLog, Handle, ReplicaBuilder, ReplicaId,
    archive::{Archive, Catalog, Cut, Keys, Restore, Store},
};
use vsr_core::ClusterId;
use vsr_test_support::Directory;

const CLUSTER: ClusterId = ClusterId(77);
const REPLICA: ReplicaId = ReplicaId(0);

/// One line of a store.
pub(crate) struct Listing {
    pub(crate) archive: Archive,
    pub(crate) catalog: Catalog,
}

impl Listing {
    pub(crate) async fn all(store: impl Store, keys: Keys) -> Vec<Self> {
        let archive = Archive::new(Arc::new(store), keys);

        let mut listings = Vec::new();
        for line in archive.lines().await.unwrap() {
            let catalog = Catalog::read(&archive, line).await.unwrap();
            listings.push(Self { archive: archive.clone(), catalog });
        }
        listings
    }

    /// Returns the line that reaches furthest, if there is one.
    pub(crate) async fn of(store: impl Store, keys: Keys) -> Option<Self> {
        Self::all(store, keys).await.into_iter().max_by_key(Self::end)
    }

    /// Returns the last operation that can be restored, or 0.
    pub(crate) fn end(&self) -> u64 {
        self.catalog.ranges().last().map_or(0, |range| range.end.op)
    }

    pub(crate) fn has(&self, op: u64) -> bool {
        self.catalog.ranges().iter().any(|range| (range.start.op..=range.end.op).contains(&op))
    }

    pub(crate) async fn restore<S: Subject>(&self, cut: Cut) -> Result<Restored<S>, String> {
        let directory = Directory::default();
        self.restore_into::<S>(&FileLog::new(&*directory), cut).await?;
        Ok(Restored::start(directory).await)
    }

    pub(crate) async fn restore_into<S: Subject>(
        &self,
        log: &FileLog,
        cut: Cut,
    ) -> Result<(), String> {
        let line = self.catalog.line;
        let catalog = Catalog::read_around(&self.archive, line, Some(cut)).await.unwrap();
        let restore = Restore {
            archive: &self.archive,
            catalog: &catalog,
            cut: catalog.resolve(Some(cut)).map_err(|error| error.to_string())?,
            log,
            replica: REPLICA,
            cluster: &|_| CLUSTER,
            // So little that some replays move their actors to the disk.
            memory_bytes: 64 << 10,
            provenance: None,
        };
        restore.run(S::default()).await.map(drop).map_err(|error| error.to_string())
    }
}

/// A restored group of one, which runs.
pub(crate) struct Restored<S: Subject> {
    pub(crate) replica: Handle<S>,
    pub(crate) receiver: Receiver,
    _directory: Directory,
}

impl<S: Subject> Restored<S> {
    async fn start(directory: Directory) -> Self {
        let mut config = Settings::default().config;
        config.cluster = CLUSTER;
        let log = FileLog::new(&*directory).durability(Durability::None);
        let builder = ReplicaBuilder::new(REPLICA, [REPLICA], S::default());

        let receiver = Receiver::default();
        let builder = S::equip(builder.config(config).storage(log), &receiver);
        Self { replica: builder.start().await.unwrap(), receiver, _directory: directory }
    }

    /// Stops the group, and returns its state and its active version.
    pub(crate) async fn finish(self) -> (Vec<Note>, u32) {
        let notes = self.replica.client().read_linearizable(S::notes).await.unwrap();
        let version = self.replica.members().now.version;

        self.replica.shutdown().await.unwrap();
        (notes, version)
    }
}
