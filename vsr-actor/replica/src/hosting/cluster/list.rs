//! An append-only list that grows through a shared reference. Its elements never move.

use std::{iter::successors, sync::OnceLock};

/// A list with at least one value.
pub(super) struct List<T> {
    value: T,
    next: OnceLock<Box<List<T>>>,
}

impl<T> List<T> {
    pub(super) fn of(first: T) -> Self {
        Self { value: first, next: OnceLock::new() }
    }

    /// Appends a value and returns its index.
    pub(super) fn push(&self, value: T) -> usize {
        let (mut last, mut place, mut link) = (self, 1, Box::new(Self::of(value)));
        loop {
            // Another thread may append at the same time.
            let Err(rejected) = last.next.set(link) else { return place };
            link = rejected;
            last = last.next.get().expect("it is there, or it could be set");
            place += 1;
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        successors(Some(self), |link| link.next.get().map(|next| &**next)).map(|link| &link.value)
    }

    pub(super) fn last(&self) -> &T {
        self.iter().last().unwrap_or(&self.value)
    }
}

#[cfg(test)]
mod tests {
    use super::List;

    #[test]
    fn values_stay_where_they_are() {
        let list = List::of(5);
        let first = list.last();
        assert_eq!((list.push(6), list.push(7)), (1, 2));
        assert_eq!((*first, *list.last()), (5, 7));
        assert_eq!(list.iter().copied().collect::<Vec<_>>(), [5, 6, 7]);
    }
}
