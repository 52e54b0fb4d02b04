//! TLS errors in plain words. Each function returns a phrase that follows "the certificate".

use humantime_serde::re::humantime::format_rfc3339_seconds;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio_rustls::rustls::{AlertDescription, CertificateError, pki_types::UnixTime};

const NO_AUTHORITY: &str = "is signed by no authority in the CA file: check that file, and append intermediate CAs to the certificate";
const MALFORMED: &str = "is malformed";

pub(super) fn expired(at: SystemTime) -> String {
    format!("expired at {}: renew it", format_rfc3339_seconds(at))
}

pub(super) fn not_valid_yet(until: SystemTime) -> String {
    format!("is not valid yet, only from {}: check the clocks", format_rfc3339_seconds(until))
}

fn time(time: UnixTime) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(time.as_secs())
}

/// Returns why this side has rejected a certificate.
#[must_use]
pub fn explain_rejection(error: &CertificateError) -> String {
    use CertificateError as E;
    let phrase = match error {
        E::ExpiredContext { not_after, .. } => return expired(time(*not_after)),
        E::NotValidYetContext { not_before, .. } => return not_valid_yet(time(*not_before)),
        E::NotValidForNameContext { expected, presented } => {
            // The names come as `DnsName("db")` or `IpAddress(::1)`.
            let names =
                presented.iter().map(|it| it.split_once('(').map_or(&**it, |(_, name)| name));
            let names: Vec<_> = names.map(|it| it.trim_matches(['"', ')'])).collect();
            let names = if names.is_empty() {
                "no name (it lacks a subjectAltName)".into()
            } else {
                names.join(", ")
            };
            return format!("is not for {}, but for {names}", expected.to_str());
        }
        E::InvalidPurposeContext { required, .. } => {
            return format!(
                "does not allow {required}: add that to its extendedKeyUsage, or omit the extension"
            );
        }
        E::Other(other) => {
            return other
                .0
                .downcast_ref()
                .map_or_else(|| format!("is invalid: {other}"), explain_webpki);
        }
        E::Expired => "has expired: renew it",
        E::UnknownIssuer => NO_AUTHORITY,
        E::BadSignature => {
            "has a signature that does not verify: another CA with the same name may have issued it"
        }
        E::Revoked => "was revoked",
        E::BadEncoding => MALFORMED,
        E::UnsupportedSignatureAlgorithmContext { .. }
        | E::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "is signed with an unsupported algorithm: use a CA with an ECDSA P-256, P-384, Ed25519 or RSA key, and SHA-256 or SHA-384"
        }
        _ => return format!("is invalid: {error}"),
    };
    phrase.into()
}

/// Returns why the other side has rejected this side's certificate, or `None` if the alert is about something
/// else.
#[must_use]
pub fn explain_alert(alert: AlertDescription) -> Option<&'static str> {
    Some(match alert {
        AlertDescription::UnknownCA => "is signed by no authority that the other side trusts",
        AlertDescription::CertificateExpired => {
            "has expired or is not valid yet, by the clock of the other side"
        }
        AlertDescription::CertificateRevoked => "was revoked",
        AlertDescription::UnsupportedCertificate => {
            "has an extendedKeyUsage that does not allow this use"
        }
        AlertDescription::DecryptError => {
            "has a signature that the other side cannot verify: it may trust another CA with the same name, or lack the algorithm"
        }
        AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
            "was rejected: the log of the other side says why"
        }
        _ => return None,
    })
}

pub(super) fn explain_webpki(error: &webpki::Error) -> String {
    use webpki::Error as E;
    let phrase = match error {
        E::UnsupportedCertVersion => {
            "is X.509 version 1, which is not supported: issue it again with a subjectAltName"
        }
        E::CaUsedAsEndEntity => {
            "is a CA certificate (CA:TRUE): use one that the CA has issued, or create it with CA:FALSE"
        }
        E::EndEntityUsedAsCa => "was issued by a certificate that is not a CA",
        E::UnsupportedCriticalExtension => {
            "has a critical extension that is not supported: issue it without"
        }
        E::EmptyEkuExtension => "has an empty extendedKeyUsage: omit the extension",
        E::NameConstraintViolation => "has a name that the name constraints of its CA forbid",
        E::PathLenConstraintViolated | E::MaximumPathDepthExceeded => {
            "has too many intermediate CAs"
        }
        E::UnsupportedDeltaCrl
        | E::UnsupportedIndirectCrl
        | E::UnsupportedCrlIssuingDistributionPoint
        | E::UnsupportedRevocationReasonsPartitioning => {
            "is a delta, indirect or partitioned CRL, which is not supported: use the CA's complete CRL"
        }
        E::BadDer
        | E::BadDerTime
        | E::TrailingData(_)
        | E::MalformedExtensions
        | E::ExtensionValueInvalid => MALFORMED,
        _ => return format!("is invalid ({error})"),
    };
    phrase.into()
}
