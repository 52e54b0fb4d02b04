//! A client that was generated from the released OpenAPI document keeps working.

use crate::{
    released::{LATEST, RELEASES, fixture},
    shop::{Shop, json},
};
use serde_json::{Value, json};

fn released(release: &str) -> Value {
    serde_json::from_str(&std::fs::read_to_string(fixture(release, "openapi.json")).unwrap())
        .unwrap()
}

/// Returns the places at which `current` has lost or changed something, or requires more.
fn breaks(released: &Value, current: &Value, place: &str) -> Vec<String> {
    let is_kept = match (released, current) {
        (Value::Object(_), Value::Object(_)) if released["required"] != current["required"] => {
            false
        }
        (Value::Object(fields), Value::Object(_)) => {
            let is_prose =
                |name: &str| ["description", "summary"].contains(&name) && fields[name].is_string();
            return fields
                .iter()
                .filter(|(name, _)| !is_prose(name))
                .flat_map(|(name, value)| breaks(value, &current[name], &format!("{place} {name}")))
                .collect();
        }
        (Value::Array(before), Value::Array(now)) => {
            let required =
                |items: &[Value]| items.iter().filter(|item| item["required"] == true).count();
            let is_present = |old| now.iter().any(|new| breaks(old, new, place).is_empty());
            before.iter().all(is_present) && required(before) == required(now)
        }
        _ => released == current,
    };
    if is_kept { Vec::new() } else { vec![place.trim().into()] }
}

#[test]
fn the_gateway_offers_all_that_the_releases_did() {
    let (shop, _server) = Shop::small();
    let current = json(shop.ports(0)[3], "/openapi.json").unwrap();
    for release in RELEASES {
        assert_eq!(breaks(&released(release), &current, ""), [""; 0], "{release}");
    }
}

#[test]
fn a_lost_route_and_a_new_required_parameter_are_breaks() {
    let mut changed = released(LATEST);
    changed["paths"]["/order/begin"] = changed["paths"]["/order/start"].take();
    let parameters = changed["paths"]["/order/result"]["get"]["parameters"].as_array_mut().unwrap();
    parameters.push(json!({ "name": "tenant", "in": "query", "required": true }));
    assert_eq!(
        breaks(&released(LATEST), &changed, ""),
        ["paths /order/result get parameters", "paths /order/start"]
    );
}
