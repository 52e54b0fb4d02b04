//! An incremental parser for requests, which may arrive in chunks of any size.

use super::inline;
use bytes::{Buf, Bytes, BytesMut};
use std::ops::Range;

/// The size limits for one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum length of an argument.
    pub bulk_bytes_max: usize,
    /// The maximum number of arguments, including the command name.
    pub arguments_max: usize,
    /// The maximum total length of the arguments.
    pub request_bytes_max: usize,
    /// The maximum length of an inline request.
    pub inline_bytes_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            bulk_bytes_max: crate::store::VALUE_BYTES_MAX,
            // A replica processes all arguments of a request without yielding.
            arguments_max: 256 << 10,
            request_bytes_max: 4 << 20,
            inline_bytes_max: 64 << 10,
        }
    }
}

impl Limits {
    /// Returns the stricter limits for a client that has not authenticated.
    #[must_use]
    pub fn of_strangers(self) -> Self {
        Self {
            bulk_bytes_max: self.bulk_bytes_max.min(16 << 10),
            arguments_max: self.arguments_max.min(10),
            request_bytes_max: self.request_bytes_max.min(20 << 10),
            inline_bytes_max: self.inline_bytes_max.min(20 << 10),
        }
    }
}

/// Malformed input. The connection must be closed, because the start of the next request is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// The argument count is not a number, or exceeds the limit.
    #[error("ERR Protocol error: invalid multibulk length")]
    ArgumentCount,
    /// An argument does not start with `$`.
    #[error("ERR Protocol error: expected '$', got '{}'", got.escape_ascii())]
    ExpectedBulk {
        /// The byte that was found instead.
        got: u8,
    },
    /// The length of an argument is not a number, or exceeds the limit.
    #[error("ERR Protocol error: invalid bulk length")]
    BulkLength,
    /// An argument is longer than its declared length.
    #[error("ERR Protocol error: expected the end of an argument")]
    BulkEnd,
    /// The total length of the arguments exceeds the limit.
    #[error(
        "ERR Protocol error: too big request, the arguments have more than {max} bytes together"
    )]
    RequestTooBig {
        /// The limit, in bytes.
        max: usize,
    },
    /// An inline request exceeds the limit.
    #[error("ERR Protocol error: too big inline request")]
    InlineTooBig,
    /// An inline request has an unclosed quote.
    #[error("ERR Protocol error: unbalanced quotes in request")]
    Quotes,
}

/// A request that exceeds a limit. It was read to its end and discarded, so the connection remains usable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TooLarge {
    #[error(
        "ERR string exceeds maximum allowed size (proto-max-bulk-len): an argument has {bytes} bytes, and the limit is {max}"
    )]
    Argument { bytes: usize, max: usize },
    #[error("ERR the request has {count} arguments, and the limit is {max}: send smaller requests")]
    Arguments { count: usize, max: usize },
    #[error("ERR the arguments of the request exceed {max} bytes in total: send smaller requests")]
    Request { max: usize },
}

impl From<TooLarge> for ProtocolError {
    fn from(too_large: TooLarge) -> Self {
        match too_large {
            TooLarge::Argument { .. } => Self::BulkLength,
            TooLarge::Arguments { .. } => Self::ArgumentCount,
            TooLarge::Request { max } => Self::RequestTooBig { max },
        }
    }
}

/// A parsed request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Request {
    /// At least one word.
    Words(Vec<Bytes>),
    TooLarge(TooLarge),
}

/// As in Redis, a longer declared length closes the connection, because discarding the argument would take
/// too long.
const SKIPPED_BULK_BYTES_MAX: usize = 512 << 20;

/// The unread remainder of a request that is being discarded.
#[derive(Debug)]
struct Skipped {
    reason: TooLarge,
    arguments: usize,
    /// The remaining bytes of the current argument, including its line ending.
    bytes: usize,
}

/// The longest line with a count or length: a sign, 19 digits, the line ending, and some slack.
const COUNT_LINE_BYTES_MAX: usize = 32;
/// Memory for an argument up to this length is reserved at once. For a longer one it grows as the bytes
/// arrive.
const RESERVE_BYTES_MAX: usize = 64 << 10;
/// Capacity for this many arguments is kept for the next request.
const ARGUMENTS_KEPT: usize = 1024;

/// Splits requests off a buffer. It keeps its position, so a request that arrives in many chunks is scanned
/// only once.
#[derive(Debug)]
pub struct Parser {
    limits: Limits,
    /// Arguments still to come of the request at the start of the buffer; `None` between requests.
    missing: Option<usize>,
    /// The ranges of its complete arguments, relative to the start of the buffer.
    arguments: Vec<Range<usize>>,
    /// Bytes of the buffer that were read already.
    read: usize,
    /// The total length of the arguments, without length prefixes and line endings.
    bytes: usize,
    /// Length of the argument whose bytes come next.
    bulk: Option<usize>,
    /// Whether an oversized request is discarded instead of ending the stream with an error.
    skips: bool,
    skipped: Option<Skipped>,
}

impl Parser {
    /// Creates a parser for a new stream.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            missing: None,
            arguments: Vec::new(),
            read: 0,
            bytes: 0,
            bulk: None,
            skips: false,
            skipped: None,
        }
    }

    /// Changes the limits for all input that has not been parsed yet.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// Returns the memory that the parser holds for an incomplete request.
    pub(crate) fn held_bytes(&self) -> usize {
        self.arguments.capacity() * size_of::<Range<usize>>()
    }

    /// Removes the next request from the start of `buffer` and returns its words, at least one, which share
    /// the buffer's memory. Returns `None` if the request is incomplete; call again with the same buffer when
    /// more bytes have arrived.
    ///
    /// # Errors
    /// Returns an error if the input is malformed or exceeds a limit. The rest of the stream cannot be
    /// parsed.
    pub fn next(&mut self, buffer: &mut BytesMut) -> Result<Option<Vec<Bytes>>, ProtocolError> {
        self.skips = false;
        match self.take(buffer)? {
            Some(Request::Words(words)) => Ok(Some(words)),
            Some(Request::TooLarge(too_large)) => Err(too_large.into()),
            None => Ok(None),
        }
    }

    /// Like `next`, but discards an oversized request and continues after it.
    pub(crate) fn next_or_too_large(
        &mut self,
        buffer: &mut BytesMut,
    ) -> Result<Option<Request>, ProtocolError> {
        self.skips = true;
        self.take(buffer)
    }

    fn take(&mut self, buffer: &mut BytesMut) -> Result<Option<Request>, ProtocolError> {
        loop {
            let request = match self.missing {
                _ if self.skipped.is_some() => {
                    return Ok(self.skip(buffer)?.map(Request::TooLarge));
                }
                Some(missing) => self.arguments(missing, buffer)?,
                None if buffer.is_empty() => return Ok(None),
                None if buffer[0] == b'*' => {
                    let Some(line) = self.count_line(buffer, ProtocolError::ArgumentCount)? else {
                        return Ok(None);
                    };
                    let count = parse_count(&buffer[line])
                        .filter(|count| *count <= i32::MAX.into())
                        .ok_or(ProtocolError::ArgumentCount)?;
                    let (count, max) =
                        (usize::try_from(count).unwrap_or(0), self.limits.arguments_max);
                    if count > max {
                        self.refuse(TooLarge::Arguments { count, max }, count, 0, buffer)?;
                    } else {
                        self.missing = Some(count);
                    }
                    continue;
                }
                None => self.inline(buffer)?,
            };
            match request {
                Some(request) if request.is_empty() => {}
                None if self.skipped.is_some() => {}
                other => return Ok(other.map(Request::Words)),
            }
        }
    }

    /// Returns `None` if the request is incomplete, or is now being discarded.
    fn arguments(
        &mut self,
        missing: usize,
        buffer: &mut BytesMut,
    ) -> Result<Option<Vec<Bytes>>, ProtocolError> {
        while self.arguments.len() < missing {
            let length = match self.bulk {
                Some(length) => length,
                None => {
                    let Some(length) = self.bulk_length(buffer)? else { return Ok(None) };
                    self.bytes += length;
                    let (argument_max, max) =
                        (self.limits.bulk_bytes_max, self.limits.request_bytes_max);
                    let too_large = if length > argument_max {
                        Some(TooLarge::Argument { bytes: length, max: argument_max })
                    } else {
                        (self.bytes > max).then_some(TooLarge::Request { max })
                    };
                    if let Some(too_large) = too_large {
                        let others = missing - self.arguments.len() - 1;
                        self.refuse(too_large, others, length + 2, buffer)?;
                        return Ok(None);
                    }
                    self.bulk = Some(length);
                    length
                }
            };
            let end = self.read + length;
            // Fail at the first wrong byte, so that the error does not depend on the chunking.
            if buffer.get(end).is_some_and(|byte| *byte != b'\r')
                || buffer.get(end + 1).is_some_and(|byte| *byte != b'\n')
            {
                return Err(ProtocolError::BulkEnd);
            }
            if buffer.len() < end + 2 {
                buffer.reserve((end + 2 - buffer.len()).min(RESERVE_BYTES_MAX));
                return Ok(None);
            }
            self.arguments.push(self.read..end);
            self.read = end + 2;
            self.bulk = None;
        }
        let whole = buffer.split_to(self.read).freeze();
        let request = self.arguments.drain(..).map(|range| whole.slice(range)).collect();
        self.begin_again();
        Ok(Some(request))
    }

    fn begin_again(&mut self) {
        self.arguments.clear();
        // One request of very many arguments must not cost memory for as long as the connection lives.
        self.arguments.shrink_to(ARGUMENTS_KEPT);
        (self.missing, self.read, self.bytes) = (None, 0, 0);
    }

    /// Returns the length of the next argument, once its line is complete.
    fn bulk_length(&mut self, buffer: &[u8]) -> Result<Option<usize>, ProtocolError> {
        match buffer.get(self.read) {
            None => return Ok(None),
            Some(b'$') => {}
            Some(&got) => return Err(ProtocolError::ExpectedBulk { got }),
        }
        let Some(line) = self.count_line(buffer, ProtocolError::BulkLength)? else {
            return Ok(None);
        };
        let length = parse_count(&buffer[line]).and_then(|length| usize::try_from(length).ok());
        length
            .filter(|length| *length <= SKIPPED_BULK_BYTES_MAX)
            .map(Some)
            .ok_or(ProtocolError::BulkLength)
    }

    /// Discards the buffered part of a request, and records how many bytes and arguments remain to be
    /// skipped.
    fn refuse(
        &mut self,
        reason: TooLarge,
        arguments: usize,
        bytes: usize,
        buffer: &mut BytesMut,
    ) -> Result<(), ProtocolError> {
        if !self.skips {
            return Err(reason.into());
        }
        buffer.advance(self.read);
        self.begin_again();
        self.skipped = Some(Skipped { reason, arguments, bytes });
        Ok(())
    }

    /// Skips input. Once the request has ended, returns why it was discarded.
    fn skip(&mut self, buffer: &mut BytesMut) -> Result<Option<TooLarge>, ProtocolError> {
        while let Some(skipped) = &mut self.skipped {
            let here = skipped.bytes.min(buffer.len());
            buffer.advance(here);
            skipped.bytes -= here;
            if skipped.bytes > 0 {
                break;
            }
            if skipped.arguments == 0 {
                return Ok(self.skipped.take().map(|skipped| skipped.reason));
            }
            let Some(length) = self.bulk_length(buffer)? else { break };
            buffer.advance(std::mem::take(&mut self.read));
            if let Some(skipped) = &mut self.skipped {
                skipped.arguments -= 1;
                skipped.bytes = length + 2;
            }
        }
        Ok(None)
    }

    /// Returns the digits between the type byte at `read` and the line ending, and moves `read` past the
    /// line.
    fn count_line(
        &mut self,
        buffer: &[u8],
        wrong: ProtocolError,
    ) -> Result<Option<Range<usize>>, ProtocolError> {
        let rest = &buffer[self.read..];
        let rest = &rest[..rest.len().min(COUNT_LINE_BYTES_MAX)];
        match rest.iter().position(|byte| *byte == b'\n') {
            None if rest.len() == COUNT_LINE_BYTES_MAX => Err(wrong),
            None => Ok(None),
            Some(end) if end > 1 && rest[end - 1] == b'\r' => {
                let line = self.read + 1..self.read + end - 1;
                self.read += end + 1;
                Ok(Some(line))
            }
            Some(_) => Err(wrong),
        }
    }

    fn inline(&mut self, buffer: &mut BytesMut) -> Result<Option<Vec<Bytes>>, ProtocolError> {
        // The limit may have been lowered since the beginning of this line was searched.
        let searched = buffer.len().min(self.limits.inline_bytes_max).max(self.read);
        let Some(end) = buffer[self.read..searched].iter().position(|byte| *byte == b'\n') else {
            self.read = searched;
            return if searched >= self.limits.inline_bytes_max {
                Err(ProtocolError::InlineTooBig)
            } else {
                Ok(None)
            };
        };
        let line = buffer.split_to(self.read + end + 1);
        self.read = 0;
        let words = inline::split(&line).ok_or(ProtocolError::Quotes)?;
        if words.len() > self.limits.arguments_max {
            return Err(ProtocolError::ArgumentCount);
        }
        Ok(Some(words))
    }
}

/// Parses a decimal number with an optional minus sign.
fn parse_count(digits: &[u8]) -> Option<i64> {
    let after_sign = digits.strip_prefix(b"-").unwrap_or(digits);
    if after_sign.is_empty() || !after_sign.iter().all(u8::is_ascii_digit) {
        return None;
    }
    std::str::from_utf8(digits).ok()?.parse().ok()
}

#[cfg(test)]
mod tests;
