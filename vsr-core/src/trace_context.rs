//! The trace context of a request. The protocol carries it, but never acts on it.

use core::{
    fmt,
    num::{NonZeroU64, NonZeroU128},
    str::FromStr,
};
use serde::{Deserialize, Serialize};

/// The caller's span, as defined by the W3C Trace Context recommendation.
///
/// It lets every replica link its work on a request to the caller's trace. It is stored in the log entry, but
/// the state machine never sees it.
///
/// Its text form is the value of a `traceparent` header.
///
/// ```
/// use vsr_core::TraceContext;
///
/// let header = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
/// let context: TraceContext = header.parse().expect("a traceparent");
/// assert!(context.is_sampled());
/// assert_eq!(context.to_string(), header);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TraceContext {
    // Zero is not a valid id, so `Option<TraceContext>` needs no extra space.
    trace_id: NonZeroU128,
    span_id: NonZeroU64,
    flags: u8,
}

impl TraceContext {
    /// The flag that indicates that the caller records this trace.
    pub const SAMPLED: u8 = 1;

    /// Creates the context of span `span_id` in trace `trace_id`. Returns `None` if either id is zero, which
    /// the recommendation defines as invalid.
    #[must_use]
    pub fn new(trace_id: u128, span_id: u64, flags: u8) -> Option<Self> {
        let trace_id = NonZeroU128::new(trace_id)?;
        let span_id = NonZeroU64::new(span_id)?;
        Some(Self { trace_id, span_id, flags })
    }

    /// Returns the trace id, which is never zero.
    #[must_use]
    pub fn trace_id(self) -> u128 {
        self.trace_id.get()
    }

    /// Returns the id of the caller's span, which is never zero.
    #[must_use]
    pub fn span_id(self) -> u64 {
        self.span_id.get()
    }

    /// Returns all flags, including unknown ones.
    #[must_use]
    pub fn flags(self) -> u8 {
        self.flags
    }

    /// Returns whether the caller records this trace.
    #[must_use]
    pub fn is_sampled(self) -> bool {
        self.flags & Self::SAMPLED != 0
    }
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{:032x}-{:016x}-{:02x}", self.trace_id, self.span_id, self.flags)
    }
}

/// The error for text that is not a valid `traceparent`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "not a traceparent: expected 00-<trace id>-<span id>-<flags> with 32, 16 and 2 lower-case hexadecimal digits, and ids that are not zero"
)]
pub struct TraceContextError;

impl FromStr for TraceContext {
    type Err = TraceContextError;

    fn from_str(text: &str) -> Result<Self, TraceContextError> {
        let mut fields = text.split('-');
        let mut field = |digits: usize| {
            let field =
                fields.next().filter(|field| field.len() == digits).ok_or(TraceContextError)?;
            let lower = |c: u8| c.is_ascii_digit() || (b'a'..=b'f').contains(&c);
            let value = u128::from_str_radix(field, 16).ok().filter(|_| field.bytes().all(lower));
            value.ok_or(TraceContextError)
        };

        let version = field(2)?;
        let trace_id = field(32)?;
        let span_id = field(16)?;
        let flags = field(2)?;

        // A later version may append fields. The recommendation reserves version ff.
        if version == 0xff || version == 0 && fields.next().is_some() {
            return Err(TraceContextError);
        }
        Self::new(trace_id, span_id as u64, flags as u8).ok_or(TraceContextError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn an_absent_context_takes_no_room() {
        assert_eq!(size_of::<Option<TraceContext>>(), size_of::<TraceContext>());
    }

    #[test]
    fn a_later_version_is_read_by_its_first_four_fields() {
        let known = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        for later in [
            "01-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
            "cc-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more",
        ] {
            assert_eq!(later.parse::<TraceContext>(), known.parse(), "{later}");
        }
    }

    #[test]
    fn text_is_a_traceparent_or_an_error() {
        let good = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00";
        let context: TraceContext = good.parse().expect("as in the recommendation");
        assert_eq!((context.span_id(), context.is_sampled()), (0x00f0_67aa_0ba9_02b7, false));
        assert_eq!(context.to_string(), good);
        for bad in [
            "",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7",
            "ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00",
            "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-00",
            "00-00000000000000000000000000000000-00f067aa0ba902b7-00",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-00",
            "00-+bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00-",
        ] {
            assert_eq!(bad.parse::<TraceContext>(), Err(TraceContextError), "{bad}");
        }
    }
}
