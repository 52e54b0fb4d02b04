//! Decides whether a call with a used idempotency key repeats the first one.
//!
//! The key is stored with a fingerprint of the message as the primary has decoded it. Bytes would not do,
//! because sets and maps have no fixed order, and a later binary adds fields.

use crate::{
    actors::model::{
        Failure,
        summary::{Names, Rules, Summary},
        value::{decode, encode},
    },
    util::mix,
};
use serde::{Serialize, de::DeserializeOwned};

/// At most this many added fields are recognised. Every combination of them is tried.
const ADDED_FIELDS_MAX: usize = 8;

/// A set of two elements has the same order this many times with a probability of 2^-24.
const SHUFFLE_ATTEMPTS: usize = 24;

#[derive(Clone, Copy, PartialEq)]
struct Fingerprint {
    content: u32,
    /// The content, as if every list were a set.
    any_order: u16,
    /// The names of the fields, including empty ones.
    names: u16,
}

impl Fingerprint {
    fn of(message: &impl Serialize, ignored: &[u64]) -> Result<Self, Failure> {
        let summary = |any_order| {
            Summary::with(message, Rules { is_exact: true, any_order, ignored, seen: None })
        };
        let ordered = summary(false)?;
        let unordered = summary(true)?;

        Ok(Self {
            content: mix(ordered.hash) as u32,
            any_order: mix(unordered.hash) as u16,
            names: ordered.names,
        })
    }

    fn of_encoded<M: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<Self> {
        let message: M = decode(bytes).ok()?;
        Self::of(&message, &[]).ok()
    }

    fn pack(self) -> u64 {
        u64::from(self.content) << 32 | u64::from(self.any_order) << 16 | u64::from(self.names)
    }

    fn unpack(packed: u64) -> Self {
        Self {
            content: (packed >> 32) as u32,
            any_order: (packed >> 16) as u16,
            names: packed as u16,
        }
    }
}

/// Returns the fingerprint of a message, and whether it repeats the one with the fingerprint `first`.
pub(in crate::actors) fn compare<M: Serialize + DeserializeOwned>(
    bytes: &[u8],
    first: Option<u64>,
) -> Result<(u64, bool), Failure> {
    let message: M = decode(bytes).map_err(|error| Failure::unencodable::<M>(error.why))?;
    let own = Fingerprint::of(&message, &[])?;
    let Some(first) = first.map(Fingerprint::unpack) else { return Ok((own.pack(), false)) };

    // serde hides a set inside a tagged or flattened enum, but its order changes with each decoding.
    let shuffles =
        || (0..SHUFFLE_ATTEMPTS).any(|_| Fingerprint::of_encoded::<M>(bytes) != Some(own));
    let matches = |candidate: Fingerprint| {
        candidate.content == first.content || (candidate.any_order == first.any_order && shuffles())
    };
    if matches(own) || own.names == first.names {
        return Ok((own.pack(), matches(own)));
    }

    // The type has gained fields since. Empty ones do not count, but a default such as a variant does.
    let defaults = fields_with_defaults(&message, own)?;
    let is_repeat = (1..1_usize << defaults.len()).any(|subset| {
        // Each bit of `subset` stands for one field.
        let chosen = defaults.iter().enumerate().filter(|(index, _)| (subset >> index) & 1 == 1);
        let ignored: Vec<_> = chosen.map(|(_, field)| *field).collect();
        Fingerprint::of(&message, &ignored).is_ok_and(matches)
    });
    Ok((own.pack(), is_repeat))
}

/// Returns the checksums of the names of fields that have their default values. Without such a
/// field, the message still decodes to its `own` fingerprint.
fn fields_with_defaults<M: Serialize + DeserializeOwned>(
    message: &M,
    own: Fingerprint,
) -> Result<Vec<u64>, Failure> {
    let mut encoded = Vec::new();
    encode(message, &mut encoded)?;

    let has_default = |field: &u64| {
        Fingerprint::of_encoded::<M>(&without_field(&encoded, *field))
            .is_some_and(|reduced| reduced.any_order == own.any_order)
    };
    Ok(Names::of(message)?
        .set_fields
        .into_iter()
        .filter(has_default)
        .take(ADDED_FIELDS_MAX)
        .collect())
}

/// Changes the name with this checksum in an encoded value, so that the type uses the field's default.
fn without_field(encoded: &[u8], field: u64) -> Vec<u8> {
    let mut bytes = encoded.to_vec();
    for start in 1..encoded.len() {
        // The two ways in which MessagePack gives the length of a short string.
        let length = match encoded[..start] {
            [.., 0xd9, length @ 32..=0xff] => length,
            [.., marker @ 0xa1..=0xbf] => marker & 0x1f,
            _ => continue,
        };
        let name = start..start + usize::from(length);
        if encoded.get(name.clone()).is_some_and(|name| vsr_core::checksum(name) == field) {
            bytes[name].fill(b'?');
        }
    }
    bytes
}
