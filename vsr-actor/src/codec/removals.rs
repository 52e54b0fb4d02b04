//! Matches the paths of fields with the removals that a type has declared.

/// Whether a declaration such as `note` or `lines.note` names the field at `path`. It may leave out
/// any name but the last, because a path also has variants and the keys of maps.
pub(super) fn declares(declaration: &str, path: &[&[u8]]) -> bool {
    let Some((last, outer)) = path.split_last() else { return false };
    // A stored name may contain dots itself.
    if declaration.as_bytes() == *last {
        return true;
    }

    let mut names = declaration.rsplit('.').map(|name| name.trim_end_matches("[]").as_bytes());
    let mut outer = outer.iter().rev();
    names.next() == Some(*last) && names.all(|name| outer.any(|found| *found == name))
}

/// Whether the field at `path`, or one around it, is among the `removed`.
pub(super) fn is_removed(removed: &[&str], path: &[&[u8]]) -> bool {
    let covers =
        |declaration: &&str| (1..=path.len()).any(|end| declares(declaration, &path[..end]));
    removed.iter().any(covers)
}
