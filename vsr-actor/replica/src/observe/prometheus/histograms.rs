//! The buckets of the duration histograms.

use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder};

/// The upper bounds in seconds. They range from an in-memory commit to a view change on a bad network.
const BUCKETS: [f64; 16] = [
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
    5.0, 10.0,
];

/// The upper bounds for the time as primary, from a second to a month.
const LONG_BUCKETS: [f64; 7] = [1.0, 10.0, 60.0, 600.0, 3600.0, 86_400.0, 2_592_000.0];

pub(super) fn buckets(builder: PrometheusBuilder) -> Result<PrometheusBuilder, BuildError> {
    let long = Matcher::Full("vsr_leadership_duration_seconds".into());
    let builder = builder.set_buckets_for_metric(Matcher::Suffix("_seconds".into()), &BUCKETS)?;
    builder.set_buckets_for_metric(long, &LONG_BUCKETS)
}
