//! `--maxmemory`, and the defaults that follow from the memory available to the process.

use crate::server::Bounds;
use crate::store::Meter;
use metrics::{describe_gauge, gauge};
use serde::{Deserialize, Deserializer, de::Error};
use std::{str::FromStr, time::Duration};
use tokio::time::interval;
use tracing::{info, warn};
use vsr_actor::ReplicaId;

/// Set aside for the log, of which up to 512 MiB are also kept in memory, and for buffers.
const RESERVED_BYTES: u64 = 768 << 20;
const METRIC_INTERVAL: Duration = Duration::from_secs(1);

/// A number of bytes in Redis's notation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ByteCount(pub(crate) u64);

impl FromStr for ByteCount {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (digits, unit) =
            text.split_at(text.find(|it: char| !it.is_ascii_digit()).unwrap_or(text.len()));
        let unit = match unit.to_ascii_lowercase().as_str() {
            "" | "b" => Some(1),
            "k" => Some(1_000),
            "kb" => Some(1 << 10),
            "m" => Some(1_000_000),
            "mb" => Some(1 << 20),
            "g" => Some(1_000_000_000),
            "gb" => Some(1 << 30),
            _ => None,
        };
        let bytes = digits
            .parse::<u64>()
            .ok()
            .zip(unit)
            .and_then(|(number, unit)| number.checked_mul(unit));
        bytes.map(Self).ok_or_else(|| {
            format!("`{text}` is not a size: use a whole number with an optional unit k, kb, m, mb, g or gb, such as 100mb")
        })
    }
}

impl<'de> Deserialize<'de> for ByteCount {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged, expecting = "expected a size, such as \"100mb\"")]
        enum Written {
            Number(u64),
            Text(String),
        }
        match Written::deserialize(from)? {
            Written::Number(bytes) => Ok(Self(bytes)),
            Written::Text(text) => text.parse().map_err(D::Error::custom),
        }
    }
}

/// Returns the bounds of the client port, and logs the limit of the store.
pub(super) fn bounds(maxmemory: Option<u64>, meter: &Meter) -> Bounds {
    let available = vsr_server::process::available_memory();
    let limit = maxmemory.or(available.map(default_maxmemory)).filter(|bytes| *bytes > 0);
    match (maxmemory, limit, available) {
        (None, Some(bytes), _) => {
            info!(
                "maxmemory is {bytes} bytes, derived from the available memory; set it with --maxmemory"
            );
        }
        (_, Some(bytes), Some(available)) if bytes > default_maxmemory(available) => warn!(
            "maxmemory is {bytes} bytes, but this process can use only {available}: it may run out of memory during a snapshot or under load"
        ),
        (None, None, _) => {
            warn!("the available memory is unknown, so the store has no limit: set --maxmemory")
        }
        _ => {}
    }
    let mut bounds =
        Bounds { maxmemory: limit.map(|bytes| (bytes, meter.clone())), ..Bounds::default() };
    if let Some(quarter) = available.and_then(|bytes| usize::try_from(bytes / 4).ok()) {
        bounds.client_bytes_max = bounds.client_bytes_max.min(quarter);
    }
    bounds
}

/// The store may exist twice: a snapshot keeps replaced values, and a state transfer builds a new store
/// beside the old one.
fn default_maxmemory(available: u64) -> u64 {
    (available.saturating_sub(RESERVED_BYTES) / 2).max(available / 5)
}

/// Keeps the metrics for the size of the store up to date.
pub(super) async fn report(replica: ReplicaId, meter: Meter, maxmemory: u64) {
    describe_gauge!("vsr_kv_store_bytes", "Estimated memory of the keys and values.");
    describe_gauge!(
        "vsr_kv_maxmemory_bytes",
        "Size of the store above which writes are refused; 0 means no limit."
    );
    gauge!("vsr_kv_maxmemory_bytes", "replica" => replica.0.to_string()).set(maxmemory as f64);
    let used = gauge!("vsr_kv_store_bytes", "replica" => replica.0.to_string());
    let mut ticks = interval(METRIC_INTERVAL);
    loop {
        ticks.tick().await;
        used.set(meter.used_bytes() as f64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_the_units_of_redis() {
        for (text, bytes) in [
            ("0", 0),
            ("7b", 7),
            ("1k", 1000),
            ("1KB", 1024),
            ("100mb", 100 << 20),
            ("2g", 2_000_000_000),
        ] {
            assert_eq!(text.parse(), Ok(ByteCount(bytes)));
        }
        for text in ["", "mb", "-1", "1.5gb", "1 mb", "1tb", "99999999999gb"] {
            assert!(
                text.parse::<ByteCount>().is_err_and(|error| error.contains("100mb")),
                "{text}"
            );
        }
    }

    #[test]
    fn the_default_leaves_room_for_a_second_store() {
        assert_eq!([500 << 20, 2 << 30].map(default_maxmemory), [100 << 20, 640 << 20]);
    }
}
