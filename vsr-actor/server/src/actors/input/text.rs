//! Reads the characters of a file as editors and shells save it, and counts its lines.
//!
//! The usual decoders replace what they cannot decode, which would silently change a key.

use std::io::{self, BufRead, BufReader, Bytes, Read};

const NOT_UTF_8: &str = "this is not UTF-8 or UTF-16 text: save the file as UTF-8, uncompressed";
const NOT_UTF_16: &str = "this is not valid UTF-16: save the file as UTF-8";

#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    Utf16(fn([u8; 2]) -> u16),
}

pub(super) struct Text {
    bytes: Bytes<Box<dyn BufRead>>,
    encoding: Encoding,
    peeked: Option<char>,
    follows_return: bool,
    /// The line of the next character.
    pub(super) line: u64,
}

impl Text {
    pub(super) fn new(mut from: impl Read + 'static) -> io::Result<Self> {
        let mut start = Vec::new();
        from.by_ref().take(2).read_to_end(&mut start)?;

        // Without a byte order mark, UTF-16 shows in the zero byte of its first character.
        let encoding = match start[..] {
            [0xff, 0xfe] | [_, 0] => Encoding::Utf16(u16::from_le_bytes),
            [0xfe, 0xff] | [0, _] => Encoding::Utf16(u16::from_be_bytes),
            _ => Encoding::Utf8,
        };
        let whole: Box<dyn BufRead> = Box::new(BufReader::new(io::Cursor::new(start).chain(from)));
        Ok(Self { bytes: whole.bytes(), encoding, peeked: None, follows_return: false, line: 1 })
    }

    /// Any kind of line ending is one `\n`.
    pub(super) fn peek(&mut self) -> Result<Option<char>, String> {
        while self.peeked.is_none() {
            let Some(letter) = self.decode()? else { return Ok(None) };
            self.peeked = match letter {
                '\n' if self.follows_return => None,
                '\r' => Some('\n'),
                '\0' => return Err(NOT_UTF_8.into()),
                other => Some(other),
            };
            self.follows_return = letter == '\r';
        }
        Ok(self.peeked)
    }

    pub(super) fn take(&mut self) -> Result<Option<char>, String> {
        self.line += u64::from(self.peek()? == Some('\n'));
        Ok(self.peeked.take())
    }

    fn decode(&mut self) -> Result<Option<char>, String> {
        let Some(first) = self.byte()? else { return Ok(None) };
        match self.encoding {
            Encoding::Utf8 if first.is_ascii() => Ok(Some(first.into())),
            Encoding::Utf8 => self.rest_of_utf_8(first).map(Some),
            Encoding::Utf16(unit) => self.rest_of_utf_16(first, unit).map(Some),
        }
    }

    fn rest_of_utf_8(&mut self, first: u8) -> Result<char, String> {
        let mut bytes = [first; 4];
        let bytes = bytes.get_mut(..first.leading_ones() as usize).ok_or(NOT_UTF_8)?;
        for byte in &mut bytes[1..] {
            *byte = self.byte()?.ok_or(NOT_UTF_8)?;
        }
        Ok(str::from_utf8(bytes).ok().and_then(|text| text.chars().next()).ok_or(NOT_UTF_8)?)
    }

    fn rest_of_utf_16(&mut self, first: u8, unit: fn([u8; 2]) -> u16) -> Result<char, String> {
        let mut byte = || self.byte()?.ok_or_else(|| NOT_UTF_16.to_owned());
        let high = unit([first, byte()?]);
        if let Some(letter) = char::from_u32(high.into()) {
            return Ok(letter);
        }

        let low = unit([byte()?, byte()?]);
        Ok(char::decode_utf16([high, low]).next().and_then(Result::ok).ok_or(NOT_UTF_16)?)
    }

    fn byte(&mut self) -> Result<Option<u8>, String> {
        self.bytes.next().transpose().map_err(|error| format!("it cannot be read: {error}"))
    }
}
