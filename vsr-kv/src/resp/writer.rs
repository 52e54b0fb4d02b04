//! Encodes replies. For this server, RESP2 and RESP3 differ only in nulls, maps, sets and verbatim strings.

use crate::store::Reply;
use bytes::{BufMut, BytesMut};

/// The protocol version of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// RESP2, the default for a new connection.
    #[default]
    Resp2,
    /// RESP3, selected with `HELLO 3`.
    Resp3,
}

/// Writes replies in one version of the protocol.
#[derive(Debug)]
pub struct Writer<'a> {
    out: &'a mut BytesMut,
    protocol: Protocol,
}

impl<'a> Writer<'a> {
    /// Creates a writer that appends to `out`.
    pub fn new(out: &'a mut BytesMut, protocol: Protocol) -> Self {
        Self { out, protocol }
    }

    /// Returns the length of the buffer, including what it held before this writer was created.
    pub(crate) fn position(&self) -> usize {
        self.out.len()
    }

    /// Writes a simple string such as `+OK`. `text` must be a single line.
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text);
    }

    /// Writes an error: an upper-case code followed by a message. Unprintable characters become spaces,
    /// because the text may come from a client.
    pub fn error(&mut self, text: &str) {
        self.line(b'-', text);
    }

    fn line(&mut self, mark: u8, text: &str) {
        self.out.put_u8(mark);
        if text.bytes().any(|byte| byte.is_ascii_control()) {
            self.out
                .extend(text.bytes().map(|byte| if byte.is_ascii_control() { b' ' } else { byte }));
        } else {
            self.out.put_slice(text.as_bytes());
        }
        self.out.put_slice(b"\r\n");
    }

    /// Writes an integer.
    pub fn int(&mut self, number: i64) {
        self.out.put_u8(b':');
        if number < 0 {
            self.out.put_u8(b'-');
        }
        self.digits(number.unsigned_abs());
    }

    /// Writes a byte string.
    pub fn bulk(&mut self, bytes: &[u8]) {
        self.out.reserve(bytes.len() + 16);
        self.out.put_u8(b'$');
        self.digits(bytes.len() as u64);
        self.out.put_slice(bytes);
        self.out.put_slice(b"\r\n");
    }

    /// Appends a reply that is already encoded.
    pub fn written(&mut self, reply: &[u8]) {
        self.out.put_slice(reply);
    }

    /// Writes a null in place of a byte string.
    pub fn null(&mut self) {
        self.out.put_slice(match self.protocol {
            Protocol::Resp2 => b"$-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// Writes a null in place of an array.
    pub fn null_array(&mut self) {
        self.out.put_slice(match self.protocol {
            Protocol::Resp2 => b"*-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// Writes the header of an array. The caller writes the elements next.
    pub fn array(&mut self, length: usize) {
        self.out.put_u8(b'*');
        self.digits(length as u64);
    }

    /// Writes the header of a map, or of a flat array in RESP2. The caller writes a key and a value for each
    /// pair next.
    pub fn map(&mut self, pairs: usize) {
        match self.protocol {
            Protocol::Resp2 => self.array(2 * pairs),
            Protocol::Resp3 => {
                self.out.put_u8(b'%');
                self.digits(pairs as u64);
            }
        }
    }

    /// Writes the header of a set, or of an array in RESP2.
    pub fn set(&mut self, length: usize) {
        match self.protocol {
            Protocol::Resp2 => self.array(length),
            Protocol::Resp3 => {
                self.out.put_u8(b'~');
                self.digits(length as u64);
            }
        }
    }

    /// Writes multi-line text for display.
    pub fn verbatim(&mut self, text: &str) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text.as_bytes()),
            Protocol::Resp3 => {
                self.out.put_u8(b'=');
                self.digits(text.len() as u64 + 4);
                self.out.put_slice(b"txt:");
                self.out.put_slice(text.as_bytes());
                self.out.put_slice(b"\r\n");
            }
        }
    }

    fn digits(&mut self, mut number: u64) {
        let mut digits = [0; 20];
        let mut start = digits.len();
        loop {
            start -= 1;
            digits[start] = b'0' + (number % 10) as u8;
            number /= 10;
            if number == 0 {
                break;
            }
        }
        self.out.put_slice(&digits[start..]);
        self.out.put_slice(b"\r\n");
    }

    /// Writes a reply of the store.
    pub(crate) fn reply(&mut self, reply: &Reply) {
        match reply {
            Reply::Ok => self.simple("OK"),
            Reply::Nil => self.null(),
            Reply::Int(number) => self.int(*number),
            Reply::Bulk(bytes) => self.bulk(bytes),
            Reply::Array(values) => {
                self.array(values.len());
                for value in values {
                    match value {
                        None => self.null(),
                        Some(bytes) => self.bulk(bytes),
                    }
                }
            }
            Reply::Type(kind) => self.simple(kind.name()),
            Reply::Scanned { cursor, keys } => {
                self.array(2);
                self.bulk(cursor.to_string().as_bytes());
                self.array(keys.len());
                keys.iter().for_each(|key| self.bulk(key));
            }
            Reply::Many(replies) => {
                self.array(replies.len());
                replies.iter().for_each(|reply| self.reply(reply));
            }
            Reply::Aborted => self.null_array(),
            Reply::Error(error) => self.error(&error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(protocol: Protocol, write: impl FnOnce(&mut Writer<'_>)) -> String {
        let mut out = BytesMut::new();
        write(&mut Writer::new(&mut out, protocol));
        String::from_utf8_lossy(&out).into_owned()
    }

    #[test]
    fn replies_of_both_versions() {
        let all = |w: &mut Writer<'_>| {
            w.simple("OK");
            w.error("ERR a\r\nb");
            w.int(0);
            w.int(i64::MIN);
            w.bulk(b"ab");
            w.null();
            w.null_array();
            w.array(0);
            w.map(1);
            w.set(2);
            w.verbatim("x");
        };
        let common = "+OK\r\n-ERR a  b\r\n:0\r\n:-9223372036854775808\r\n$2\r\nab\r\n";
        assert_eq!(
            written(Protocol::Resp2, all),
            format!("{common}$-1\r\n*-1\r\n*0\r\n*2\r\n*2\r\n$1\r\nx\r\n")
        );
        assert_eq!(
            written(Protocol::Resp3, all),
            format!("{common}_\r\n_\r\n*0\r\n%1\r\n~2\r\n=5\r\ntxt:x\r\n")
        );
    }
}
