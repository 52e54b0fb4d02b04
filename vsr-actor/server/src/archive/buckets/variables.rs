//! The environment variables of the providers.
//!
//! `object_store` panics on a value that is invalid in a header or a URL, so it gets only values that were checked. An
//! error names the variable and never its value.

use super::location::is_plain_name;
use hyper::Uri;
use std::{ffi::OsString, fs};
use url::Url;

/// Returns the value of a variable.
pub(super) type Environment<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// What a value must look like.
#[derive(Clone, Copy)]
pub(super) enum Form {
    /// It becomes a part of a host name or of a URL's path.
    Name,
    /// It becomes a part of a header.
    Token,
    Endpoint,
    /// A path or a document.
    Text,
    /// The path of a file that can be read.
    File,
    /// The path of a file whose whole content becomes a header.
    TokenFile,
    /// A host, with an optional port.
    Host,
    /// The path and query of a URL.
    UrlPath,
}

impl Form {
    /// The error completes a sentence that begins with the variable.
    pub(super) fn check(self, value: &str) -> Result<(), String> {
        let (is_valid, fault) = match self {
            Self::Name => (
                is_plain_name(value) && is_endpoint(&format!("https://{value}.example")),
                "may contain only letters, digits, `-`, `_` and `.`",
            ),
            Self::Token => {
                (is_token(value), "contains white space or a character that is not printable ASCII")
            }
            Self::Endpoint => (
                is_endpoint(value),
                "must be a URL such as https://storage.example.com:9000, without a user, a password or a query",
            ),
            Self::Text => return Ok(()),
            Self::File => return read(value).map(drop),
            Self::TokenFile => (
                is_token(&read(value)?),
                "names a file with white space or a line break. The file must contain only the token",
            ),
            Self::Host => (is_endpoint(&format!("http://{value}")), "must be a host name"),
            Self::UrlPath => (
                value.starts_with('/') && is_url(&format!("http://localhost{value}")),
                "must be the path of a URL, with a slash at its start",
            ),
        };
        if is_valid { Ok(()) } else { Err(fault.into()) }
    }
}

/// The error omits the path, because a key is sometimes put where its path belongs.
pub(super) fn read(path: &str) -> Result<String, String> {
    let bytes = fs::read(path)
        .map_err(|error| format!("must name a file that this user can read: {error}"))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn is_token(value: &str) -> bool {
    value.bytes().all(|byte| byte.is_ascii_graphic())
}

/// `object_store` uses both parsers, and they accept different URLs.
fn is_url(value: &str) -> bool {
    is_token(value) && value.parse::<Uri>().is_ok() && Url::parse(value).is_ok()
}

fn is_endpoint(value: &str) -> bool {
    let has_scheme = value.starts_with("http://") || value.starts_with("https://");
    has_scheme && !value.contains(['@', '?', '#']) && is_url(value)
}

/// Returns the first of these variables that is not blank, without the white space around it. A secret of Kubernetes
/// often ends with a line break.
pub(super) fn first_of(
    environment: Environment<'_>,
    names: &[&str],
    form: Form,
) -> Result<Option<String>, String> {
    for name in names {
        let value = environment(name).unwrap_or_default();
        let value = value.to_str().ok_or_else(|| format!("{name} is not valid UTF-8"))?.trim();

        if !value.is_empty() {
            form.check(value).map_err(|fault| format!("{name} {fault}"))?;
            return Ok(Some(value.to_owned()));
        }
    }
    Ok(None)
}

/// Checks a variable that a library reads by itself, so that we cannot trim it.
pub(super) fn check_untrimmed(
    environment: Environment<'_>,
    name: &str,
    form: Form,
) -> Result<(), String> {
    let trimmed = first_of(environment, &[name], form)?;

    match (environment(name), trimmed) {
        (Some(_), None) => Err(format!("{name} is empty. Give it a value, or unset it")),
        (Some(value), Some(trimmed)) if value != *trimmed => {
            Err(format!("{name} begins or ends with white space or a line break. Remove that"))
        }
        _ => Ok(()),
    }
}
