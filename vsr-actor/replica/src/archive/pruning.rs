//! Deletes what the retention no longer needs, or a whole line.

use super::{
    base_reader::BaseReader,
    error::Result,
    names::{BASES, LOG, Line, MARKS, PARTS, PROOFS, op_in},
    objects::Archive,
    store::PAGE_OBJECTS,
};
use crate::util::{bugs::Bug, tasks::Tasks};

/// The deletions in flight.
const CONCURRENCY: usize = 16;

/// Markers go first, so that every base which is listed has its parts and its log (A9).
const ORDER: [&str; 3] = [BASES, PARTS, LOG];

/// Deletes all that no restore to a time since `oldest` needs.
///
/// It keeps the newest base up to that time which can be read back, and all behind it.
pub(super) async fn prune(archive: &Archive, line: Line, oldest: u64) -> Result<()> {
    let bases = archive.bases(line).await?;
    for base in bases.iter().rev().filter(|base| base.end.time <= oldest) {
        let op = base.end.op + u64::from(Bug::PruneLastBase.is_planted());
        // The chunk that ends at the base is obsolete too. An idle group would keep its erased data forever.
        let is_obsolete = |kind: &str, name: &str| {
            op_in(name).is_some_and(|own| own < op || own == op && kind == LOG)
        };
        if !has_any(archive, line, &is_obsolete).await? {
            break;
        }

        match BaseReader::new(archive, line, *base).finish().await {
            Ok(_) => {
                for kind in ORDER {
                    delete_leading(archive, line, kind, &is_obsolete).await?;
                }
                break;
            }
            Err(error) if error.cause == super::Cause::Unavailable => return Err(error),
            Err(error) => {
                tracing::warn!(target: "vsr::archive", "nothing is pruned below the base of {}: {error}", base.end)
            }
        }
    }
    Ok(())
}

/// Deletes a line. If this is interrupted, the line is still listed, so that it can be repeated.
///
/// # Errors
/// The store fails.
pub async fn forget(archive: &Archive, line: Line) -> Result<()> {
    for kind in ORDER.into_iter().chain([PROOFS]) {
        delete_leading(archive, line, kind, &|_, _| true).await?;
    }

    let prefix = format!("{line}-");
    let own =
        |listed: &super::Listed| listed.name.starts_with(&prefix).then(|| listed.name.clone());
    delete_all(archive, MARKS, archive.parsed(MARKS, String::new(), own).await?).await
}

/// Takes the kind of an object, and its name.
type Filter<'a> = dyn Fn(&str, &str) -> bool + Sync + 'a;

async fn has_any(archive: &Archive, line: Line, is_obsolete: &Filter<'_>) -> Result<bool> {
    for kind in ORDER {
        let page = archive.page(&line.folder(kind), "").await?;
        if page.iter().any(|listed| is_obsolete(kind, &listed.name)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Deletes the obsolete objects, which precede the others.
async fn delete_leading(
    archive: &Archive,
    line: Line,
    kind: &str,
    is_obsolete: &Filter<'_>,
) -> Result<()> {
    let folder = &line.folder(kind);
    let mut after = String::new();
    let mut count = 0;
    loop {
        let page = archive.page(folder, &after).await?;
        let is_full = page.len() == PAGE_OBJECTS;
        let names = page.into_iter().map(|listed| listed.name);
        let names: Vec<_> = names.filter(|name| is_obsolete(kind, name)).collect();
        let Some(last) = names.last().cloned() else { return Ok(()) };

        count += names.len() as u64;
        delete_all(archive, folder, names).await?;
        (archive.progress)("deleting objects", count, 0);
        if !is_full {
            return Ok(());
        }
        after = last;
    }
}

async fn delete_all(archive: &Archive, folder: &str, names: Vec<String>) -> Result<()> {
    for batch in names.chunks(CONCURRENCY) {
        let mut deletions = Tasks::new();
        for name in batch {
            let archive = archive.clone();
            let name = format!("{folder}/{name}");
            deletions.spawn(async move { archive.delete(&name).await });
        }
        while let Some(deleted) = deletions.join_next().await {
            deleted
                .map_err(|error| super::ArchiveError::refused(format!("a deletion {error}")))??;
        }
    }
    Ok(())
}
