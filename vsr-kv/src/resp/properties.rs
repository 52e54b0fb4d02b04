//! Properties of any bytes that a client may send. The fuzz target `resp` compiles this file too, so it uses
//! only the parser.
//!
//! An input is four limits, two chunk sizes that are used in turn, and the stream.

use super::parser::{Limits, Parser, ProtocolError, Request};
use bytes::{Bytes, BytesMut};

/// The most bytes that surround an argument: the line with its length, and the end of its own line.
const FRAMING_BYTES_MAX: usize = 34;

/// Returns the input for a stream, with limits that short requests reach.
pub(crate) fn input(stream: &[u8]) -> Vec<u8> {
    [&[15, 3, 40, 30, 0, 4], stream].concat()
}

/// Returns whether the stream has no error. The requests must not depend on the chunks in which the stream
/// arrives, and must be within the limits.
pub(crate) fn check(input: &[u8]) -> bool {
    let Some((&[bulk, arguments, request, inline, first, second], stream)) =
        input.split_first_chunk()
    else {
        return false;
    };
    let default = Limits::default();
    let limit = |byte, default| if byte == u8::MAX { default } else { usize::from(byte) + 1 };
    let limits = Limits {
        bulk_bytes_max: limit(bulk, default.bulk_bytes_max),
        arguments_max: limit(arguments, default.arguments_max),
        request_bytes_max: limit(request, default.request_bytes_max),
        inline_bytes_max: limit(inline, default.inline_bytes_max),
    };
    let sizes = [first, second].map(|size| usize::from(size) + 1);
    let whole = [usize::MAX; 2];
    let (skipping, strict) = (Parser::next_or_too_large, next_or_error);
    let (requests, error) = parse(stream, whole, [limits; 2], skipping);
    let (chunked, chunked_error) = parse(stream, sizes, [limits; 2], skipping);
    assert_eq!((&chunked, &chunked_error), (&requests, &error));
    let (before_too_large, strict_error) = parse(stream, sizes, [limits; 2], strict);
    assert!(requests.starts_with(&before_too_large));
    assert_eq!(parse(stream, whole, [limits; 2], strict), (before_too_large, strict_error));
    // The limits change when a client authenticates or resets its connection, possibly in the middle of the
    // next request.
    parse(stream, sizes, [limits, default], skipping);
    for request in &requests {
        let Request::Words(words) = request else { continue };
        assert!((1..=limits.arguments_max).contains(&words.len()));
        let bytes: usize = words.iter().map(Bytes::len).sum();
        assert!(bytes <= limits.request_bytes_max.max(limits.inline_bytes_max));
        assert_eq!(Parser::new(default).next(&mut encoded(words)), Ok(Some(words.clone())));
    }
    error.is_none()
}

type Next = fn(&mut Parser, &mut BytesMut) -> Result<Option<Request>, ProtocolError>;

fn next_or_error(
    parser: &mut Parser,
    buffer: &mut BytesMut,
) -> Result<Option<Request>, ProtocolError> {
    Ok(parser.next(buffer)?.map(Request::Words))
}

/// Returns the requests and the error that ended the stream. Chunks take turns at the two sizes and the two
/// limits.
fn parse(
    mut stream: &[u8],
    sizes: [usize; 2],
    limits: [Limits; 2],
    next: Next,
) -> (Vec<Request>, Option<ProtocolError>) {
    let held = |it: Limits| {
        it.inline_bytes_max.max(it.request_bytes_max + (it.arguments_max + 1) * FRAMING_BYTES_MAX)
    };
    let held_max = held(limits[0]).max(held(limits[1]));
    let (mut parser, mut buffer, mut requests) =
        (Parser::new(limits[0]), BytesMut::new(), Vec::new());
    for (size, limits) in sizes.into_iter().zip(limits).cycle() {
        if stream.is_empty() {
            break;
        }
        let chunk;
        (chunk, stream) = stream.split_at(size.min(stream.len()));
        buffer.extend_from_slice(chunk);
        parser.set_limits(limits);
        loop {
            match next(&mut parser, &mut buffer) {
                Ok(Some(request)) => requests.push(request),
                Ok(None) => break,
                Err(error) => return (requests, Some(error)),
            }
        }
        assert!(
            buffer.len() <= held_max,
            "{} bytes are held for an incomplete request",
            buffer.len()
        );
    }
    (requests, None)
}

fn encoded(words: &[Bytes]) -> BytesMut {
    let mut bytes = BytesMut::from(&*format!("*{}\r\n", words.len()));
    for word in words {
        bytes.extend_from_slice(
            &[format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat(),
        );
    }
    bytes
}
