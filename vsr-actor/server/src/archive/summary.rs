//! Describes a line of an archive from its listing.

use super::moment::with_age;
use indicatif::HumanBytes;
use std::collections::BTreeSet;
use vsr_actor::archive::{Catalog, KeyId, Point};

/// Returns a heading, and an indented row for each fact.
pub(crate) fn describe(catalog: &Catalog) -> String {
    let mut rows = ranges(catalog);
    rows.extend(catalog.end().map(|end| ("last change", with_age(end.time))));
    rows.push(("last proof", catalog.proved_at.map_or_else(|| "none".into(), with_age)));
    rows.push(("size", size(catalog)));
    rows.extend(keys(catalog).map(|ids| ("keys", ids)));

    let rows: String = rows.iter().map(|(label, text)| format!("  {label:<13}{text}\n")).collect();
    format!("line {}\n{rows}", catalog.line)
}

fn ranges(catalog: &Catalog) -> Vec<(&'static str, String)> {
    let ranges = catalog.ranges();
    if ranges.is_empty() {
        return vec![("restorable", "nothing, because it has no base yet".into())];
    }

    let mut rows = Vec::new();
    for range in ranges {
        rows.push(("restorable", format!("from {} to {}", range.start, range.end)));
        if catalog.end() != Some(range.end) {
            rows.push(("gap", why_gap(catalog, range.end).into()));
        }
    }
    rows
}

fn why_gap(catalog: &Catalog, end: Point) -> &'static str {
    if catalog.has_lost_chunk_after(end) {
        "an object of the log was deleted: check that no lifecycle rule or script deletes objects"
    } else {
        "the replicas could not write the archive for a while"
    }
}

fn size(catalog: &Catalog) -> String {
    let of_bases = catalog.bases.iter().map(|base| base.bytes).fold(0, u64::saturating_add);
    let of_log = catalog.chunks.iter().map(|chunk| chunk.bytes).fold(0, u64::saturating_add);
    format!(
        "{} of log, and {} in {} base{} before compression",
        HumanBytes(of_log),
        HumanBytes(of_bases),
        catalog.bases.len(),
        if catalog.bases.len() == 1 { "" } else { "s" },
    )
}

pub(super) fn keys_of(catalog: &Catalog) -> BTreeSet<KeyId> {
    let of_log = catalog.chunks.iter().map(|chunk| chunk.key);
    catalog.bases.iter().map(|base| base.key).chain(of_log).collect()
}

fn keys(catalog: &Catalog) -> Option<String> {
    let ids: Vec<_> = keys_of(catalog).iter().map(ToString::to_string).collect();
    (!ids.is_empty()).then(|| ids.join(", "))
}
