//! Decides whether the clients that accept the current certificate would accept its replacement.
//!
//! The server does not know which CAs its clients trust, or by which names they connect. The current
//! certificate stands in for both.

use std::time::SystemTime;
use vsr_actor::pki::Certificate;

/// Returns why clients would reject `new`, as a phrase that follows "the certificate". Both chains start with
/// their leaf.
pub(super) fn objection(
    current: &[Certificate],
    new: &[Certificate],
    authorities: &[Certificate],
    now: SystemTime,
) -> Option<String> {
    // Only the CA file has changed, which must take effect whatever the state of the certificate.
    if new == current {
        return None;
    }
    let (current, new) = (path(current), path(new));
    let (&old_leaf, &leaf) = (current.first()?, new.first()?);
    let &top = current.last()?;
    if let Some(why) = leaf.invalid_at(now) {
        return Some(why);
    }
    if !leaf.is_for_servers() {
        return Some(
            "does not allow server authentication: add serverAuth to its extendedKeyUsage".into(),
        );
    }
    if let Some(why) = new.iter().find_map(|it| it.invalid_at(now)) {
        return Some(format!("comes with a CA certificate that {why}"));
    }
    // Clients trust a root as it is, whatever its extensions.
    if new[1..].iter().any(|it| !it.is_authority() && !it.names_as_issuer(it)) {
        return Some("was issued by a certificate that is not a CA".into());
    }
    // If the current chain does not verify either, its algorithm is one that only the clients know.
    let verifies =
        |chain: &[&Certificate]| chain.windows(2).all(|pair| pair[0].is_signed_by(pair[1]));
    if !verifies(&new) && verifies(&current) {
        return Some(
            "has a signature that does not verify with the CA certificate that comes with it"
                .into(),
        );
    }
    // Clients reject an expired certificate anyway, so there is nothing left to protect.
    if old_leaf.invalid_at(now).is_some() {
        return None;
    }
    let names = leaf.names();
    let has_known_issuer = |it: &&Certificate| {
        it.has_issuer_of(top) || authorities.iter().any(|authority| it.is_signed_by(authority))
    };
    // Clients pin a self-signed certificate, so every replacement of one is a deliberate change of trust.
    let is_self_signed = old_leaf.names_as_issuer(old_leaf);
    let change = if let Some(lost) =
        old_leaf.names().iter().find(|old| !names.iter().any(|new| covers(new, old)))
    {
        format!("lacks the name {lost}, which the current one has")
    } else if !is_self_signed && !new.iter().any(has_known_issuer) {
        "is issued by another CA than the current one, or lacks its intermediate CA".into()
    } else if !leaf.has_known_algorithm(old_leaf) {
        "is signed with an uncommon algorithm".into()
    } else {
        return None;
    };
    Some(format!("{change}: if that is intended, restart the replica"))
}

/// Returns the leaf and its issuers in order, without the certificates that do not belong to its chain.
fn path(chain: &[Certificate]) -> Vec<&Certificate> {
    let mut path: Vec<_> = chain.first().into_iter().collect();
    while let Some(issuer) = path
        .last()
        .and_then(|last| chain.iter().find(|it| last.names_as_issuer(it) && !path.contains(it)))
    {
        path.push(issuer);
    }
    path
}

/// Returns whether a name in a certificate, which may be a wildcard, is valid for `name`.
fn covers(pattern: &str, name: &str) -> bool {
    let domain = name.split_once('.').map(|(_, domain)| domain);
    pattern == name || domain.is_some() && pattern.strip_prefix("*.") == domain
}
