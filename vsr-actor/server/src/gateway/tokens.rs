//! The file that grants routes and keys to tokens. It has only their hashes.

use parking_lot::RwLock;
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use std::{collections::HashMap, fs, path::PathBuf, sync::Arc, time::Duration};
use tracing::{error, info, warn};
use vsr_actor::{
    ReplicaId,
    pki::{Reloaded, keep_reloading},
};
use vsr_gateway::{Access, Gateway, Problem};

const STALE: &str = "vsr_gateway_tokens_stale";

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
const NAME_BYTES_MAX: usize = 128;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    token: Vec<Grant>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Grant {
    name: String,
    sha256: String,
    /// Routes that take a key.
    #[serde(default)]
    routes: Vec<String>,
    #[serde(default)]
    key_prefixes: Vec<String>,
    /// Routes that reveal all actors of a type.
    #[serde(default)]
    listings: Vec<String>,
}

/// By the hash of their token.
type Grants = HashMap<String, Vec<Grant>>;

pub(super) struct Tokens {
    path: PathBuf,
    gateway: Gateway,
    current: RwLock<Accepted>,
}

/// The last version of the file that was valid.
#[derive(Default)]
struct Accepted {
    /// `None` before the first read.
    text: Option<String>,
    grants: Grants,
}

impl Tokens {
    pub(super) fn read(path: PathBuf, gateway: &Gateway) -> Result<Arc<Self>, String> {
        let tokens = Self { path, gateway: gateway.clone(), current: RwLock::default() };
        tokens.reload().map(|_| Arc::new(tokens))
    }

    /// Returns whether the file has changed.
    fn reload(&self) -> Result<bool, String> {
        let invalid =
            |reason| format!("cannot use the --http-tokens file {}: {reason}", self.path.display());
        let text = fs::read_to_string(&self.path).map_err(|error| invalid(error.to_string()))?;
        if self.current.read().text.as_ref() == Some(&text) {
            return Ok(false);
        }

        let grants = parse(&text, &self.gateway).map_err(invalid)?;
        *self.current.write() = Accepted { text: Some(text), grants };
        Ok(true)
    }

    pub(super) async fn keep_reloaded(self: Arc<Self>, replica: ReplicaId) {
        metrics::describe_gauge!(
            STALE,
            "1 while the gateway's token file is missing or invalid, and earlier tokens stay valid."
        );
        let stale = metrics::gauge!(STALE, "replica" => replica.0.to_string());

        let report = |reloaded: Reloaded| {
            stale.set(u8::from(reloaded.is_failing));
            if reloaded.is_renewed {
                info!("the gateway has reloaded its tokens");
            }
            if let Some(reason) = reloaded.new_reason {
                error!("the gateway's earlier tokens stay valid: {reason}");
            }
        };
        keep_reloading(RELOAD_INTERVAL, move || self.reload(), report).await;
    }

    /// Returns the caller's name.
    pub(super) fn authorize(&self, access: &Access) -> Result<String, Problem> {
        // The time of the lookup depends only on the hash, which reveals nothing about a valid token.
        let hash = sha256_hex(access.bearer_token()?);
        let current = self.current.read();
        let Some(grants) = current.grants.get(&hash) else {
            return Err(Problem::unauthenticated("the token is unknown or was revoked"));
        };

        if let Some(grant) = grants.iter().find(|grant| grant.allows(access)) {
            return Ok(grant.name.clone());
        }

        let scope = if access.key.is_some() { "with this key" } else { "as a listing" };
        Err(Problem::forbidden(format!("the token has no grant for {} {scope}", access.route)))
    }
}

fn sha256_hex(token: &str) -> String {
    let hash = digest(&SHA256, token.as_bytes());
    let digits = hash.as_ref().iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

fn matches(pattern: &str, route: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == route, |start| route.starts_with(start))
}

fn parse(text: &str, gateway: &Gateway) -> Result<Grants, String> {
    // The parser's own text quotes the line, into which a token may have been pasted.
    let File { token } = toml::from_str(text).map_err(|error| {
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        format!("line {}: {}", before.filter(|byte| *byte == b'\n').count() + 1, error.message())
    })?;

    let mut grants = Grants::new();
    for grant in token {
        grant.check(gateway).map_err(|reason| format!("the token {:?}: {reason}", grant.name))?;
        let same = grants.entry(grant.sha256.to_ascii_lowercase()).or_default();
        if let Some(other) = same.first().filter(|other| other.name != grant.name) {
            return Err(format!(
                "{:?} and {:?} have the same token: give each its own",
                other.name, grant.name
            ));
        }
        same.push(grant);
    }
    Ok(grants)
}

impl Grant {
    fn allows(&self, access: &Access) -> bool {
        let has_route =
            |patterns: &[String]| patterns.iter().any(|pattern| matches(pattern, &access.route));
        match &access.key {
            Some(key) => {
                has_route(&self.routes)
                    && self.key_prefixes.iter().any(|prefix| key.starts_with(prefix))
            }
            None => has_route(&self.listings),
        }
    }

    fn check(&self, gateway: &Gateway) -> Result<(), String> {
        if !(1..=NAME_BYTES_MAX).contains(&self.name.len()) {
            return Err(format!("its name must have 1 to {NAME_BYTES_MAX} bytes"));
        }
        if self.sha256.len() != 64 || !self.sha256.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(
                "sha256 must be the 64 digits that `printf %s TOKEN | sha256sum` prints".into()
            );
        }

        if !self.routes.is_empty() && self.key_prefixes.is_empty() {
            return Err(
                r#"it has routes but no keys: add key-prefixes, or `key-prefixes = [""]` for all"#
                    .into(),
            );
        }
        if !self.listings.is_empty() && !self.key_prefixes.iter().all(String::is_empty) {
            return Err(
                "listings reveal all keys, whatever key-prefixes says: remove them, or grant them in a \
                        second [[token]] with the same name and hash"
                    .into(),
            );
        }

        let keyed = gateway.routes().filter_map(|(route, takes_key)| takes_key.then_some(route));
        self.warn_of_unmatched("routes", &self.routes, &Vec::from_iter(keyed));

        let listings =
            gateway.routes().filter_map(|(route, takes_key)| (!takes_key).then_some(route));
        self.warn_of_unmatched("listings", &self.listings, &Vec::from_iter(listings));
        Ok(())
    }

    /// Only warns, so that a rollback can start with the file of a later release.
    fn warn_of_unmatched(&self, field: &str, patterns: &[String], known: &[&str]) {
        for pattern in patterns {
            if !known.iter().any(|route| matches(pattern, route)) {
                let known = known.join(", ");
                warn!(
                    token = self.name,
                    pattern, "a grant matches none of the gateway's {field}: {known}"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_from_windows_works_and_each_mistake_is_named() {
        let entry =
            |name: &str| format!("[[token]]\nname = '{name}'\nsha256 = '{}'\n", "A".repeat(64));
        let parsed = |text: &str| parse(text, &Gateway::new(""));
        let saved = format!("\u{feff}{}", entry("ada").repeat(2).replace('\n', "\r\n"));
        assert_eq!(parsed(&saved).map(|grants| grants[&"a".repeat(64)].len()), Ok(2));
        for revoked in ["token = []", "# [[token]]", ""] {
            assert_eq!(parsed(revoked).map(|grants| grants.len()), Ok(0));
        }
        for (text, expected) in [
            (entry("ada") + "token = 'secret'", "line 4: unknown field `token`"),
            (entry("ada").replace("AA'", "secret'"), "64 digits"),
            (entry("ada") + "routes = ['*']", "add key-prefixes"),
            (entry("ada") + "listings = ['*']\nkey-prefixes = ['ada/']", "reveal all keys"),
            (entry("ada") + &entry("bob"), "the same token"),
            (entry(""), "its name"),
        ] {
            let error = parsed(&text).err().unwrap_or_default();
            assert!(error.contains(expected) && !error.contains("secret"), "{text}: {error}");
        }
    }
}
