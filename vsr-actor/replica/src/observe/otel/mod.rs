//! Connects `tracing` spans to OpenTelemetry traces. Without the feature `opentelemetry`, the same functions do nothing.

#[cfg(not(feature = "opentelemetry"))]
mod disabled;
#[cfg(feature = "opentelemetry")]
mod enabled;

#[cfg(not(feature = "opentelemetry"))]
pub use disabled::{Traced, current_trace, keep_out_of_traces};
#[cfg(feature = "opentelemetry")]
pub use enabled::{Traced, current_trace, keep_out_of_traces};

/// Whether the feature is on. Spans that add nothing to a log are created only then.
pub const HAS_OPENTELEMETRY: bool = cfg!(feature = "opentelemetry");
