//! What the admin port knows about the sender of a request.
//!
//! All operators share one secret, so a name is only a claim. It travels in the URL, as in `/actors?operator=ada`,
//! because replicas of earlier releases ignore a query, but refuse an unknown field in the body.

use std::{env, fmt, net::IpAddr};

const PARAMETER: &str = "operator=";
const NAME_CHARS_MAX: usize = 64;

/// It displays as `ada (name not verified) from 127.0.0.1 with the admin token`.
#[derive(Debug)]
pub(crate) struct Operator {
    name: String,
    address: IpAddr,
    /// Describes the secret that the port has checked.
    credential: Option<&'static str>,
}

impl Operator {
    pub(crate) fn new(
        query: Option<&str>,
        address: IpAddr,
        credential: Option<&'static str>,
    ) -> Self {
        let mut parameters = query.unwrap_or_default().split('&');
        let claimed = parameters.find_map(|parameter| parameter.strip_prefix(PARAMETER));
        let name = plain_name(&percent_decoded(claimed.unwrap_or_default()));
        Self { name, address, credential }
    }

    /// Returns the query with which a command names the user who runs it.
    pub(crate) fn own_query() -> String {
        let variables = ["SUDO_USER", "USER", "USERNAME"];
        let name = variables.into_iter().find_map(|variable| env::var(variable).ok());
        let name = plain_name(&name.unwrap_or_default());

        let encoded: String = name.bytes().map(|byte| format!("%{byte:02X}")).collect();
        format!("{PARAMETER}{encoded}")
    }
}

impl fmt::Display for Operator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name.as_str() {
            "" => write!(f, "an operator")?,
            name => write!(f, "{name} (name not verified)")?,
        }
        write!(f, " from {} with {}", self.address, self.credential.unwrap_or("no token"))
    }
}

/// Reduces a name to one word, so that it cannot imitate the facts that follow it.
fn plain_name(name: &str) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "@.-+'".contains(letter);
    let letters = name.trim().chars().take(NAME_CHARS_MAX);
    letters.map(|letter| if is_plain(letter) { letter } else { '_' }).collect()
}

fn percent_decoded(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let (digits, rest) = part.split_at_checked(2).unwrap_or(("", part));
        bytes.push(u8::from_str_radix(digits, 16).unwrap_or(b'%'));
        bytes.extend(rest.bytes());
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
