//! An archive in a bucket of S3, Google Cloud Storage or Azure Blob Storage, through the crate `object_store`.
//!
//! The errors and the `Debug` output of that crate may contain credentials and response bodies, so nothing here prints
//! them.

mod client;
mod failure;
mod http;
mod location;
mod provider;
mod settings;
#[cfg(test)]
mod tests;
mod variables;

use self::{client::Client, failure::Failure, location::Location, variables::Environment};
use async_trait::async_trait;
use futures_util::TryStreamExt as _;
use hyper::body::Bytes;
use object_store::{ObjectMeta, path::Path};
use std::{fmt, sync::Arc};
use vsr_actor::archive::{ArchiveError, Listed, PAGE_OBJECTS, Store};

/// Opens the bucket that an `s3://`, `gs://` or `az://` URL names. It makes no request, and needs no runtime.
pub(super) fn open(url: &str) -> Result<Arc<dyn Store>, String> {
    open_in(url, &|name| std::env::var_os(name))
}

fn open_in(url: &str, environment: Environment<'_>) -> Result<Arc<dyn Store>, String> {
    let cannot_open = |reason| format!("cannot open the archive {url}: {reason}");
    let location = Location::parse(url).map_err(cannot_open)?;
    let client = Client::new(&location, environment).map_err(cannot_open)?;

    Ok(Arc::new(BucketStore { location, client }))
}

struct BucketStore {
    location: Location,
    client: Client,
}

impl BucketStore {
    /// Runs the request for an object or a folder, and explains its failure.
    async fn request<T>(
        &self,
        verb: &str,
        name: &str,
        send: impl AsyncFnOnce(Path) -> Result<T, Failure>,
    ) -> Result<T, ArchiveError> {
        let result = async {
            let path = self.location.path(name).ok_or(Failure::InvalidName)?;
            self.client.obtain_credentials().await?;
            send(path).await
        };

        result.await.map_err(|failure| {
            let (cause, reason) = failure.explain(self.location.provider);
            ArchiveError::new(cause, format!("cannot {verb} {}/{name}: {reason}", self.location))
        })
    }

    /// Asks for no range, because the providers refuse every range of an empty object.
    async fn read(&self, path: Path, bytes_max: usize) -> Result<Bytes, Failure> {
        let answer = self.client.objects().get(&path).await?;
        let mut object = Vec::with_capacity(answer.meta.size.min(bytes_max as u64) as usize);
        let mut pieces = answer.into_stream();

        while object.len() < bytes_max
            && let Some(piece) = pieces.try_next().await?
        {
            object.extend_from_slice(&piece[..piece.len().min(bytes_max - object.len())]);
        }
        Ok(object.into())
    }

    /// A provider may return a short or empty page although more objects follow, but our short page means the end.
    async fn fill_page(&self, folder: Path, after: &str) -> Result<Vec<Listed>, Failure> {
        let prefix = format!("{folder}/");
        let offset = (!after.is_empty()).then(|| format!("{prefix}{after}"));
        let mut answer = self.client.first_page(&prefix, offset).await?;
        let mut page = Vec::new();

        loop {
            // Azure includes the offset itself, and its emulator ignores the offset.
            let objects = answer.result.objects.iter().filter_map(|meta| listed(meta, &prefix));
            page.extend(objects.filter(|object| *object.name > *after));

            match answer.page_token.filter(|token| !token.is_empty()) {
                Some(token) if page.len() < PAGE_OBJECTS => {
                    answer = self.client.next_page(&prefix, token).await?;
                }
                _ => break,
            }
        }

        if !page.is_sorted_by_key(|object| &object.name) {
            return Err(Failure::Unordered);
        }
        page.truncate(PAGE_OBJECTS);
        Ok(page)
    }
}

/// Returns `None` for the empty object that a web console creates for the folder itself.
fn listed(meta: &ObjectMeta, prefix: &str) -> Option<Listed> {
    let name = meta.location.as_ref().strip_prefix(prefix)?;
    Some(Listed { name: name.to_owned(), bytes: meta.size })
}

/// Only the provider's own code for a missing object counts: a missing bucket and a wrong endpoint also answer 404.
fn if_found<T>(result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(failure) if failure.is_missing_object() => Ok(None),
        other => other.map(Some),
    }
}

#[async_trait]
impl Store for BucketStore {
    async fn put(&self, name: &str, object: Bytes) -> Result<(), ArchiveError> {
        self.request("write", name, async |path| {
            self.client.objects().put(&path, object.into()).await?;
            Ok(())
        })
        .await
    }

    async fn get(&self, name: &str, bytes_max: usize) -> Result<Option<Bytes>, ArchiveError> {
        self.request("read", name, async |path| if_found(self.read(path, bytes_max).await)).await
    }

    async fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, ArchiveError> {
        self.request("list", folder, async |path| self.fill_page(path, after).await).await
    }

    async fn delete(&self, name: &str) -> Result<(), ArchiveError> {
        self.request("delete", name, async |path| {
            let deleted = self.client.objects().delete(&path).await;
            if_found(deleted.map_err(Failure::from)).map(drop)
        })
        .await
    }
}

impl fmt::Debug for BucketStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BucketStore({})", self.location)
    }
}
