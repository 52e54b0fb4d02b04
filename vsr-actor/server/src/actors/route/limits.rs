//! Answers `actors limits`.

use crate::actors::{json, protocol::Outcome, table};
use serde_json::Value;
use vsr_actor::actors::{ActorLimits, ActorSystem, DiskLimits};

/// Applies the changes, if there are any, and returns the table of the limits.
pub(super) async fn limits(
    system: &ActorSystem,
    (limits, disk_limits): (ActorLimits, DiskLimits),
    changes: Vec<(String, String)>,
) -> Outcome<String> {
    let mut groups = [serde_json::to_value(limits)?, serde_json::to_value(disk_limits)?];
    for (name, text) in &changes {
        let Some(field) = groups.iter_mut().find_map(|fields| fields.get_mut(name.replace('-', "_"))) else {
            return Err(
                format!("there is no limit {}: `actors limits` lists them", json::string(name)).into()
            );
        };
        let invalid = |wanted| format!("{name} cannot be {}: give {wanted}", json::string(text));
        *field = if field.is_number() {
            text.parse::<u64>().map_err(|_| invalid("a whole number"))?.into()
        } else {
            let duration = humantime::parse_duration(text).map_err(|_| invalid("a duration such as 12h"))?;
            humantime::format_duration(duration).to_string().into()
        };
    }

    let new = serde_json::from_value(groups[0].clone())?;
    let new_for_disk = serde_json::from_value(groups[1].clone())?;
    if new != limits {
        system.set_limits(new).await?;
    }
    if new_for_disk != disk_limits {
        system.set_disk_limits(new_for_disk).await?;
    }

    let line = |(name, value): (&String, &Value)| {
        vec![name.clone(), value.as_str().map_or_else(|| value.to_string(), Into::into)]
    };
    Ok(table::columns(&groups.iter().filter_map(Value::as_object).flatten().map(line).collect::<Vec<_>>()))
}
