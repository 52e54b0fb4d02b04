//! `INFO`: lines of `name:value` under headings.

use super::super::{Backend, Progress, ServerContext, session::KeyCounts};
use super::REDIS_VERSION;
use bytes::Bytes;
use std::fmt::Write;

/// Returns the requested sections, or all if none is named.
pub(super) fn text<B: Backend>(
    sections: &[Bytes],
    keys: Option<KeyCounts>,
    shared: &ServerContext<B>,
) -> String {
    let wanted = |name: &str| {
        sections.is_empty()
            || sections.iter().any(|section| {
                let any = ["all", "default", "everything", name];
                any.iter().any(|any| section.eq_ignore_ascii_case(any.as_bytes()))
            })
    };
    let parts = [
        ("server", server(shared)),
        ("clients", clients(shared)),
        ("memory", memory(keys, shared.maxmemory())),
        ("stats", stats(shared)),
        ("replication", replication(shared)),
        ("keyspace", keyspace(keys)),
    ];
    parts
        .into_iter()
        .filter(|(name, _)| wanted(name))
        .map(|(_, text)| text)
        .collect::<Vec<_>>()
        .join("\r\n")
}

/// redis-cli looks for `redis_version` at the start of a line that is not the first.
fn server<B: Backend>(shared: &ServerContext<B>) -> String {
    let uptime = shared.started.elapsed().as_secs();
    lines(
        "Server",
        &[
            ("vsr_kv_version", env!("CARGO_PKG_VERSION").to_owned()),
            ("redis_version", REDIS_VERSION.to_owned()),
            ("redis_mode", "standalone".to_owned()),
            ("os", std::env::consts::OS.to_owned()),
            ("process_id", std::process::id().to_string()),
            ("tcp_port", shared.address.port().to_string()),
            ("uptime_in_seconds", uptime.to_string()),
            ("uptime_in_days", (uptime / 86_400).to_string()),
        ],
    )
}

fn clients<B: Backend>(shared: &ServerContext<B>) -> String {
    lines(
        "Clients",
        &[
            ("connected_clients", shared.connected().to_string()),
            ("maxclients", shared.settings.connections_max.to_string()),
            ("blocked_clients", "0".to_owned()),
        ],
    )
}

/// `used_memory` is that of the whole process, and is available only on Linux.
fn memory(keys: Option<KeyCounts>, maxmemory: u64) -> String {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let bytes = |name: &str| -> Option<u64> {
        let kilobytes =
            status.lines().find_map(|line| line.strip_prefix(name))?.trim_start_matches(':');
        kilobytes.trim_end_matches("kB").trim().parse::<u64>().ok().map(|number| number * 1024)
    };
    let mut rows = Vec::new();
    if let Some(used) = bytes("VmRSS") {
        rows.push(("used_memory", used.to_string()));
        rows.push(("used_memory_human", format!("{:.2}M", used as f64 / f64::from(1 << 20))));
        rows.push(("used_memory_rss", used.to_string()));
    }
    rows.extend(bytes("VmHWM").map(|peak| ("used_memory_peak", peak.to_string())));
    rows.extend(keys.map(|keys| ("used_memory_dataset", keys.bytes.to_string())));
    rows.push(("maxmemory", maxmemory.to_string()));
    rows.push(("maxmemory_policy", "noeviction".to_owned()));
    lines("Memory", &rows)
}

fn stats<B: Backend>(shared: &ServerContext<B>) -> String {
    lines(
        "Stats",
        &[
            ("total_connections_received", shared.counters.connections.get().to_string()),
            ("total_commands_processed", shared.counters.commands.get().to_string()),
        ],
    )
}

/// As in Redis there is no line for a database without keys.
fn keyspace(keys: Option<KeyCounts>) -> String {
    let row = keys
        .filter(|keys| keys.count > 0)
        .map(|keys| ("db0", format!("keys={},expires={}", keys.count, keys.expiring)));
    lines("Keyspace", row.as_slice())
}

/// Every replica accepts writes, so each reports `master`. `vsr_role` is its role in the group.
fn replication<B: Backend>(shared: &ServerContext<B>) -> String {
    let replicas = shared.backend.replicas();
    let mut rows = vec![
        ("role", "master".to_owned()),
        ("connected_slaves", "0".to_owned()),
        ("vsr_replicas", replicas.len().to_string()),
    ];
    if let Some(own) = replicas.into_iter().find(|replica| replica.id == shared.backend.replica()) {
        rows.extend([
            ("vsr_replica", own.id.to_string()),
            ("vsr_state", own.state),
            ("vsr_role", if own.is_primary { "primary" } else { "backup" }.to_owned()),
            ("vsr_view", own.view.to_string()),
        ]);
        if let Some(Progress { op, commit, applied }) = own.progress {
            rows.extend([
                ("vsr_op", op.to_string()),
                ("vsr_commit", commit.to_string()),
                ("vsr_applied", applied.to_string()),
            ]);
        }
    }
    lines("Replication", &rows)
}

fn lines(heading: &str, rows: &[(&str, String)]) -> String {
    let mut text = format!("# {heading}\r\n");
    for (name, value) in rows {
        // Writing to a String cannot fail.
        let _ = write!(text, "{name}:{value}\r\n");
    }
    text
}
