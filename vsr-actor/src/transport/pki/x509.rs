//! The fields of a certificate that rustls does not expose.
//!
//! This parser only ever adds checks: rustls still verifies every handshake.

use super::provider;
use humantime_serde::re::humantime;
use std::time::{SystemTime, UNIX_EPOCH};
use tokio_rustls::rustls::pki_types::CertificateDer;

const BOOLEAN: u8 = 0x01;
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const OID: u8 = 0x06;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SEQUENCE: u8 = 0x30;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
const KEY_ID: u8 = 0x80;
const DNS_NAME: u8 = 0x82;
const IP_ADDRESS: u8 = 0x87;

const SUBJECT_ALT_NAME: &[u8] = &[0x55, 0x1d, 17];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
const AUTHORITY_KEY_ID: &[u8] = &[0x55, 0x1d, 35];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 37];
const SERVER_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 1];

/// A sequence of DER values. It yields their tags and contents, and ends at the first malformed one.
#[derive(Clone, Copy)]
struct Der<'a>(&'a [u8]);

impl<'a> Iterator for Der<'a> {
    type Item = (u8, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let (&[tag, first], rest) = self.0.split_first_chunk()?;
        let (length, rest) = match first {
            0..=0x7f => (usize::from(first), rest),
            0x81..=0x84 => {
                let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
                (digits.iter().fold(0, |length, digit| length << 8 | usize::from(*digit)), rest)
            }
            _ => return None,
        };
        let (content, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some((tag, content))
    }
}

impl<'a> Der<'a> {
    /// Consumes the next value only if it has this tag.
    fn value(&mut self, tag: u8) -> Option<&'a [u8]> {
        if self.0.first() == Some(&tag) { self.next().map(|(_, content)| content) } else { None }
    }

    fn sequence(&mut self) -> Option<Self> {
        self.value(SEQUENCE).map(Self)
    }

    /// Consumes a sequence, and returns it with its header.
    fn encoded_sequence(&mut self) -> Option<&'a [u8]> {
        let before = self.0;
        self.sequence()?;
        before.get(..before.len() - self.0.len())
    }

    fn bits(&mut self) -> Option<&'a [u8]> {
        self.value(BIT_STRING)?.strip_prefix(&[0])
    }

    fn time(&mut self) -> Option<SystemTime> {
        let (tag, text) = self.next()?;
        let century = match tag {
            UTC_TIME if *text.first()? < b'5' => "20",
            UTC_TIME => "19",
            GENERALIZED_TIME => "",
            _ => return None,
        };
        let text = format!("{century}{}", str::from_utf8(text).ok()?);
        let [year, month, day, hour, minute, second] =
            [0..4, 4..6, 6..8, 8..10, 10..12, 12..15].map(|range| text.get(range));
        if year? < "1970" {
            return Some(UNIX_EPOCH);
        }
        humantime::parse_rfc3339(&format!("{}-{}-{}T{}:{}:{}", year?, month?, day?, hour?, minute?, second?))
            .ok()
    }
}

/// The outer structure of a certificate or a CRL.
struct Signed<'a> {
    data: &'a [u8],
    algorithm: &'a [u8],
    signature: &'a [u8],
}

impl<'a> Signed<'a> {
    fn parse(der: &'a [u8]) -> Option<Self> {
        let mut parts = Der(der).sequence()?;
        Some(Self {
            data: parts.encoded_sequence()?,
            algorithm: parts.value(SEQUENCE)?,
            signature: parts.bits()?,
        })
    }
}

/// An X.509 certificate of any version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    der: CertificateDer<'static>,
    pub(super) serial: Vec<u8>,
    pub(super) issuer: Vec<u8>,
    pub(super) subject: Vec<u8>,
    not_before: SystemTime,
    not_after: SystemTime,
    public_key: Vec<u8>,
    extensions: Vec<u8>,
}

impl Certificate {
    pub(super) fn parse(der: CertificateDer<'static>) -> Option<Self> {
        let mut fields = Der(Signed::parse(&der)?.data).sequence()?;
        fields.value(VERSION);
        let serial = fields.value(INTEGER)?.to_vec();
        let _algorithm = fields.sequence()?;
        let issuer = fields.value(SEQUENCE)?.to_vec();
        let mut validity = fields.sequence()?;
        let (not_before, not_after) = (validity.time()?, validity.time()?);
        let subject = fields.value(SEQUENCE)?.to_vec();
        let public_key = fields.encoded_sequence()?.to_vec();
        let extensions = match fields.find(|(tag, _)| *tag == EXTENSIONS) {
            Some((_, content)) => Der(content).value(SEQUENCE)?.to_vec(),
            None => Vec::new(),
        };
        Some(Self { der, serial, issuer, subject, not_before, not_after, public_key, extensions })
    }

    pub(crate) fn der(&self) -> &CertificateDer<'static> {
        &self.der
    }

    pub(super) fn not_after(&self) -> SystemTime {
        self.not_after
    }

    pub(super) fn has_public_key(&self, key: &[u8]) -> bool {
        self.public_key == key
    }

    /// Returns why the certificate is not valid at `now`, as a phrase that follows "the certificate".
    #[must_use]
    pub fn invalid_at(&self, now: SystemTime) -> Option<String> {
        if now < self.not_before {
            return Some(super::explain::not_valid_yet(self.not_before));
        }
        (now > self.not_after).then(|| super::explain::expired(self.not_after))
    }

    /// Returns the content of an extension whose value is a sequence.
    fn extension(&self, id: &[u8]) -> Option<Der<'_>> {
        Der(&self.extensions).find_map(|(_, extension)| {
            let mut parts = Der(extension);
            parts.value(OID).filter(|found| *found == id)?;
            parts.value(BOOLEAN);
            Der(parts.value(OCTET_STRING)?).sequence()
        })
    }

    /// Returns the DNS names, in lower case, and the IP addresses that the certificate is for.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        let name = |(tag, bytes): (u8, &[u8])| match (tag, bytes.len()) {
            (DNS_NAME, _) => Some(String::from_utf8_lossy(bytes).to_ascii_lowercase()),
            (IP_ADDRESS, 4) => Some(std::net::IpAddr::from(<[u8; 4]>::try_from(bytes).ok()?).to_string()),
            (IP_ADDRESS, 16) => Some(std::net::IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_string()),
            _ => None,
        };
        self.extension(SUBJECT_ALT_NAME).into_iter().flatten().filter_map(name).collect()
    }

    /// Returns whether the certificate has `CA:TRUE`.
    #[must_use]
    pub fn is_authority(&self) -> bool {
        self.extension(BASIC_CONSTRAINTS).and_then(|mut it| it.value(BOOLEAN)).is_some_and(|flag| flag != [0])
    }

    /// Returns whether the extended key usage allows use by a server.
    #[must_use]
    pub fn is_for_servers(&self) -> bool {
        self.extension(EXTENDED_KEY_USAGE)
            .is_none_or(|mut usages| usages.any(|(_, usage)| usage == SERVER_AUTH))
    }

    /// Returns whether this certificate names `issuer` as its issuer. The signature is not checked.
    #[must_use]
    pub fn names_as_issuer(&self, issuer: &Self) -> bool {
        self.issuer == issuer.subject
    }

    /// Returns whether both certificates name the same issuer and, where both say so, the same key of it.
    #[must_use]
    pub fn has_issuer_of(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|it| it.extension(AUTHORITY_KEY_ID)?.value(KEY_ID));
        self.issuer == other.issuer && own.zip(others).is_none_or(|(own, others)| own == others)
    }

    /// Returns whether the signature uses an algorithm that rustls accepts, or the same one as that of
    /// `other`.
    #[must_use]
    pub fn has_known_algorithm(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|it| Signed::parse(&it.der).map(|it| it.algorithm));
        let supported = provider().signature_verification_algorithms.all;
        own == others || supported.iter().any(|it| Some(it.signature_alg_id().as_ref()) == own)
    }

    /// Returns whether the key of `issuer` has signed this certificate.
    #[must_use]
    pub fn is_signed_by(&self, issuer: &Self) -> bool {
        self.names_as_issuer(issuer) && issuer.has_signed(&self.der)
    }

    /// Returns whether this certificate's key has signed a certificate or a CRL.
    pub(super) fn has_signed(&self, der: &[u8]) -> bool {
        let verify = || {
            let Signed { data, algorithm, signature } = Signed::parse(der)?;
            let mut parts = Der(&self.public_key).sequence()?;
            let (key_type, key) = (parts.value(SEQUENCE)?, parts.bits()?);
            let supported = provider().signature_verification_algorithms.all.iter();
            supported
                .filter(|it| {
                    it.signature_alg_id().as_ref() == algorithm && it.public_key_alg_id().as_ref() == key_type
                })
                .find_map(|it| it.verify_signature(key, data, signature).ok())
        };
        verify().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    fn self_signed(first_year: i32, last_year: i32) -> CertificateDer<'static> {
        let mut params =
            CertificateParams::new(["DB.example", "::1", "127.0.0.1"].map(String::from)).expect("names");
        (params.not_before, params.not_after) =
            (date_time_ymd(first_year, 2, 3), date_time_ymd(last_year, 4, 5));
        params.self_signed(&KeyPair::generate().expect("entropy")).expect("valid").der().clone()
    }

    #[test]
    fn dates_in_both_encodings_and_names_are_read() {
        for (first, last, start) in
            [(1999, 2049, "1999-02-03"), (2050, 9999, "2050-02-03"), (1950, 2030, "1970-01-01")]
        {
            let certificate = Certificate::parse(self_signed(first, last)).expect("valid");
            let dates = [certificate.not_before, certificate.not_after];
            let dates = dates.map(|it| humantime::format_rfc3339(it).to_string());
            assert_eq!(dates, [format!("{start}T00:00:00Z"), format!("{last}-04-05T00:00:00Z")]);
            assert_eq!(certificate.names(), ["db.example", "::1", "127.0.0.1"]);
        }
    }

    #[test]
    fn a_damaged_certificate_never_panics_and_never_verifies() {
        let der = self_signed(2020, 2090);
        let intact = Certificate::parse(der.clone()).expect("valid");
        assert!(intact.is_signed_by(&intact));
        for at in 0..der.len() {
            assert_eq!(Certificate::parse(der[..at].to_vec().into()), None, "cut at {at}");
            for flipped in [0x01, 0x80] {
                let mut damaged = der.to_vec();
                damaged[at] ^= flipped;
                if let Some(damaged) = Certificate::parse(damaged.into()) {
                    let _ = (damaged.names(), damaged.is_for_servers(), damaged.has_issuer_of(&intact));
                    assert!(!damaged.is_signed_by(&intact), "byte {at}");
                }
            }
        }
    }
}
