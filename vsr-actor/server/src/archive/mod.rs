//! The archive of every commit: its writer in a replica, and the commands that read it.

#[cfg(feature = "buckets")]
mod buckets;
mod commands;
mod location;
mod meter;
pub(crate) mod moment;
mod restore_options;
mod source;
pub(crate) mod status;
mod summary;
mod writing;

pub(crate) use commands::archive;
pub(crate) use location::{Location, is_archive};
pub(crate) use meter::Meter;
pub(crate) use restore_options::RestoreOptions;
pub(crate) use source::{LineChoice, Opened, Source, quoted};
pub(crate) use summary::describe as describe_line;
pub(crate) use writing::{ArchiveOptions, WriterThread};

#[cfg(not(feature = "buckets"))]
mod buckets {
    use std::sync::Arc;
    use vsr_actor::archive::Store;

    pub(super) fn open(url: &str) -> Result<Arc<dyn Store>, String> {
        Err(format!(
            "{url} is a bucket, but this binary supports only directories: build it with the feature \"buckets\" of \
             vsr-server"
        ))
    }
}
