//! The table from tenants to groups, which the router and the servers read.
//!
//! It is a list and not a hash, because a hash would move tenants when a group is added.

use crate::values::{NAME_RULE, is_name};
use axum::http::uri::Authority;
use serde::Deserialize;
use std::{collections::HashMap, str::FromStr};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Group {
    pub name: String,
    /// The URL of its gateway, for the router.
    pub gateway: String,
    /// The addresses of its client ports, for the sagas.
    pub clients: Vec<String>,
    pub tenants: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    group: Vec<Group>,
}

#[derive(Debug, Default)]
pub struct Table {
    groups: Vec<Group>,
    /// The index of each tenant's group.
    owners: HashMap<String, usize>,
}

impl Table {
    pub(crate) fn groups(&self) -> &[Group] {
        &self.groups
    }

    pub(crate) fn group_of(&self, tenant: &str) -> Option<&Group> {
        self.owners.get(tenant).map(|index| &self.groups[*index])
    }

    fn add(&mut self, group: Group) -> Result<(), String> {
        if self.groups.iter().any(|other| other.name == group.name) {
            return Err("another group has this name: rename one".into());
        }
        check_addresses(&group)?;

        let shares_an_address = |other: &&Group| {
            let has_client = |address| other.clients.contains(address);
            other.gateway == group.gateway || group.clients.iter().any(has_client)
        };
        if let Some(other) = self.groups.iter().find(shares_an_address) {
            return Err(format!("an address is also that of {}: give each its own", other.name));
        }

        for tenant in &group.tenants {
            if !is_name(tenant) {
                return Err(format!("the tenant {tenant:?} must have {NAME_RULE}"));
            }
            if self.owners.insert(tenant.clone(), self.groups.len()).is_some() {
                return Err(format!("the tenant {tenant} is listed twice: keep it in one group"));
            }
        }

        self.groups.push(group);
        Ok(())
    }
}

impl FromStr for Table {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let file: File = toml::from_str(text).map_err(|error| error.to_string())?;
        if file.group.is_empty() {
            return Err("it has no group: add a [[group]]".into());
        }

        let mut table = Self::default();
        for group in file.group {
            let name = group.name.clone();
            table.add(group).map_err(|reason| format!("in the group {name}, {reason}"))?;
        }
        Ok(table)
    }
}

fn check_addresses(group: &Group) -> Result<(), String> {
    let host = group.gateway.strip_prefix("https://").or(group.gateway.strip_prefix("http://"));
    if host.and_then(parse_address).is_none() {
        return Err("`gateway` must be a URL without a path, such as https://east.example".into());
    }

    let has_port = |text: &String| parse_address(text).is_some_and(|found| found.port().is_some());
    if group.clients.is_empty() || !group.clients.iter().all(has_port) {
        return Err("`clients` must list at least one address, each as HOST:PORT".into());
    }
    Ok(())
}

/// Accepts only `HOST` and `HOST:PORT`. `Authority` also takes a user, an empty host, and any text as a port.
fn parse_address(text: &str) -> Option<Authority> {
    let address: Authority = text.parse().ok()?;
    let port = address.port_u16().map(|port| format!(":{port}")).unwrap_or_default();

    let is_plain = !address.host().is_empty() && text == format!("{}{port}", address.host());
    is_plain.then_some(address)
}
