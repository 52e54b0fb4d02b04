//! A recorder that keeps all metrics for a test to read.

use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder,
    SharedString, Unit,
};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

/// Install it with `metrics::set_default_local_recorder`. Its clones share their contents.
#[derive(Clone, Default)]
pub struct Metrics {
    series: Arc<Mutex<BTreeMap<Series, Arc<Recorded>>>>,
    described: Arc<Mutex<BTreeSet<String>>>,
    targets: Arc<Mutex<BTreeSet<String>>>,
}

/// The name of a metric, and its labels.
pub type Series = (String, BTreeMap<String, String>);

#[derive(Default)]
struct Recorded {
    /// The sum of a counter, the bits of a gauge's last value, or the number of a histogram's values.
    value: AtomicU64,
    /// The values of a histogram.
    seconds: Mutex<Vec<f64>>,
}

impl Metrics {
    pub fn series(&self) -> BTreeMap<Series, u64> {
        self.series
            .lock()
            .iter()
            .map(|(series, recorded)| (series.clone(), recorded.value.load(Relaxed)))
            .collect()
    }

    /// Returns the sum of a counter, or the count of a histogram, over all labels.
    pub fn total(&self, name: &str) -> u64 {
        self.series().iter().filter(|((known, _), _)| known == name).map(|(_, value)| value).sum()
    }

    /// Returns the last value of a gauge that has these labels.
    pub fn gauge(&self, name: &str, labels: &[(&str, &str)]) -> Option<f64> {
        let fits = |has: &BTreeMap<String, String>| {
            labels.iter().all(|(label, value)| has.get(*label).is_some_and(|known| known == value))
        };
        let series = self.series();
        let found = series.iter().find(|((known, has), _)| known == name && fits(has));
        found.map(|(_, bits)| f64::from_bits(*bits))
    }

    /// Returns the values of a histogram, over all labels.
    pub fn seconds(&self, name: &str) -> Vec<f64> {
        let series = self.series.lock();
        let found = series.iter().filter(|((known, _), _)| known == name);
        found.flat_map(|(_, recorded)| recorded.seconds.lock().clone()).collect()
    }

    /// Returns the names of the metrics that have a description.
    pub fn described(&self) -> BTreeSet<String> {
        self.described.lock().clone()
    }

    /// Returns the targets with which metrics were registered.
    pub fn targets(&self) -> BTreeSet<String> {
        self.targets.lock().clone()
    }

    fn register(&self, key: &Key, metadata: &Metadata<'_>) -> Arc<Recorded> {
        self.targets.lock().insert(metadata.target().to_owned());

        let labels =
            key.labels().map(|label| (label.key().to_owned(), label.value().to_owned())).collect();
        self.series.lock().entry((key.name().to_owned(), labels)).or_default().clone()
    }
}

impl CounterFn for Recorded {
    fn increment(&self, value: u64) {
        self.value.fetch_add(value, Relaxed);
    }

    fn absolute(&self, value: u64) {
        self.value.store(value, Relaxed);
    }
}

impl GaugeFn for Recorded {
    fn increment(&self, _: f64) {
        unreachable!("gauges are set, never moved");
    }

    fn decrement(&self, _: f64) {
        unreachable!("gauges are set, never moved");
    }

    fn set(&self, value: f64) {
        self.value.store(value.to_bits(), Relaxed);
    }
}

impl HistogramFn for Recorded {
    fn record(&self, seconds: f64) {
        self.value.fetch_add(1, Relaxed);
        self.seconds.lock().push(seconds);
    }
}

impl Recorder for Metrics {
    fn describe_counter(&self, key: KeyName, _: Option<Unit>, _: SharedString) {
        self.described.lock().insert(key.as_str().to_owned());
    }

    fn describe_gauge(&self, key: KeyName, _: Option<Unit>, _: SharedString) {
        self.described.lock().insert(key.as_str().to_owned());
    }

    fn describe_histogram(&self, key: KeyName, unit: Option<Unit>, _: SharedString) {
        assert_eq!(unit, Some(Unit::Seconds), "{}", key.as_str());
        self.described.lock().insert(key.as_str().to_owned());
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.register(key, metadata))
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.register(key, metadata))
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(self.register(key, metadata))
    }
}
