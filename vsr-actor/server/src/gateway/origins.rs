//! Decides which sites may call the gateway from a browser.

use crate::http::{has_own_origin, is_called_by_address, is_same_origin_to_browser, looks_proxied};
use axum::{
    Router,
    extract::Request,
    http::{
        HeaderValue, Method, Uri,
        header::{ORIGIN, RETRY_AFTER},
    },
    middleware::map_request,
};
use std::{future::ready, time::Duration};
use tower_http::cors::{AllowHeaders, CorsLayer};
use vsr_gateway::{IGNORED_FIELDS, NULL_NUMBERS, POSITION, Problem};

const PREFLIGHT_AGE: Duration = Duration::from_secs(600);

/// Without tokens, localhost is no protection from pages in a browser, or from the callers of a proxy. Not every
/// proxy can be noticed.
pub(super) fn guarded(router: Router, origins: Vec<HeaderValue>, is_open_to_all: bool) -> Router {
    router.layer(map_request(move |request: Request| {
        ready(check_origin(&request, &origins, is_open_to_all).map(|()| request))
    }))
}

fn check_origin(
    request: &Request,
    origins: &[HeaderValue],
    is_open_to_all: bool,
) -> Result<(), Problem> {
    let headers = request.headers();

    let is_vouched_for = is_open_to_all && is_same_origin_to_browser(headers);
    let is_listed = headers.get(ORIGIN).is_some_and(|origin| origins.contains(origin));
    if !has_own_origin(headers) && !is_vouched_for && !is_listed {
        return Err(Problem::forbidden(
            "the request is from a page of another site: allow that with --http-cors-origin",
        ));
    }

    if !is_open_to_all && (!is_called_by_address(headers) || looks_proxied(request)) {
        return Err(Problem::forbidden(
            "the request came through a proxy or a host name: set --http-tokens or --http-no-auth",
        ));
    }
    Ok(())
}

pub(super) fn with_cors(router: Router, origins: Vec<HeaderValue>) -> Router {
    if origins.is_empty() {
        return router;
    }

    let cors = CorsLayer::new()
        .allow_origin(origins)
        .allow_methods([Method::GET, Method::POST])
        .allow_headers(AllowHeaders::mirror_request())
        .expose_headers([RETRY_AFTER, IGNORED_FIELDS, NULL_NUMBERS, POSITION])
        .max_age(PREFLIGHT_AGE);
    router.layer(cors)
}

/// Parses the values of `--http-cors-origin`.
pub(super) fn parse(texts: &[String]) -> Result<Vec<HeaderValue>, String> {
    let invalid = |text| {
        format!("--http-cors-origin {text:?} is not one site: write it as https://shop.example")
    };
    texts.iter().map(|text| normalized(text).ok_or_else(|| invalid(text))).collect()
}

/// Returns an origin as browsers write it: in lower case, and without the default port.
fn normalized(text: &str) -> Option<HeaderValue> {
    let uri: Uri = text.to_ascii_lowercase().parse().ok()?;
    let scheme = uri.scheme_str()?;
    let authority = uri.authority()?.as_str();
    if uri.path() != "/" || authority.contains(['*', '@']) {
        return None;
    }

    let default_port = if scheme == "https" { ":443" } else { ":80" };
    let host = authority.strip_suffix(default_port).unwrap_or(authority);
    format!("{scheme}://{host}").parse().ok()
}
