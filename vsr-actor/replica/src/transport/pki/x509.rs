//! The fields of a certificate that rustls does not expose.
//!
//! This module only ever adds checks: rustls still verifies every handshake. The crate `der` decodes the
//! structure. Names, serial numbers and flags stay raw bytes, because rustls accepts some that RFC 5280 forbids.

use super::provider;
use der::{
    Decode, Reader, SliceReader, Tag, TagNumber, Tagged,
    asn1::{AnyRef, BitStringRef},
};
use humantime_serde::re::humantime;
use std::{
    iter,
    net::IpAddr,
    time::{SystemTime, UNIX_EPOCH},
};
use tokio_rustls::rustls::pki_types::CertificateDer;

const VERSION: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(0) };
const EXTENSIONS: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(3) };
const KEY_ID: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber(0) };
const DNS_NAME: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber(2) };
const IP_ADDRESS: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber(7) };

const SUBJECT_ALT_NAME: &[u8] = &[0x55, 0x1d, 17];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
const AUTHORITY_KEY_ID: &[u8] = &[0x55, 0x1d, 35];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 37];
const SERVER_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 1];

/// Reads the content of the next value, only if it has this tag.
fn read_if<'a>(reader: &mut SliceReader<'a>, tag: Tag) -> Option<&'a [u8]> {
    if Tag::peek(reader) != Ok(tag) {
        return None;
    }
    AnyRef::decode(reader).ok().map(AnyRef::value)
}

/// Returns a reader for the fields of the sequence at the start of `encoded`.
fn fields_of(encoded: &[u8]) -> Option<SliceReader<'_>> {
    let mut reader = SliceReader::new(encoded).ok()?;
    SliceReader::new(read_if(&mut reader, Tag::Sequence)?).ok()
}

/// Returns the remaining values, up to the first malformed one.
fn values(mut reader: SliceReader<'_>) -> impl Iterator<Item = AnyRef<'_>> {
    iter::from_fn(move || reader.decode().ok())
}

/// Reads a time. One before 1970, which the time types of `der` refuse, counts as the epoch.
fn read_time(reader: &mut SliceReader<'_>) -> Option<SystemTime> {
    let time = AnyRef::decode(reader).ok()?;
    let digits = str::from_utf8(time.value()).ok()?;
    let century = match time.tag() {
        Tag::UtcTime if digits < "50" => "20",
        Tag::UtcTime => "19",
        Tag::GeneralizedTime => "",
        _ => return None,
    };

    let text = format!("{century}{digits}");
    let year = text.get(0..4)?;
    if year < "1970" {
        return Some(UNIX_EPOCH);
    }

    let date = format!("{year}-{}-{}", text.get(4..6)?, text.get(6..8)?);
    let time_of_day = format!("{}:{}:{}", text.get(8..10)?, text.get(10..12)?, text.get(12..15)?);
    humantime::parse_rfc3339(&format!("{date}T{time_of_day}")).ok()
}

/// Returns an alternative name as text, if it is a DNS name or an IP address.
fn host_name(name: AnyRef<'_>) -> Option<String> {
    let bytes = name.value();
    match name.tag() {
        DNS_NAME => Some(String::from_utf8_lossy(bytes).to_ascii_lowercase()),
        IP_ADDRESS if bytes.len() == 4 => {
            Some(IpAddr::from(<[u8; 4]>::try_from(bytes).ok()?).to_string())
        }
        IP_ADDRESS => Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_string()),
        _ => None,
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
        let mut fields = fields_of(der)?;
        Some(Self {
            data: fields.tlv_bytes().ok()?,
            algorithm: read_if(&mut fields, Tag::Sequence)?,
            signature: BitStringRef::decode(&mut fields).ok()?.as_bytes()?,
        })
    }

    fn verify(&self, public_key: &[u8]) -> Option<()> {
        let mut fields = fields_of(public_key)?;
        let key_type = read_if(&mut fields, Tag::Sequence)?;
        let key = BitStringRef::decode(&mut fields).ok()?.as_bytes()?;

        let supported = provider().signature_verification_algorithms.all.iter();
        supported
            .filter(|algorithm| algorithm.signature_alg_id().as_ref() == self.algorithm)
            .filter(|algorithm| algorithm.public_key_alg_id().as_ref() == key_type)
            .find_map(|algorithm| algorithm.verify_signature(key, self.data, self.signature).ok())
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
        let mut fields = fields_of(Signed::parse(&der)?.data)?;
        let _optional_version = read_if(&mut fields, VERSION);
        let serial = read_if(&mut fields, Tag::Integer)?.to_vec();
        let _algorithm = read_if(&mut fields, Tag::Sequence)?;
        let issuer = read_if(&mut fields, Tag::Sequence)?.to_vec();

        let mut validity = fields_of(fields.tlv_bytes().ok()?)?;
        let not_before = read_time(&mut validity)?;
        let not_after = read_time(&mut validity)?;

        let subject = read_if(&mut fields, Tag::Sequence)?.to_vec();
        let public_key = fields.tlv_bytes().ok()?.to_vec();
        let _key_fields = fields_of(&public_key)?;

        let extensions = match values(fields).find(|field| field.tag() == EXTENSIONS) {
            Some(field) => {
                read_if(&mut SliceReader::new(field.value()).ok()?, Tag::Sequence)?.to_vec()
            }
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
    fn extension(&self, id: &[u8]) -> Option<SliceReader<'_>> {
        values(SliceReader::new(&self.extensions).ok()?).find_map(|extension| {
            let mut fields = SliceReader::new(extension.value()).ok()?;
            if read_if(&mut fields, Tag::ObjectIdentifier)? != id {
                return None;
            }

            let _optional_critical_flag = read_if(&mut fields, Tag::Boolean);
            fields_of(read_if(&mut fields, Tag::OctetString)?)
        })
    }

    fn issuer_key_id(&self) -> Option<&[u8]> {
        read_if(&mut self.extension(AUTHORITY_KEY_ID)?, KEY_ID)
    }

    fn signature_algorithm(&self) -> Option<&[u8]> {
        Some(Signed::parse(&self.der)?.algorithm)
    }

    /// Returns the DNS names, in lower case, and the IP addresses that the certificate is for.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.extension(SUBJECT_ALT_NAME)
            .into_iter()
            .flat_map(values)
            .filter_map(host_name)
            .collect()
    }

    /// Returns whether the certificate has `CA:TRUE`.
    #[must_use]
    pub fn is_authority(&self) -> bool {
        self.extension(BASIC_CONSTRAINTS)
            .and_then(|mut fields| read_if(&mut fields, Tag::Boolean))
            .is_some_and(|flag| flag != [0])
    }

    /// Returns whether the extended key usage allows use by a server.
    #[must_use]
    pub fn is_for_servers(&self) -> bool {
        self.extension(EXTENDED_KEY_USAGE)
            .is_none_or(|usages| values(usages).any(|usage| usage.value() == SERVER_AUTH))
    }

    /// Returns whether this certificate names `issuer` as its issuer. The signature is not checked.
    #[must_use]
    pub fn names_as_issuer(&self, issuer: &Self) -> bool {
        self.issuer == issuer.subject
    }

    /// Returns whether both certificates name the same issuer and, where both say so, the same key of it.
    #[must_use]
    pub fn has_issuer_of(&self, other: &Self) -> bool {
        let key_ids = self.issuer_key_id().zip(other.issuer_key_id());
        self.issuer == other.issuer && key_ids.is_none_or(|(own, others)| own == others)
    }

    /// Returns whether the signature uses an algorithm that rustls accepts, or the same one as that of
    /// `other`.
    #[must_use]
    pub fn has_known_algorithm(&self, other: &Self) -> bool {
        let own = self.signature_algorithm();
        let supported = provider().signature_verification_algorithms.all;
        own == other.signature_algorithm()
            || supported.iter().any(|algorithm| Some(algorithm.signature_alg_id().as_ref()) == own)
    }

    /// Returns whether the key of `issuer` has signed this certificate.
    #[must_use]
    pub fn is_signed_by(&self, issuer: &Self) -> bool {
        self.names_as_issuer(issuer) && issuer.has_signed(&self.der)
    }

    /// Returns whether this certificate's key has signed a certificate or a CRL.
    pub(super) fn has_signed(&self, der: &[u8]) -> bool {
        Signed::parse(der).and_then(|signed| signed.verify(&self.public_key)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    fn self_signed(first_year: i32, last_year: i32) -> CertificateDer<'static> {
        let mut params =
            CertificateParams::new(["DB.example", "::1", "127.0.0.1"].map(String::from))
                .expect("names");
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
            let dates = dates.map(|date| humantime::format_rfc3339(date).to_string());
            assert_eq!(dates, [format!("{start}T00:00:00Z"), format!("{last}-04-05T00:00:00Z")]);
            assert_eq!(certificate.names(), ["db.example", "::1", "127.0.0.1"]);
        }
    }

    #[test]
    fn a_serial_number_may_be_longer_than_the_standard_allows() {
        let mut params = CertificateParams::default();
        params.serial_number = Some(vec![1; 32].into());
        let signed = params.self_signed(&KeyPair::generate().expect("entropy")).expect("valid");

        let certificate = Certificate::parse(signed.der().clone()).expect("valid");
        assert_eq!(certificate.serial, [1; 32]);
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
                    let _ =
                        (damaged.names(), damaged.is_for_servers(), damaged.has_issuer_of(&intact));
                    assert!(!damaged.is_signed_by(&intact), "byte {at}");
                }
            }
        }
    }
}
