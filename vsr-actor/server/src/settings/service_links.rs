//! Recognises the variables that Kubernetes sets for each Service, and Docker for each linked container.
//!
//! Their names alone prove nothing: `BANK_HTTP_PORT` may be the setting `--http-port`, or belong to a Service
//! `bank-http`. So a variable must also have the value that a service would give it.

use std::{ffi::OsString, net::SocketAddr};

pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// Returns whether the variable `name` describes a service.
pub(super) fn is_of_service(name: &str, variables: Variables<'_>) -> bool {
    let text = |name: &str| variables(name)?.into_string().ok();
    let link = |name: &str| {
        let url = text(name)?;
        let address =
            ["tcp://", "udp://", "sctp://"].iter().find_map(|scheme| url.strip_prefix(scheme))?;
        address.parse::<SocketAddr>().ok().filter(|address| !address.ip().is_unspecified())
    };
    let link_at = |service: &str, port: &str| {
        ["TCP", "UDP", "SCTP"]
            .iter()
            .find_map(|protocol| link(&format!("{service}_PORT_{port}_{protocol}")))
    };
    // The container's own variables may have overridden the first of these.
    let first_link = |service: &str| {
        link(&format!("{service}_PORT"))
            .or_else(|| link_at(service, &text(&format!("{service}_SERVICE_PORT"))?))
    };
    let Some(value) = text(name) else { return false };
    if let Some(service) = name.strip_suffix("_SERVICE_HOST") {
        first_link(service).is_some_and(|address| value.parse() == Ok(address.ip()))
    } else if let Some(service) = name.strip_suffix("_NAME").filter(|_| value.starts_with('/')) {
        let alias = value.rsplit('/').next().unwrap_or_default().replace('-', "_");
        alias.eq_ignore_ascii_case(service) && first_link(service).is_some()
    } else {
        name.ends_with("_PORT") && link(name).is_some()
            || name
                .rsplit_once("_SERVICE_PORT")
                .is_some_and(|(service, _)| link_at(service, &value).is_some())
    }
}
