//! Where an archive is: in a directory or in a bucket.

use super::buckets;
use crate::settings::paths;
use std::{
    fmt,
    path::{Component, Path, PathBuf},
    sync::Arc,
};
use vsr_actor::archive::{DirectoryStore, Line, Store};

const SCHEMES: [&str; 3] = ["s3", "gs", "az"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Directory(PathBuf),
    /// Its URL, which has no credential.
    Bucket(String),
}

impl Location {
    /// An error does not quote a URL, which may have a credential.
    pub(crate) fn parse(given: &Path) -> Result<Self, String> {
        let text = given.to_string_lossy();
        if text.is_empty() {
            return Err(
                "the archive's path is empty: give a directory or a URL, or remove the setting"
                    .into(),
            );
        }
        if let Some(reason) = paths::mistake(given) {
            return Err(format!("the archive's path {reason}"));
        }
        let Some((scheme, rest)) = split_scheme(&text) else {
            return Ok(Self::Directory(given.into()));
        };

        let scheme = scheme.to_ascii_lowercase();
        let is_known = |_: &&str| SCHEMES.contains(&scheme.as_str());
        let Some(path) = rest.strip_prefix("//").filter(is_known) else {
            return Err("the archive is neither a directory nor a URL that begins with s3://, gs:// or az://: give \
                one such as s3://BUCKET/FOLDER, and the address of another S3 server in AWS_ENDPOINT_URL"
                .into());
        };
        if path.contains(['@', '?', '#'])
            || path.split('/').next().is_some_and(|it| it.contains(':'))
        {
            return Err(format!(
                "the archive's URL has more than a bucket and a folder: give {scheme}://BUCKET/FOLDER, and the \
                 credentials and the endpoint in the provider's environment variables"
            ));
        }
        Ok(Self::Bucket(format!("{scheme}://{path}")))
    }

    /// Makes no request yet.
    pub(crate) fn open(&self) -> Result<Arc<dyn Store>, String> {
        match self {
            Self::Directory(path) => Ok(Arc::new(DirectoryStore::new(resolved(path)))),
            Self::Bucket(url) => buckets::open(url),
        }
    }

    /// Returns the path with which `--restore-from` names one line.
    pub(crate) fn of_line(&self, line: Line) -> String {
        format!("{}/{line}", self.to_string().trim_end_matches('/'))
    }

    pub(crate) fn is_inside(&self, directory: &Path) -> bool {
        matches!(self, Self::Directory(path) if resolved(path).starts_with(resolved(directory)))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => path.display().fmt(f),
            Self::Bucket(url) => f.write_str(url),
        }
    }
}

/// Returns whether the source of a restore is meant as an archive, and not as a backup or a replica's directory.
pub(crate) fn is_archive(from: &Path) -> bool {
    let text = from.to_string_lossy();
    let is_url = split_scheme(&text).is_some_and(|(_, rest)| rest.starts_with('/'));
    from.join("lines").is_dir() || is_url && !from.exists()
}

/// A single letter is a drive.
fn split_scheme(text: &str) -> Option<(&str, &str)> {
    let is_scheme =
        |word: &str| word.len() > 1 && word.chars().all(|it| it.is_ascii_alphanumeric());
    text.split_once(':').filter(|(scheme, _)| is_scheme(scheme))
}

/// Returns an absolute path without links and dots, of which only the beginning need exist.
fn resolved(path: &Path) -> PathBuf {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.into());
    let mut whole = PathBuf::new();
    for component in absolute.components() {
        match component {
            Component::ParentDir => _ = whole.pop(),
            other => whole.push(other),
        }
        whole = whole.canonicalize().unwrap_or(whole);
    }
    whole
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Location, String> {
        Location::parse(text.as_ref())
    }

    #[test]
    fn a_location_is_a_directory_or_the_url_of_a_bucket() {
        for path in ["archive", "/mnt/my disk/a:b", r"C:\archive", "./s3://odd"] {
            assert_eq!(parse(path), Ok(Location::Directory(path.into())));
        }
        assert_eq!(parse("S3://shop/Orders"), Ok(Location::Bucket("s3://shop/Orders".into())));
    }

    #[test]
    fn a_mistyped_url_is_no_directory_and_is_not_quoted() {
        for (text, cause) in [
            ("s3:/hunter2/orders", "begins with s3://"),
            ("s3:hunter2", "begins with s3://"),
            ("https://hunter2.example/orders", "begins with s3://"),
            ("s3://key:hunter2@shop/orders", "environment variables"),
            ("s3://key:hunter2/with/slashes@shop", "environment variables"),
            ("s3://hunter2:9000/shop", "environment variables"),
            ("az://shop/orders?sig=hunter2", "environment variables"),
            ("\"s3://key:hunter2@shop\"", "without quotes"),
            ("s3://hunter2/orders\n", "line break"),
            ("~/hunter2", "starts with ~"),
            ("", "is empty"),
        ] {
            let error = parse(text).expect_err(text);
            assert!(error.contains(cause) && !error.contains("hunter2"), "{text}: {error}");
        }
    }

    #[cfg(not(feature = "buckets"))]
    #[test]
    fn a_bucket_names_the_feature_that_it_needs() {
        let error = parse("s3://shop/orders").unwrap().open().unwrap_err();
        assert!(error.contains(r#"the feature "buckets""#), "{error}");
    }

    #[test]
    fn dots_do_not_hide_that_a_directory_is_inside_another() {
        let is_inside = |path: &str| parse(path).unwrap().is_inside("new/data".as_ref());
        assert!(is_inside("new/data") && is_inside("./new/other/../data/archive"));
        assert!(!is_inside("new/data/../archive") && !is_inside("new/data-archive"));
    }
}
