//! Reads PEM files without skipping a section unnoticed.

use super::{Certificate, FileError};
use std::{fs, path::Path};
use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, pem::PemObject,
};

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";

/// The text of a PEM file.
pub(super) struct File<'a> {
    path: &'a Path,
    text: String,
}

impl<'a> File<'a> {
    pub(super) fn read(path: &'a Path) -> Result<Self, FileError> {
        let bytes = fs::read(path)
            .map_err(|error| FileError::new(path, format!("it cannot be read: {error}")))?;
        Self::parse(path, &bytes)
    }

    fn parse(path: &'a Path, bytes: &[u8]) -> Result<Self, FileError> {
        if bytes.iter().any(|byte| *byte < b'\t') {
            let reason = "it contains binary data (DER, PKCS#12 or UTF-16): convert it to PEM, in ASCII or UTF-8";
            return Err(FileError::new(path, reason));
        }
        // The parser skips a section whose BEGIN is not at the start of a line. That happens after a byte
        // order mark, in indented text, and when a file is appended to one without a final newline.
        let text = String::from_utf8_lossy(bytes).replace(BEGIN, &format!("\n{BEGIN}"));
        let text = text.split(['\r', '\n']).map(str::trim).collect::<Vec<_>>().join("\n");
        let starts = |marker| text.lines().filter(|line| line.starts_with(marker)).count();
        if starts(BEGIN) != starts(END) {
            return Err(FileError::new(
                path,
                "a PEM section lacks its BEGIN or END line: the file is incomplete",
            ));
        }
        Ok(Self { path, text })
    }

    fn all<T: PemObject>(&self) -> Result<Vec<T>, FileError> {
        // The parser's error would quote the file, which may hold a key.
        let damaged =
            |_| FileError::new(self.path, "a PEM section is damaged: copy the file again");
        T::pem_slice_iter(self.text.as_bytes()).collect::<Result<_, _>>().map_err(damaged)
    }

    /// Returns the error for a file without `what`, which names the sections that the file has instead.
    pub(super) fn lacks(&self, what: &str, label: &str) -> FileError {
        let labels =
            self.text.lines().filter_map(|line| line.strip_prefix(BEGIN)?.split_once("-----"));
        let mut labels: Vec<_> = labels.map(|(label, _)| label).collect();
        labels.dedup();
        let found =
            if labels.is_empty() { String::new() } else { format!(", only {}", labels.join(", ")) };
        FileError::new(
            self.path,
            format!("it contains no {what}{found}: expected a line `{BEGIN}{label}-----`"),
        )
    }

    /// Returns at least one certificate.
    pub(super) fn certificates(&self) -> Result<Vec<Certificate>, FileError> {
        let all = self.all::<CertificateDer<'static>>()?;
        if all.is_empty() {
            return Err(self.lacks("certificate", "CERTIFICATE"));
        }
        let parse = |(index, der)| {
            let reason = || {
                format!("certificate {} in it is not valid X.509: copy the file again", index + 1)
            };
            Certificate::parse(der).ok_or_else(|| FileError::new(self.path, reason()))
        };
        all.into_iter().enumerate().map(parse).collect()
    }

    pub(super) fn private_key(&self) -> Result<PrivateKeyDer<'static>, FileError> {
        if ["ENCRYPTED PRIVATE KEY-----", "Proc-Type: 4,ENCRYPTED"]
            .iter()
            .any(|it| self.text.contains(it))
        {
            let reason = "the private key is protected by a passphrase, which is not supported: decrypt it with `openssl pkey`";
            return Err(FileError::new(self.path, reason));
        }
        self.all()?
            .into_iter()
            .next()
            .ok_or_else(|| self.lacks("usable private key", "PRIVATE KEY"))
    }

    pub(super) fn crls(&self) -> Result<Vec<CertificateRevocationListDer<'static>>, FileError> {
        self.all()
    }

    /// For files whose CRLs would have no effect.
    pub(super) fn refuse_crls(&self) -> Result<(), FileError> {
        if self.crls()?.is_empty() {
            return Ok(());
        }
        Err(FileError::new(
            self.path,
            "it contains a CRL, which has no effect here: move the CRL to the CA file",
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CRL: &str = "-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----";

    fn crls(text: impl AsRef<[u8]>) -> Result<usize, String> {
        let file = File::parse(Path::new("file"), text.as_ref());
        file.and_then(|file| file.crls()).map(|all| all.len()).map_err(|error| error.reason)
    }

    #[test]
    fn every_section_is_read_however_the_file_was_saved() {
        let two = format!("{CRL}\n{CRL}\n");
        for text in [
            format!("\u{feff}{two}"),
            format!("{CRL}{CRL}"),
            format!("{CRL}\n\u{feff}{CRL}"),
            two.replace('\n', "\r\n"),
            two.replace('\n', "\n    "),
        ] {
            assert_eq!(crls(&text), Ok(2), "{text:?}");
        }
    }

    #[test]
    fn a_part_that_cannot_be_read_is_an_error() {
        for (text, reason) in [
            (format!("{}{CRL}", &CRL[..30]), "incomplete"),
            (format!("{CRL}\n{}", &CRL[..30]), "incomplete"),
            (format!("{CRL}\n0\x03\x02\x01\x01"), "binary data"),
            (CRL.replace("AAAA", "A!AA"), "damaged"),
        ] {
            assert!(
                crls(&text).is_err_and(|it| it.contains(reason)),
                "{text:?}: {:?}",
                crls(&text)
            );
        }
    }
}
