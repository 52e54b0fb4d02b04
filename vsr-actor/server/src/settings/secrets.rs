//! Loads the passwords, secrets and certificates that the flags of `serve` name.

use super::{OptionsError, Settings, paths};
use crate::{
    auth::Password,
    program::without_editor_marks,
    tls::{Tls, TlsFiles},
};
use std::{
    fs, io,
    path::{Path, PathBuf},
};
use vsr_actor::{CertificateFiles, ClientSecurity, PeerSecurity};

/// The marker file in the directory of a replica that was started with a peer secret or certificate.
const MARK: &str = "secured";
const MARK_TEXT: &str = "This replica was started with a secret or a certificate, and starts no more without one.\n\
    Removing this file lets it.\n";

/// Loads the credentials with which replicas authenticate each other.
pub(crate) fn of_peers(flags: &Settings) -> Result<Option<PeerSecurity>, OptionsError> {
    let files = [&flags.peer_cert_file, &flags.peer_key_file, &flags.peer_ca_cert_file];
    let security = match (&flags.peer_secret_file, files) {
        (None, [None, None, None]) if flags.peer_crl_file.is_some() => {
            return Err(OptionsError::Missing { name: "peer-cert-file" });
        }
        (None, [None, None, None]) if flags.peer_security_optional == Some(true) => {
            return Err(OptionsError::Missing { name: "peer-secret-file" });
        }
        (None, [None, None, None]) => return Ok(None),
        (Some(path), [None, None, None]) => PeerSecurity::shared_secret(read(path)?)?,
        (None, [certificate, key, authorities]) => {
            let given =
                |file: &Option<PathBuf>, name| file.clone().ok_or(OptionsError::Missing { name });
            PeerSecurity::certificates(CertificateFiles {
                certificate: given(certificate, "peer-cert-file")?,
                key: given(key, "peer-key-file")?,
                authorities: given(authorities, "peer-ca-cert-file")?,
                revoked: flags.peer_crl_file.clone(),
            })?
        }
        (Some(_), _) => return Err(OptionsError::TwoProofs),
    };
    Ok(Some(if flags.peer_security_optional == Some(true) {
        security.optional()
    } else {
        security
    }))
}

/// Loads the credentials of the client port.
pub(super) fn of_clients(flags: &Settings) -> Result<Option<ClientSecurity>, OptionsError> {
    let files = [
        &flags.client_cert_file,
        &flags.client_key_file,
        &flags.client_ca_cert_file,
        &flags.client_crl_file,
    ];
    let security = match (&flags.client_secret_file, files) {
        (None, [None, None, None, None]) => return Ok(None),
        (Some(path), [None, None, None, None]) => {
            let (secret, of_peers) =
                (read(path)?, flags.peer_secret_file.as_deref().map(read).transpose()?);
            if of_peers.is_some_and(|of_peers| visible(&of_peers).eq(visible(&secret))) {
                return Err(OptionsError::SameSecret);
            }
            ClientSecurity::shared_secret(secret)
        }
        (None, [certificate, key, authorities, revoked]) => {
            let given =
                |file: &Option<PathBuf>, name| file.clone().ok_or(OptionsError::Missing { name });
            ClientSecurity::certificates(CertificateFiles {
                certificate: given(certificate, "client-cert-file")?,
                key: given(key, "client-key-file")?,
                authorities: given(authorities, "client-ca-cert-file")?,
                revoked: revoked.clone(),
            })
        }
        (Some(_), _) => return Err(OptionsError::TwoClientProofs),
    };
    security.map(Some).map_err(OptionsError::Clients)
}

/// Returns a secret without what editors add, in which two copies of it may differ.
fn visible(secret: &[u8]) -> impl Iterator<Item = &u8> {
    secret
        .strip_prefix("\u{feff}".as_bytes())
        .unwrap_or(secret)
        .iter()
        .filter(|it| !it.is_ascii_whitespace())
}

/// Loads the TLS files of the admin port.
pub(super) fn tls(flags: &Settings) -> Result<Option<Tls>, OptionsError> {
    let tls = match (&flags.tls_cert_file, &flags.tls_key_file) {
        (None, None) if flags.tls_ca_cert_file.is_none() => None,
        (Some(certificate), Some(key)) => Some(Tls::new(TlsFiles {
            certificate: certificate.clone(),
            key: key.clone(),
            authorities: flags.tls_ca_cert_file.clone(),
        })?),
        (None, _) => return Err(OptionsError::Missing { name: "tls-cert-file" }),
        (_, None) => return Err(OptionsError::Missing { name: "tls-key-file" }),
    };
    Ok(tls)
}

/// Reads a password or a token from a file.
///
/// # Errors
/// Fails if the file cannot be read, or if [`parse_password`] refuses its contents.
pub fn read_password(path: &Path) -> Result<Password, OptionsError> {
    parse_password(&read(path)?).map_err(|reason| OptionsError::Secret {
        path: path.into(),
        error: io::Error::new(io::ErrorKind::InvalidData, reason),
    })
}

const EMPTY: &str = "it is empty: set a password, or remove the setting";
const NOT_UTF8: &str = "it is not UTF-8 text: save it as UTF-8";

/// Parses a password or a token.
///
/// Drops what editors add: a byte order mark and final line breaks. Other invisible characters may or may not
/// be meant, so they are refused.
///
/// # Errors
/// Returns what is wrong with the password, and what to do.
pub fn parse_password(bytes: &[u8]) -> Result<Password, &'static str> {
    let text = str::from_utf8(bytes).ok().filter(|it| !it.contains('\0')).ok_or(NOT_UTF8)?;
    let text = without_editor_marks(text);
    let is_invisible = |it: char| {
        it.is_control() || matches!(it, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
    };
    if text.is_empty() {
        Err(EMPTY)
    } else if text.contains(['\r', '\n']) {
        Err("it has more than one line: keep only the password")
    } else if text.trim() != text {
        Err("it starts or ends with white space: remove that")
    } else if text.contains(is_invisible) {
        Err("it contains an invisible character: type the password again")
    } else {
        Ok(Password::from(text.to_owned()))
    }
}

fn read(path: &Path) -> Result<Vec<u8>, OptionsError> {
    fs::read(path).map_err(|error| OptionsError::Secret {
        path: path.into(),
        error: paths::explain(path, error),
    })
}

/// Refuses to start a secured replica without credentials, so that a forgotten flag cannot open its port.
pub(crate) fn check(data: &Path, security: Option<&PeerSecurity>) -> Result<(), OptionsError> {
    let path = data.join(MARK);
    if security.is_none() && path.exists() { Err(OptionsError::Unsecured { path }) } else { Ok(()) }
}

/// Records that the replica needs a peer secret or certificate at every later start.
pub(crate) fn mark(data: &Path) -> io::Result<()> {
    let path = data.join(MARK);
    if path.exists() { Ok(()) } else { fs::write(path, MARK_TEXT) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_read_as_it_was_typed_or_is_refused() {
        for saved in ["a b", "a b\n", "a b\r\n", "a b\n\n", "\u{feff}a b\r\n"] {
            assert!(parse_password(saved.as_bytes()).is_ok_and(|it| it.is(b"a b")), "{saved:?}");
        }
        for (saved, reason) in [
            (&b""[..], "empty"),
            (b"\xef\xbb\xbf\r\n", "empty"),
            (b"ab \n", "white space"),
            (b"\tab", "white space"),
            (b"ab\xc2\xa0", "white space"),
            (b"ab\n# a comment\n", "more than one line"),
            (b"ab\xe2\x80\x8b", "invisible"),
            (b"\xff\xfea\0b\0", "UTF-8"),
            (b"a\0b\0", "UTF-8"),
        ] {
            assert!(parse_password(saved).is_err_and(|it| it.contains(reason)), "{saved:?}");
        }
    }
}
