//! The bytes of an object: compressed, perhaps encrypted, and bound to its name.

use super::{
    error::{ArchiveError, Result},
    keys::{KeyId, Keys},
};
use bytes::Bytes;
use ring::{
    aead::{Aad, NONCE_LEN, Nonce},
    rand::{SecureRandom as _, SystemRandom},
};
use vsr_core::checksum;

/// The most that an object holds, before or after compression. The tail has no room for a larger entry.
pub(super) const OBJECT_BYTES_MAX: usize = 272 << 20;

const MAGIC: [u8; 4] = *b"VSRa";
const FORMAT: u8 = 1;
const LZ4: u8 = 1;
const NO_CIPHER: u8 = 0;
const CHACHA20_POLY1305: u8 = 1;

/// A byte of an LZ4 block stands for at most this many.
const LZ4_RATIO_MAX: usize = 255;

/// Returns the object for `content`, under the first of the keys.
#[must_use]
pub fn seal(keys: &Keys, name: &str, content: &[u8]) -> Bytes {
    let mut body = lz4_flex::block::compress_prepend_size(content);
    let Some(cipher) = &keys.current().cipher else {
        let sum = sum_of(name, &body);
        return [&MAGIC[..], &[FORMAT, LZ4, NO_CIPHER], &sum, &body].concat().into();
    };

    let mut nonce = [0; NONCE_LEN];
    SystemRandom::new().fill(&mut nonce).expect("the system has random numbers");
    let unique = Nonce::assume_unique_for_key(nonce);
    let tag = cipher.seal_in_place_separate_tag(unique, Aad::from(name), &mut body);
    let tag = tag.expect("an object is far below the cipher's limit");
    [&MAGIC[..], &[FORMAT, LZ4, CHACHA20_POLY1305], &nonce, &body, tag.as_ref()].concat().into()
}

/// Returns the content of an object whose name has the key `id`.
///
/// # Errors
/// The key is missing, or the object is damaged or of a later format.
pub fn unseal(keys: &Keys, id: KeyId, name: &str, object: Bytes) -> Result<Bytes> {
    let key = keys.get(id)?;
    let damaged = |fault| ArchiveError::damaged(name, fault);
    let mut object = Vec::from(object);

    let (head, rest) = object.split_first_chunk_mut::<7>().ok_or(damaged("is truncated"))?;
    let cipher = if key.cipher.is_some() { CHACHA20_POLY1305 } else { NO_CIPHER };
    match head.strip_prefix(&MAGIC) {
        Some([FORMAT, LZ4, found]) if *found == cipher => {}
        Some([format, ..]) if *format > FORMAT => {
            return Err(damaged(
                "has a format that this binary does not know, and may need a newer one",
            ));
        }
        _ => return Err(damaged("has no valid header")),
    }

    let body = match &key.cipher {
        Some(cipher) => rest.split_first_chunk_mut().and_then(|(nonce, body)| {
            let nonce = Nonce::assume_unique_for_key(*nonce);
            cipher.open_in_place(nonce, Aad::from(name), body).ok().map(|body| &*body)
        }),
        None => rest
            .split_first_chunk()
            .and_then(|(sum, body)| (*sum == sum_of(name, body)).then_some(body)),
    };
    let body = body.ok_or(damaged("does not match its checksum"))?;
    decompress(body).ok_or(damaged("cannot be decompressed"))
}

/// It covers the name, so that no object can stand in for another.
fn sum_of(name: &str, body: &[u8]) -> [u8; 8] {
    (checksum(name.as_bytes()) ^ checksum(body)).to_le_bytes()
}

fn decompress(body: &[u8]) -> Option<Bytes> {
    let (length, block) = lz4_flex::block::uncompressed_size(body).ok()?;
    if length > OBJECT_BYTES_MAX.min(block.len().saturating_mul(LZ4_RATIO_MAX)) {
        return None;
    }

    let content = lz4_flex::block::decompress(block, length).ok()?;
    (content.len() == length).then(|| content.into())
}
