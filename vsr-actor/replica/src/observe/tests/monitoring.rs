//! Checks that the dashboard and the alert rules query existing metrics, according to their types.

use crate::observe::{
    ACTOR_METRICS, ACTOR_PROCESS_METRICS, METRICS, Metric, MetricKind, TRANSPORT_METRICS,
};
use std::{fs, path::Path};

/// The dashboard, and the alarms.
fn texts() -> [String; 2] {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/monitoring");
    ["grafana.json", "alerts.yml"].map(|file| fs::read_to_string(directory.join(file)).expect(file))
}

fn metrics() -> impl Iterator<Item = &'static Metric> {
    METRICS.iter().chain(TRANSPORT_METRICS).chain(ACTOR_METRICS).chain(ACTOR_PROCESS_METRICS)
}

/// The gateway and the server have no table of metrics. The tests of the order service read theirs from a running server.
fn kind_of(name: &str) -> Option<MetricKind> {
    match name {
        "vsr_archive_requests_total" | "vsr_gateway_requests_total" => Some(MetricKind::Counter),
        "vsr_archive_damaged"
        | "vsr_archive_failing"
        | "vsr_archive_lag_seconds"
        | "vsr_archive_proof_timestamp_seconds"
        | "vsr_archive_restorable_timestamp_seconds"
        | "vsr_gateway_tokens_stale"
        | "vsr_learners"
        | "vsr_last_backup_timestamp_seconds" => Some(MetricKind::Gauge),
        _ => metrics().find(|metric| metric.name == name).map(|metric| metric.kind),
    }
}

/// What is wrong with each metric in a text that has queries.
fn faults(text: &str) -> Vec<String> {
    let mut faults = Vec::new();
    let is_name = |c: char| c.is_ascii_lowercase() || c == '_';
    for (at, _) in text.match_indices("vsr_") {
        let name = &text[at..];
        let name = &name[..name.find(|c| !is_name(c)).unwrap_or(name.len())];
        let grows = ["rate(", "increase("].iter().any(|function| text[..at].ends_with(function));
        let is_so = match (name.strip_suffix("_bucket"), kind_of(name)) {
            (Some(histogram), _) => grows && kind_of(histogram) == Some(MetricKind::Histogram),
            (None, Some(kind)) => grows == (kind == MetricKind::Counter),
            (None, None) => false,
        };
        if !is_so {
            faults.push(format!("{name}, {}", if grows { "which must grow" } else { "as it is" }));
        }
    }
    faults
}

#[test]
fn dashboard_and_alarms_ask_for_what_there_is() {
    let [dashboard, alarms] = texts();
    for text in [&dashboard, &alarms] {
        assert_eq!(faults(text), [""; 0]);
        assert!(text.matches("vsr_").count() > 10);
    }
    serde_json::from_str::<serde_json::Value>(&dashboard).expect("JSON");
    // The check finds what it is there for.
    for wrong in ["vsr_no_such", "rate(vsr_ready[1m])", "vsr_requests_total > 0", "vsr_view_bucket"]
    {
        assert_eq!(faults(wrong).len(), 1, "{wrong}");
    }
}

/// A label in a query or a text must be one that the metrics have, or one that Prometheus gives every target.
#[test]
fn labels_are_those_of_the_tables() {
    let known: Vec<_> =
        metrics().filter_map(|metric| metric.label).chain(["route", "status"]).collect();
    let is_known = |label: &str| {
        ["job", "namespace", "instance", "group", "replica", "cluster", "le"].contains(&label)
            || known.contains(&label)
    };
    let [dashboard, alarms] = texts();
    let of_alarms =
        alarms.split("$labels.").skip(1).map(|rest| rest.split(' ').next().expect("a word"));
    let of_queries = [&dashboard, &alarms].into_iter().flat_map(|text| text.split(" by (").skip(1));
    let of_queries =
        of_queries.flat_map(|rest| rest.split(')').next().expect("an end").split(", "));
    for label in of_alarms.chain(of_queries) {
        assert!(is_known(label), "{label}");
    }
}
