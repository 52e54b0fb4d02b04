//! The URL of an archive in a bucket.

use super::provider::Provider;
use object_store::path::Path;
use std::fmt;

pub(super) struct Location {
    pub(super) provider: Provider,
    /// Azure calls it a container.
    pub(super) bucket: String,
    /// The names of the folders in the bucket, each with a slash before it.
    folders: String,
}

impl Location {
    pub(super) fn parse(url: &str) -> Result<Self, String> {
        let unknown = "use a directory, or a URL that begins with s3://, gs:// or az://";
        let (scheme, rest) = url.split_once("://").ok_or(unknown)?;
        let provider = Provider::of_scheme(scheme).ok_or(unknown)?;

        let rest = rest.trim_end_matches('/');
        if !rest.split('/').all(is_plain_name) {
            return Err(format!(
                "write it as {scheme}://BUCKET/FOLDER, with only letters, digits, `-`, `_` and `.` in each name"
            ));
        }

        let (bucket, folders) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        if provider == Provider::S3 && bucket.ends_with("--x-s3") {
            return Err(
                "a directory bucket does not list its objects in order. Use a general purpose bucket".into()
            );
        }
        Ok(Self { provider, bucket: bucket.to_owned(), folders: folders.to_owned() })
    }

    /// Returns the path in the bucket of a name in the archive.
    pub(super) fn path(&self, name: &str) -> Option<Path> {
        Path::parse(format!("{}/{name}", self.folders)).ok()
    }
}

/// Returns whether a name can be a part of a URL as it is.
pub(super) fn is_plain_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    !matches!(name, "" | "." | "..") && name.bytes().all(is_plain)
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", self.provider.scheme(), self.bucket, self.folders)
    }
}
