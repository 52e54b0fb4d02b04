//! The Redis protocol, RESP2 and RESP3: a parser for requests and a writer for replies.

mod inline;
mod parser;
#[cfg(test)]
mod properties;
mod writer;

pub(crate) use parser::Request;
pub use parser::{Limits, Parser, ProtocolError};
pub use writer::{Protocol, Writer};
