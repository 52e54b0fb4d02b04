//! The keys that encrypt an archive.

use super::error::{ArchiveError, Result};
use ring::{
    aead::{CHACHA20_POLY1305, LessSafeKey, UnboundKey},
    hmac,
};
use std::{fmt, sync::Arc};

/// A key is used without stretching, so it must not be a password.
const KEY_CHARS_MIN: usize = 32;

/// Stands for objects that are not encrypted, in names and in a key file.
const NONE: &str = "none";

/// Identifies a key without revealing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyId(Option<u32>);

impl KeyId {
    /// That of objects that are not encrypted.
    pub const NONE: Self = Self(None);

    pub(super) fn parse(text: &str) -> Option<Self> {
        if text == NONE {
            return Some(Self::NONE);
        }
        u32::from_str_radix(text, 16).ok().map(|id| Self(Some(id)))
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(id) => write!(f, "{id:08x}"),
            None => f.write_str(NONE),
        }
    }
}

pub(super) struct Key {
    pub(super) id: KeyId,
    pub(super) cipher: Option<LessSafeKey>,
}

impl Key {
    const NONE: Self = Self { id: KeyId::NONE, cipher: None };

    fn derived_from(secret: &str) -> Self {
        let secret = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        let id = hmac::sign(&secret, b"vsr archive key id");
        let id = id.as_ref().first_chunk().expect("a tag has 32 bytes");

        let key = hmac::sign(&secret, b"vsr archive key");
        let key = UnboundKey::new(&CHACHA20_POLY1305, key.as_ref()).expect("a tag has 32 bytes");
        Self { id: KeyId(Some(u32::from_be_bytes(*id))), cipher: Some(LessSafeKey::new(key)) }
    }
}

/// The first key encrypts, and each of them decrypts. By default nothing is encrypted.
#[derive(Clone)]
pub struct Keys(Arc<[Key]>);

impl Default for Keys {
    fn default() -> Self {
        Self(Arc::new([Key::NONE]))
    }
}

impl Keys {
    /// Parses a file with one key in each line.
    ///
    /// # Errors
    /// Says what is wrong with the file, without quoting it.
    pub fn parse(file: &[u8]) -> Result<Self, String> {
        const ADVICE: &str = "create a key with `openssl rand -hex 32`";

        let is_text = |text: &&str| !text.contains('\0');
        let Some(text) = str::from_utf8(file).ok().filter(is_text) else {
            return Err(format!("it is binary or UTF-16, but must be UTF-8 text: {ADVICE}"));
        };

        let mut keys = Vec::new();
        for (line, number) in text.replace("\r\n", "\n").split(['\n', '\r']).zip(1..) {
            // Each of several files that were joined may have a byte order mark.
            let line = line.trim_start_matches('\u{feff}').trim();
            match line {
                _ if line.is_empty() || line.starts_with('#') => {}
                NONE => keys.push(Key::NONE),
                _ if line.len() < KEY_CHARS_MIN || line.contains(char::is_whitespace) => {
                    return Err(format!(
                        "line {number} is no key, which has at least {KEY_CHARS_MIN} characters and no spaces: {ADVICE}"
                    ));
                }
                _ => keys.push(Key::derived_from(line)),
            }
        }

        if keys.is_empty() {
            return Err(format!("it has no key: {ADVICE}"));
        }
        Ok(Self(keys.into()))
    }

    /// Returns their ids, in the order of the file.
    pub fn ids(&self) -> impl Iterator<Item = KeyId> {
        self.0.iter().map(|key| key.id)
    }

    pub(super) fn current(&self) -> &Key {
        &self.0[0]
    }

    /// Even unencrypted objects are read only on request, because an intruder could write them.
    pub(super) fn get(&self, id: KeyId) -> Result<&Key> {
        self.0.iter().find(|key| key.id == id).ok_or_else(|| {
            ArchiveError::refused(match (id, self.current().id) {
                (KeyId::NONE, _) => format!(
                    "the archive has objects that are not encrypted, but --archive-key-file is set: to accept them, \
                     add the line {NONE:?} at the end of that file"
                ),
                (_, KeyId::NONE) => format!(
                    "the archive is encrypted with the key {id}: give its file with --archive-key-file"
                ),
                (_, own) => format!(
                    "the archive is encrypted with the key {id}, which --archive-key-file lacks (its first key is \
                     {own}): add the missing key as a further line. If it is lost, so is that part of the archive, \
                     and the servers need a new path in --archive"
                ),
            })
        })
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.ids()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: &str = "5f1c0d9e8b7a69584736251403f2e1d0c1b2a39485766758493a2b1c0d9e8f70";
    const SECOND: &str = "q83vEjRWeJCrze8SNFZ4kKvN7xI0VniQq83vEjRWeJA=";

    fn ids(file: &str) -> Vec<KeyId> {
        Keys::parse(file.as_bytes()).unwrap().ids().collect()
    }

    #[test]
    fn the_way_in_which_a_file_was_saved_does_not_change_its_keys() {
        let expected = [FIRST, SECOND].map(|secret| Key::derived_from(secret).id);
        assert_ne!(expected[0], expected[1]);

        for file in [
            format!("{FIRST}\n{SECOND}"),
            format!("{FIRST}\r\n{SECOND}\r\n"),
            format!("{FIRST}\r{SECOND}\r"),
            format!("\u{feff}{FIRST}\r\n\u{feff}{SECOND}\r\n"),
            format!("\u{feff}# since May\n  {FIRST}\t\n\n{SECOND} \n\n"),
        ] {
            assert_eq!(ids(&file), expected, "{file:?}");
        }
        assert_eq!(ids(&format!("{FIRST}\r\nnone\r\n")), [expected[0], KeyId::NONE]);
    }

    #[test]
    fn utf_16_is_refused_with_or_without_its_mark() {
        for text in [format!("\u{feff}{FIRST}\r\n"), FIRST.into()] {
            for encode in [u16::to_le_bytes, u16::to_be_bytes] {
                let file: Vec<u8> = text.encode_utf16().flat_map(encode).collect();
                assert!(Keys::parse(&file).unwrap_err().contains("UTF-16, but must be UTF-8"));
            }
        }
    }

    #[test]
    fn an_error_numbers_the_line_as_an_editor_does_and_does_not_quote_it() {
        for (first_end, second_end) in
            [("\n", "\n"), ("\r\n", "\r\n"), ("\r", "\r"), ("\n", "\r\n")]
        {
            for wrong in ["hunter2".into(), format!("{SECOND} # hunter2")] {
                let file = format!("# keys{first_end}{FIRST}{second_end}{wrong}{second_end}");
                let error = Keys::parse(file.as_bytes()).unwrap_err();
                assert!(error.starts_with("line 3 is no key"), "{file:?}: {error}");
                assert!(!error.contains("hunter2"));
            }
        }
    }

    #[test]
    fn a_file_without_a_key_does_not_turn_encryption_off() {
        for file in ["", "\u{feff}\r\n", "# the key\n"] {
            assert!(Keys::parse(file.as_bytes()).unwrap_err().starts_with("it has no key"));
        }
    }

    #[test]
    fn objects_that_are_not_encrypted_are_read_only_on_request() {
        let keys = Keys::parse(FIRST.as_bytes()).unwrap();
        let error = keys.get(KeyId::NONE).err().unwrap();
        assert!(error.to_string().contains("add the line \"none\""));

        let keys = Keys::parse(format!("{FIRST}\nnone").as_bytes()).unwrap();
        assert!(keys.get(KeyId::NONE).is_ok() && keys.current().cipher.is_some());
    }
}
