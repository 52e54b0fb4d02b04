//! Shows the state of a replica's archive: on the live page, in `top`, in `/status` and as metrics.

use super::moment::{exact, with_age};
use crate::{Program, actors::rounded, live::update::PanelInfo};
use metrics::{describe_counter, describe_gauge, gauge};
use serde_json::{Value, json};
use std::time::Duration;
use vsr_actor::{
    ReplicaId,
    archive::{REQUESTS, Report},
};

/// A backup replica learns of the primary's writes within ten seconds. A longer lag is worth a warning.
const LAG_MAX: Duration = Duration::from_secs(15);

pub(crate) fn panel(report: &Report, program: &Program) -> PanelInfo {
    let mut figures =
        vec![("restorable until", restorable(report)), ("last proved", proved(report))];
    figures.extend(report.holds_effects.then(|| ("effects", "wait for the archive".into())));
    figures.extend(report.line.map(|line| ("line", line.to_string())));

    PanelInfo {
        title: "Archive",
        figures: figures.into_iter().map(|(label, value)| (label.into(), value)).collect(),
        warning: warning(report, program),
    }
}

/// Returns the lines for `top`.
pub(crate) fn lines(report: &Report, program: &Program) -> Vec<String> {
    let state =
        format!("archive: restorable until {}; last proved {}", restorable(report), proved(report));
    [state].into_iter().chain(warning(report, program)).collect()
}

/// Explains why effects that look healthy have no attempts.
pub(crate) fn effects_note(lag: Duration) -> Option<String> {
    (lag > LAG_MAX)
        .then(|| "New effects wait for the archive, which is behind: `top` shows why.".into())
}

pub(crate) fn json(report: &Report) -> Value {
    json!({
        "line": report.line.map(|line| line.to_string()),
        "restorable_op": report.restorable.map(|point| point.op),
        "restorable_until": report.restorable.map(|point| exact(point.time)),
        "lag_seconds": report.lag.as_secs_f64(),
        "proved_at": report.proved_at.map(exact),
        "before_effects": report.holds_effects,
        "failure": report.failure,
        "damage": report.damage,
    })
}

pub(crate) fn record_gauges(report: &Report, replica: ReplicaId) {
    let seconds = |time: Option<u64>| Duration::from_nanos(time.unwrap_or(0)).as_secs_f64();
    let gauges = [
        (
            "vsr_archive_lag_seconds",
            "The age of the oldest operation that this replica does not know to be restorable.",
            report.lag.as_secs_f64(),
        ),
        (
            "vsr_archive_restorable_timestamp_seconds",
            "The time of the last operation that can be restored, or 0.",
            seconds(report.restorable.map(|point| point.time)),
        ),
        (
            "vsr_archive_proof_timestamp_seconds",
            "When a replica has last read the newest base and its log back, or 0.",
            seconds(report.proved_at),
        ),
        (
            "vsr_archive_failing",
            "1 while this replica's last write, base or proof has failed.",
            report.failure.is_some().into(),
        ),
        (
            "vsr_archive_damaged",
            "1 for a day after this replica has found a damaged or missing object.",
            report.damage.is_some().into(),
        ),
    ];

    describe_counter!(REQUESTS, "The requests to the archive's store.");
    for (name, meaning, value) in gauges {
        describe_gauge!(name, meaning);
        gauge!(name, "replica" => replica.0.to_string()).set(value);
    }
}

fn restorable(report: &Report) -> String {
    match report.restorable {
        Some(point) if report.lag.is_zero() => format!("now, operation {}", point.op),
        Some(point) => format!("{}, operation {}", with_age(point.time), point.op),
        None => "no moment yet".into(),
    }
}

fn proved(report: &Report) -> String {
    report.proved_at.map_or_else(|| "never".into(), with_age)
}

fn warning(report: &Report, program: &Program) -> Option<String> {
    let mut sentences = Vec::new();
    if report.lag > LAG_MAX {
        let waiting = if report.holds_effects { ", and effects wait for it" } else { "" };
        sentences
            .push(format!("The archive is {} behind{waiting}.", rounded(report.lag.as_secs())));
    }
    sentences
        .extend(report.failure.as_ref().map(|failure| format!("The archive fails: {failure}.")));
    sentences.extend(
        report
            .damage
            .as_ref()
            .map(|damage| format!("In the last day, this replica has found that {damage}.")),
    );

    (!sentences.is_empty()).then(|| program.message(&sentences.join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lag_is_a_warning_only_once_a_backup_replica_would_have_heard_of_a_write() {
        let at = |seconds, holds_effects| {
            let mut report = Report::default();
            report.lag = Duration::from_secs(seconds);
            report.holds_effects = holds_effects;
            warning(&report, &Program::new("bank"))
        };

        assert_eq!(at(10, true), None);
        assert_eq!(at(20, false).unwrap(), "The archive is 20s behind.");
        assert_eq!(at(300, true).unwrap(), "The archive is 5m behind, and effects wait for it.");
        assert_eq!(
            [10, 20].map(|lag| effects_note(Duration::from_secs(lag)).is_some()),
            [false, true]
        );
    }
}
