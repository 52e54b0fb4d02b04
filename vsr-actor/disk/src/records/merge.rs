//! Lays sorted changes over sorted records.

use crate::Change;
use std::{cmp::Ordering, iter};

/// Changes in the order of their keys.
pub type Changes<'a, E> = Box<dyn Iterator<Item = Result<Change, E>> + Send + 'a>;

/// Merges two sorted lists. For a key that both have, `newer` wins. Deletions stay in the list.
pub fn merge<'a, E: Send + 'a>(
    newer: impl Iterator<Item = Change> + Send + 'a,
    older: Changes<'a, E>,
) -> Changes<'a, E> {
    let mut newer = newer.peekable();
    let mut older = older.peekable();

    Box::new(iter::from_fn(move || {
        let order = match (newer.peek(), older.peek()) {
            (Some((new, _)), Some(Ok((old, _)))) => new.cmp(old),
            (Some(_), None) => Ordering::Less,
            // An error comes first, because the key that it hides is unknown.
            (None, _) | (_, Some(Err(_))) => Ordering::Greater,
        };

        match order {
            Ordering::Less => newer.next().map(Ok),
            Ordering::Equal => {
                older.next();
                newer.next().map(Ok)
            }
            Ordering::Greater => older.next(),
        }
    }))
}
