//! Why a request has failed, and what to do about it. No value here contains a credential or a response body.

use super::provider::Provider;
use hyper::StatusCode;
use object_store::client::{HttpError, HttpErrorKind};
use std::{error::Error, fmt, io, iter::successors};
use tokio_rustls::rustls;
use vsr_actor::archive::Cause;

/// A `server` is a host with an optional port.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("{0}")]
    Rejected(Rejection),
    #[error("no answer from {server}: {reason}")]
    Unreachable { server: String, reason: String },
    #[error("the certificate of {server} is not trusted: {reason}")]
    Untrusted { server: String, reason: String },
    #[error("{server} does not speak TLS")]
    NoTls { server: String },
    #[error("the answer of {server} is not the listing of a bucket")]
    NoListing { server: String },
    #[error("the answer is incomplete or invalid")]
    InvalidAnswer,
    #[error("the store does not list its objects in order")]
    Unordered,
    #[error("the name is not valid in a bucket")]
    InvalidName,
    /// With the failure of the request to the identity service.
    #[error("no credentials could be obtained: {0}")]
    NoCredentials(Box<Failure>),
}

/// An answer with a status other than success.
#[derive(Clone, Debug)]
pub(super) struct Rejection {
    pub(super) server: String,
    pub(super) status: StatusCode,
    pub(super) code: Option<Code>,
    /// The region of the bucket, if S3 has named it.
    pub(super) region: Option<String>,
}

/// An error code of a provider. Only known ones are kept, so that no text of a response reaches a log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Code {
    name: &'static str,
    meaning: Meaning,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Meaning {
    MissingObject,
    MissingBucket,
    WrongCredentials,
    Forbidden,
    WrongRegion,
    WrongClock,
    ColdObject,
    Temporary,
    Unknown,
}

const CODES: &[(Meaning, &[&str])] = &[
    (Meaning::MissingObject, &["NoSuchKey", "BlobNotFound"]),
    (
        Meaning::MissingBucket,
        &["NoSuchBucket", "InvalidBucketName", "ContainerNotFound", "InvalidResourceName"],
    ),
    (
        Meaning::WrongCredentials,
        &[
            "InvalidAccessKeyId",
            "SignatureDoesNotMatch",
            "InvalidToken",
            "ExpiredToken",
            "InvalidIdentityToken",
            "AuthenticationRequired",
            "AuthenticationFailed",
            "InvalidAuthenticationInfo",
        ],
    ),
    (
        Meaning::Forbidden,
        &["AccessDenied", "AuthorizationFailure", "AuthorizationPermissionMismatch"],
    ),
    (
        Meaning::WrongRegion,
        &[
            "PermanentRedirect",
            "AuthorizationHeaderMalformed",
            "IllegalLocationConstraintException",
            "InvalidRegion",
        ],
    ),
    (Meaning::WrongClock, &["RequestTimeTooSkewed"]),
    (Meaning::ColdObject, &["InvalidObjectState", "BlobArchived"]),
    (
        Meaning::Temporary,
        &["RequestTimeout", "IncompleteBody", "OperationAborted", "SlowDown", "ServerBusy"],
    ),
];

impl Code {
    pub(super) fn known(text: &str) -> Option<Self> {
        CODES.iter().find_map(|(meaning, names)| {
            names.iter().find(|name| **name == text).map(|name| Self { name, meaning: *meaning })
        })
    }
}

impl Rejection {
    fn meaning(&self) -> Meaning {
        match (self.code, self.status.as_u16()) {
            (Some(code), _) => code.meaning,
            (None, 301) => Meaning::WrongRegion,
            (None, 401) => Meaning::WrongCredentials,
            (None, 403) => Meaning::Forbidden,
            (None, 307 | 408 | 409 | 429 | 500..) => Meaning::Temporary,
            (None, _) => Meaning::Unknown,
        }
    }

    fn advice(&self, provider: Provider) -> String {
        let credentials = provider.credentials();
        let endpoint = provider.endpoint();

        match (self.meaning(), &self.region) {
            (Meaning::MissingBucket, _) => {
                "The bucket does not exist: create it, or correct its name in the archive's URL"
                    .into()
            }
            (Meaning::WrongCredentials, _) => {
                format!("The credentials are wrong or have expired: check {credentials}")
            }
            (Meaning::Forbidden, _) => {
                format!("Check {credentials}, and grant {} on the bucket", provider.permissions())
            }
            (Meaning::WrongRegion, Some(region)) => {
                format!("The bucket is in another region: set AWS_REGION={region}")
            }
            (Meaning::WrongRegion, None) => {
                format!("The bucket may be in another region: check {endpoint}")
            }
            (Meaning::WrongClock, _) => "Correct the clock of this machine".into(),
            (Meaning::ColdObject, _) => {
                "Bring the object back from cold storage, and remove the bucket's lifecycle rule"
                    .into()
            }
            (Meaning::Temporary, _) => {
                "If this lasts, check the health, the free space and the rate limits of the store"
                    .into()
            }
            (Meaning::MissingObject | Meaning::Unknown, _) => {
                format!("Check the bucket's name, {endpoint}, and the store's own log")
            }
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} answered {}", self.server, self.status)?;
        self.code.map_or(Ok(()), |code| write!(f, " ({})", code.name))
    }
}

impl Failure {
    /// Keeps only the innermost error, which comes from the system, the resolver or TLS. The outer ones may have a URL.
    pub(super) fn of_network(server: &str, error: &HttpError) -> Self {
        let server = server.to_owned();
        let innermost = causes(error).last().unwrap_or(error);

        match innermost.downcast_ref() {
            Some(rustls::Error::InvalidCertificate(reason)) => {
                Self::Untrusted { server, reason: reason.to_string() }
            }
            Some(rustls::Error::InvalidMessage(_)) => Self::NoTls { server },
            _ if error.kind() == HttpErrorKind::Timeout => {
                Self::Unreachable { server, reason: "the connection timed out".into() }
            }
            _ => Self::Unreachable { server, reason: innermost.to_string() },
        }
    }

    pub(super) fn is_missing_object(&self) -> bool {
        matches!(self, Self::Rejected(answer) if answer.meaning() == Meaning::MissingObject)
    }

    /// Returns the cause, and a text that says what has happened and what to do.
    pub(super) fn explain(&self, provider: Provider) -> (Cause, String) {
        (self.archive_cause(), format!("{self}. {}", self.advice(provider)))
    }

    fn archive_cause(&self) -> Cause {
        match self {
            Self::Rejected(answer) if answer.meaning() == Meaning::Temporary => Cause::Unavailable,
            Self::Unreachable { .. } | Self::InvalidAnswer => Cause::Unavailable,
            Self::NoCredentials(failure) => failure.archive_cause(),
            Self::Rejected(_)
            | Self::Untrusted { .. }
            | Self::NoTls { .. }
            | Self::NoListing { .. }
            | Self::Unordered
            | Self::InvalidName => Cause::Refused,
        }
    }

    fn advice(&self, provider: Provider) -> String {
        let endpoint = provider.endpoint();

        match self {
            Self::Rejected(answer) => answer.advice(provider),
            Self::Unreachable { .. } | Self::InvalidAnswer => {
                format!("Check that the store is running, the network, and {endpoint}")
            }
            Self::Untrusted { .. } => {
                "For a private CA, set SSL_CERT_FILE to a PEM file with its certificate. Otherwise check the host \
                 name, and that the system's CA certificates are installed"
                    .into()
            }
            Self::NoTls { .. } => "Check the endpoint's port, or begin its URL with http://".into(),
            Self::NoListing { .. } => format!("Check {endpoint}"),
            Self::Unordered => {
                "Remove any foreign objects from the archive's folder, or use another store".into()
            }
            Self::InvalidName => "Remove this object with the provider's own tools".into(),
            Self::NoCredentials(failure) if matches!(**failure, Self::Untrusted { .. }) => {
                failure.advice(provider)
            }
            Self::NoCredentials(_) => format!("Set or check {}", provider.credentials()),
        }
    }
}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Self {
        let ours = causes(&error).find_map(|cause| cause.downcast_ref::<Self>());
        ours.cloned().unwrap_or(Self::InvalidAnswer)
    }
}

/// Returns an error and its sources. `io::Error::source` would skip the error that it wraps.
fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    successors(Some(error), |&error| match error.downcast_ref::<io::Error>() {
        Some(error) => error.get_ref().map(|inner| inner as _),
        None => error.source(),
    })
}
