//! Answers `actors limits`.

use crate::actors::{json, protocol::Outcome, table};
use serde_json::Value;
use vsr_actor::actors::{ActorSystem, Stats};

/// Applies the changes, if there are any, and returns the table of the limits.
pub(super) async fn change(
    system: &ActorSystem,
    stats: &Stats,
    changes: &[(String, String)],
) -> Outcome {
    // As JSON, the limits can be found by name, so a new limit needs no code here.
    let mut actor_fields = serde_json::to_value(stats.limits)?;
    let mut disk_fields = serde_json::to_value(stats.disk_limits)?;
    for (name, text) in changes {
        let key = name.replace('-', "_");
        let field = actor_fields.get_mut(&key).or(disk_fields.get_mut(&key)).ok_or_else(|| {
            format!("there is no limit {}: `actors limits` lists them", json::string(name))
        })?;
        *field = parse_like(field, text)
            .map_err(|wanted| format!("{name} cannot be {}: give {wanted}", json::string(text)))?;
    }

    // Decode both before storing either, so that a value that does not fit its field changes nothing.
    let actor_limits = serde_json::from_value(actor_fields.clone())?;
    let disk_limits = serde_json::from_value(disk_fields.clone())?;
    if actor_limits != stats.limits {
        system.set_limits(actor_limits).await?;
    }
    if disk_limits != stats.disk_limits {
        system.set_disk_limits(disk_limits).await?;
    }

    let fields = [&actor_fields, &disk_fields].into_iter().filter_map(Value::as_object).flatten();
    let lines: Vec<_> = fields.map(|(name, value)| vec![name.clone(), cell(value)]).collect();
    Ok(table::columns(&lines).into())
}

/// Parses a value of the same kind as `current`. The error names that kind.
fn parse_like(current: &Value, text: &str) -> Result<Value, &'static str> {
    if current.is_number() {
        return text.parse::<u64>().map(Value::from).map_err(|_| "a whole number");
    }

    let duration = humantime::parse_duration(text).map_err(|_| "a duration such as 12h")?;
    Ok(humantime::format_duration(duration).to_string().into())
}

fn cell(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        number => number.to_string(),
    }
}
