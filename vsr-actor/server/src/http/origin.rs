//! Recognises requests that reach a local port from a page of another site, or through a proxy.

use hyper::{
    HeaderMap, Request, Version,
    header::{HOST, HeaderName, ORIGIN},
    http::uri::Authority,
};
use std::net::IpAddr;

fn value(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

/// Returns whether the `Host` header is an IP address or `localhost`. Any other name may be a DNS rebinding
/// by a page of another site.
pub(crate) fn is_called_by_address(headers: &HeaderMap) -> bool {
    let is_address =
        |host: &str| host == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let host = value(headers, HOST).and_then(|host| host.parse::<Authority>().ok());
    host.is_some_and(|host| is_address(host.host()))
}

/// Returns whether a request shows signs of a proxy. A proxy on this machine makes every request look local.
pub(crate) fn looks_proxied<B>(request: &Request<B>) -> bool {
    const NAMES: [&str; 6] =
        ["forwarded", "via", "x-real-ip", "x-client-ip", "true-client-ip", "cf-connecting-ip"];
    const PREFIXES: [&str; 3] = ["x-forwarded-", "x-original-", "x-envoy-"];
    let is_of_proxy = |name: &str| {
        NAMES.contains(&name) || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    };

    // With nothing but `proxy_pass`, nginx adds no header. Before 1.29.7, it at least uses HTTP/1.0.
    request.version() < Version::HTTP_11
        || request.headers().keys().any(|name| is_of_proxy(name.as_str()))
}

/// A proxy replaces the host, but the browser knows which site it has called. That counts only where callers are checked,
/// because a proxy would otherwise open the port to all of its own.
pub(crate) fn is_same_origin_to_browser(headers: &HeaderMap) -> bool {
    headers.get("sec-fetch-site").is_some_and(|site| site == "same-origin")
}

/// Returns whether a request comes from a page of this port, or from a client that is not a browser.
pub(crate) fn has_own_origin(headers: &HeaderMap) -> bool {
    // Images and links send no `Origin`. `none` means that the user typed the address.
    if headers.get("sec-fetch-site").is_some_and(|site| site != "same-origin" && site != "none") {
        return false;
    }

    match (value(headers, ORIGIN), value(headers, HOST)) {
        // Browsers never send an `Origin` header that is not text.
        (None, _) => !headers.contains_key(ORIGIN),
        (Some(origin), Some(host)) => {
            origin.split_once("://").is_some_and(|(_, from)| from == host)
        }
        (Some(_), None) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::header::HeaderValue;

    #[test]
    fn requests_with_a_foreign_origin_or_host_name_are_recognised() {
        let from = |host: &str, origin: Option<&str>| {
            let mut headers = HeaderMap::new();
            headers.insert(HOST, HeaderValue::from_str(host).expect("a value"));
            if let Some(origin) = origin {
                headers.insert(ORIGIN, HeaderValue::from_str(origin).expect("a value"));
            }
            has_own_origin(&headers) && is_called_by_address(&headers)
        };
        assert!(from("127.0.0.1:8400", None), "curl");
        assert!(from("127.0.0.1:8400", Some("http://127.0.0.1:8400")));
        assert!(from("localhost:8400", Some("http://localhost:8400")));
        assert!(from("[::1]:8400", Some("http://[::1]:8400")));
        assert!(!from("127.0.0.1:8400", Some("http://evil.example")));
        assert!(
            !from("127.0.0.1:8400", Some("http://127.0.0.1:9000")),
            "another program of this machine"
        );
        assert!(!from("127.0.0.1:8400", Some("null")), "a page in a sandbox, or of a file");
        assert!(
            !from("evil.example:8400", Some("http://evil.example:8400")),
            "a name that leads here"
        );
        assert!(!from("evil.example:8400", None));
    }
}
