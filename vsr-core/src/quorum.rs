//! Quorum sizes and sets of replicas. Votes are counted as sets, so a duplicate counts once (rule A3).

/// Replicas by their position in the membership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct ReplicaSet(u64);

impl ReplicaSet {
    pub(crate) fn insert(&mut self, index: usize) {
        self.0 |= 1 << index;
    }

    pub(crate) fn contains(self, index: usize) -> bool {
        self.0 & 1 << index != 0
    }

    pub(crate) fn len(self) -> usize {
        self.0.count_ones() as usize
    }
}

/// Returns how many replicas are needed to commit, to leave a view, or to confirm a read. It depends on the
/// membership, never on which replicas are connected (rule A6).
pub(crate) fn quorum(replicas: usize) -> usize {
    replicas / 2 + 1
}

/// Returns the smallest number of replicas that intersects every quorum. Their logs together contain every
/// committed operation. In an even group this is half, which is less than a quorum.
pub(crate) fn logs_needed(replicas: usize) -> usize {
    replicas - quorum(replicas) + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_enough_for_a_view_meet_every_quorum() {
        for replicas in 1..=64 {
            assert!(logs_needed(replicas) + quorum(replicas) > replicas);
            assert!(2 * quorum(replicas) > replicas, "two halves of a group never both decide");
        }
        assert_eq!([1, 2, 3, 4, 5, 6].map(logs_needed), [1, 1, 2, 2, 3, 3]);
    }
}
