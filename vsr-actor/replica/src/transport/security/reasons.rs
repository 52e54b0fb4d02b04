//! Explains a failed TLS handshake to the operator.

use crate::{
    Side,
    transport::pki::{explain_alert, explain_rejection},
};
use std::io;
use tokio_rustls::rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};

/// Why a TLS handshake failed.
pub(crate) enum TlsFailure {
    /// One side did not accept the other's certificate or secret.
    Untrusted { by: Side, reason: String },
    /// The other side does not speak TLS, or violated the protocol.
    Protocol(String),
}

/// Returns the TLS failure inside `error`, if there is one.
pub(crate) fn explain(error: &io::Error) -> Option<TlsFailure> {
    let error: &Error = error.get_ref()?.downcast_ref()?;
    let (by, reason) = match error {
        Error::AlertReceived(alert) => (Side::There, of_other_side(*alert)),
        Error::InvalidCertificate(error) => (Side::Here, of_this_side(error)),
        Error::NoCertificatesPresented => (Side::Here, "the other side has no certificate".into()),
        Error::PeerIncompatible(
            PeerIncompatible::IncorrectCertificateTypeExtension
            | PeerIncompatible::UnsolicitedCertificateTypeExtension,
        ) => (Side::Here, "one side uses a shared secret, and the other uses certificates".into()),
        _ => return Some(TlsFailure::Protocol(error.to_string())),
    };
    Some(TlsFailure::Untrusted { by, reason })
}

fn of_this_side(error: &CertificateError) -> String {
    match error {
        CertificateError::ApplicationVerificationFailure => {
            "the other side has another secret".into()
        }
        _ => format!("the certificate of the other side {}", explain_rejection(error)),
    }
}

fn of_other_side(alert: AlertDescription) -> String {
    match (alert, explain_alert(alert)) {
        (_, Some(why)) => format!("the certificate of this side {why}"),
        (AlertDescription::AccessDenied, _) => "the other side has another secret".into(),
        (AlertDescription::CertificateRequired, _) => {
            "the other side asks for a certificate".into()
        }
        _ => format!(
            "the other side ended the TLS handshake with the alert {alert:?}: see its log for the cause"
        ),
    }
}
