//! Reads a line back, to prove that it can be restored. That needs no disk, and no types of the application.

use super::{
    base_reader::BaseReader,
    catalog::{Catalog, Cut},
    error::{ArchiveError, Cause, Result},
    log_reader::LogReader,
    names::{Base, Point},
    objects::Archive,
};

/// Reads each base of the catalog and the log behind it. Returns all damage that it has found.
///
/// # Errors
/// The store fails, or a key is missing.
pub async fn verify(archive: &Archive, catalog: &Catalog) -> Result<Vec<ArchiveError>> {
    let mut damage = Vec::new();
    for (index, base) in catalog.bases.iter().enumerate() {
        damage.extend(only_damage(prove_base(archive, catalog, base).await)?);

        let next = catalog.bases.get(index + 1).map(|next| next.end);
        damage.extend(only_damage(prove_log(archive, catalog, base.end, next).await)?);
    }
    Ok(damage)
}

/// Separates what a proof has found from what has kept it from running.
pub(super) fn only_damage(result: Result<()>) -> Result<Option<ArchiveError>> {
    match result {
        Err(error) if error.cause == Cause::Damaged => Ok(Some(error)),
        other => other.map(|()| None),
    }
}

pub(super) async fn prove_base(archive: &Archive, catalog: &Catalog, base: &Base) -> Result<()> {
    BaseReader::new(archive, catalog.line, *base).finish().await.map(drop)
}

/// Reads the log from `start` to the `next` base, or to its end. A gap is no damage, unless it was not always there.
pub(super) async fn prove_log(
    archive: &Archive,
    catalog: &Catalog,
    start: Point,
    next: Option<Point>,
) -> Result<()> {
    let reach = catalog.reach(start);
    let goal = next.filter(|next| next.op <= reach.op).unwrap_or(reach);

    let mut log = LogReader::new(archive, catalog, start, Cut::Op(goal.op));
    let mut has_met_goal = start == goal;
    while let Some(entries) = log.next().await? {
        has_met_goal |= entries.iter().any(|entry| Point::after(entry) == goal);
    }

    let what = format!("the log of line {}", catalog.line);
    if !has_met_goal {
        let fault = format!("does not lead to the base of {goal}, so two groups have written it");
        return Err(ArchiveError::damaged(&what, fault));
    }
    if Some(goal) != next && catalog.has_lost_chunk_after(log.end()) {
        let fault = format!(
            "is missing the object after {}. Check that no lifecycle rule or script deletes objects",
            log.end()
        );
        return Err(ArchiveError::damaged(&what, fault));
    }
    Ok(())
}
