//! The plots of each benchmark.

use super::chart::{
    Axis, Chart,
    Scale::{Linear, Log},
};
use vsr_benches::results::Measured;

/// The file name without extension, the title, and the charts.
pub(super) type Picture<'a> = (&'static str, &'static str, Vec<Chart<'a>>);

const CLIENTS: Option<Axis> = Some(Axis("clients", "concurrent clients", Log));
const RATE: Axis = Axis("operations_per_second", "operations/s", Linear);
const LOG_RATE: Axis = Axis(RATE.0, RATE.1, Log);

/// Returns the pictures of one benchmark's results. A chart may have no data.
pub(super) fn pictures<'a>(bench: &str, all: &'a [Measured]) -> Vec<Picture<'a>> {
    // `only` lists the parameter values that a measurement must have.
    let filtered = |title, parameter, figure: Axis, only: &[(&str, &str)]| {
        let wanted = |it: &&Measured| {
            it.figure(figure.0).is_finite() && only.iter().all(|(name, value)| it.with(name, value))
        };
        Chart {
            title,
            parameter,
            figure,
            data: all.iter().filter(wanted).map(|it| (series(it), it)).collect(),
        }
    };
    let chart = |title, parameter, figure| filtered(title, parameter, figure, &[]);
    let throughput = |figure| chart("Throughput", CLIENTS, figure);
    let p50 = |figure, unit| chart("p50 latency", CLIENTS, Axis(figure, unit, Log));
    let p99 = |figure, unit| chart("p99 latency", CLIENTS, Axis(figure, unit, Log));
    let dots = |title, figure, unit| chart(title, None, Axis(figure, unit, Linear));
    match bench {
        "deployed" => {
            let charts = vec![throughput(RATE), p50("p50_us", "µs"), p99("p99_us", "µs")];
            vec![("deployed", "The library in three processes, with TCP and a log on disk", charts)]
        }
        "memory" => {
            let title = "Three replicas in one process, in memory";
            let cost = |title, figure, unit| {
                filtered(title, None, Axis(figure, unit, Linear), &[("clients", "256")])
            };
            let costs = vec![
                cost("CPU time, 256 clients", "cpu_ns_per_operation", "ns per operation"),
                cost(
                    "Allocations, 256 clients",
                    "allocations_per_operation",
                    "allocations per operation",
                ),
            ];
            vec![
                ("memory-throughput", title, vec![throughput(RATE)]),
                ("memory-latency", title, vec![p50("p50_us", "µs"), p99("p99_us", "µs")]),
                ("memory-cost", title, costs),
            ]
        }
        "durable" => {
            let charts = vec![throughput(LOG_RATE), p50("p50_ms", "ms"), p99("p99_ms", "ms")];
            vec![("durable", "Three processes, with an fsync before every acknowledgement", charts)]
        }
        "reads" => {
            let charts = vec![throughput(LOG_RATE), p99("p99_ms", "ms")];
            vec![("reads", "Reads from the leader of three processes", charts)]
        }
        "resp" => {
            let x = Some(Axis("connections", "connections", Log));
            let set = |title, depth| {
                filtered(title, x, LOG_RATE, &[("command", "SET"), ("pipeline", depth)])
            };
            let charts =
                vec![set("No pipelining (-P 1)", "1"), set("Pipelines of 16 (-P 16)", "16")];
            vec![("resp", "SET with redis-benchmark", charts)]
        }
        "catch-up" => {
            let charts = vec![
                dots("Taking a snapshot", "taking_mb_per_second", "MB/s"),
                dots("Sending it", "sending_mb_per_second", "MB/s"),
                dots("Installing it", "installing_mb_per_second", "MB/s"),
                dots("p99 of writes meanwhile", "p99_ratio", "ratio to the p99 before"),
            ];
            vec![("catch-up", "A replica catches up", charts)]
        }
        "failover" => {
            let charts = vec![chart(
                "Time to the first acknowledged write",
                None,
                Axis("gap_ms", "ms", Log),
            )];
            vec![("failover", "kill -9 of the primary under load", charts)]
        }
        _ => Vec::new(),
    }
}

/// Returns the name of the series that a measurement belongs to.
fn series(it: &Measured) -> String {
    let system = match it.system.as_str() {
        "vsr" => "this project",
        "floor" => "floor: no protocol",
        other => other,
    };
    let variant = |parameter| it.parameters.get(parameter).map_or("?", String::as_str);
    match it.bench.as_str() {
        "reads" => format!("{system}, {}", variant("reads")),
        "failover" => format!("{system}, {}", variant("preset")),
        _ => system.to_owned(),
    }
}
