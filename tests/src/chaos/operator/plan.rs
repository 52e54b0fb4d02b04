//! What the operator does. An operation combines a task with a circumstance, and each of its commands is
//! delivered in a random manner.

use vsr_test::Prng;

/// How the group is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Origin {
    /// All replicas start with the same list of peers.
    Founded,
    /// One replica starts alone, and the others join it.
    Grown,
    /// One replica is restored from a backup, and the others join it.
    Restored,
}

impl Origin {
    pub(super) const ALL: [Self; 3] = [Self::Founded, Self::Grown, Self::Restored];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Operation {
    pub(super) task: Task,
    pub(super) circumstance: Circumstance,
    /// Decides the details: which replicas, which addresses, and the manner of each command.
    pub(super) seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Task {
    /// Moves a replica to a free address. No flags are updated except its own `--listen`.
    Move,
    /// Makes two replicas trade addresses, by three moves.
    Swap,
    /// Replaces this many replicas, one after the other.
    Replace(usize),
    /// Removes voters and adds as many, with the commands in a random order.
    Resize,
    /// Empties a directory, starts the replica with its usual flags, and then replaces it.
    Wipe,
    /// Restores a backup at the address of a stopped member, and starts it beside the group.
    Restore,
    /// Runs `force` on a stopped member although the majority is alive.
    Force,
    /// Kills all replicas at once.
    PowerFailure,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Circumstance {
    Calm,
    /// A voter is dead, and the operator notices only when a command is refused.
    VoterDown,
    /// The primary's directory is copied before a membership change, and put back after the task.
    Rollback,
}

/// How a command is delivered first. Afterwards the operator repeats it until it succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Manner {
    Once,
    /// Twice in one pipeline.
    Repeated,
    /// To all voters at the same time, on two connections each.
    Everywhere,
    /// Directly after another membership change.
    AfterChange,
    /// Directly after `VSR.LEAD`.
    AfterHandover,
    /// The connection is closed before the reply.
    HangUp,
    /// The primary is killed before the reply.
    PrimaryKilled,
    /// The primary cannot reach its backups and freezes. They elect another primary and make another change
    /// before it wakes up.
    PrimaryStranded,
}

impl Operation {
    pub(super) fn draw(random: &mut Prng) -> Self {
        let task = match random.below(100) {
            0..10 => Task::Move,
            10..22 => Task::Swap,
            22..50 => Task::Replace(1 + random.index(2)),
            50..80 => Task::Resize,
            80..88 => Task::Wipe,
            88..94 => Task::Restore,
            94..97 => Task::Force,
            _ => Task::PowerFailure,
        };
        let circumstance = match (task, random.below(100)) {
            // The other tasks stop a voter themselves, and a second dead voter would only stop the group.
            (Task::Resize, 0..45) => Circumstance::VoterDown,
            (Task::Move | Task::Swap | Task::Replace(_) | Task::Resize, 70..) => {
                Circumstance::Rollback
            }
            _ => Circumstance::Calm,
        };
        Self { task, circumstance, seed: random.bits() }
    }
}

impl Task {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Move => "move",
            Self::Swap => "swap",
            Self::Replace(_) => "replacement",
            Self::Resize => "resize",
            Self::Wipe => "wiped directory",
            Self::Restore => "restore beside the group",
            Self::Force => "force beside the group",
            Self::PowerFailure => "power failure",
        }
    }
}

impl Manner {
    pub(super) fn draw(random: &mut Prng) -> Self {
        match random.below(100) {
            0..24 => Self::Once,
            24..32 => Self::Repeated,
            32..40 => Self::Everywhere,
            40..52 => Self::AfterChange,
            52..64 => Self::AfterHandover,
            64..72 => Self::HangUp,
            72..76 => Self::PrimaryKilled,
            // Often impossible, and then the primary is killed instead.
            _ => Self::PrimaryStranded,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Once => "plain command",
            Self::Repeated => "repeated command",
            Self::Everywhere => "command to all",
            Self::AfterChange => "command after a change",
            Self::AfterHandover => "command after a handover",
            Self::HangUp => "closed connection",
            Self::PrimaryKilled => "killed primary",
            Self::PrimaryStranded => "stranded primary",
        }
    }
}

/// A step of [`Task::Resize`]. Newcomers are numbered from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResizeStep {
    Remove,
    Add(usize),
    Promote(usize),
}

/// Returns steps that exchange some of `size` voters. One voter always remains, and at most `spare` extra
/// processes run.
pub(super) fn resize_steps(random: &mut Prng, size: usize, spare: usize) -> Vec<ResizeStep> {
    let count = 1 + random.index(size - 1);
    let (mut removed, mut added, mut promoted) = (0, 0, 0);
    let mut steps = Vec::new();
    while steps.len() < 3 * count {
        match random.below(4) {
            0 | 1 if removed < count => {
                steps.push(ResizeStep::Remove);
                removed += 1;
            }
            2 if added < count && added < removed + spare => {
                steps.push(ResizeStep::Add(added));
                added += 1;
            }
            3 if promoted < added => {
                steps.push(ResizeStep::Promote(promoted));
                promoted += 1;
            }
            _ => {}
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn a_seed_decides_the_operations_and_every_kind_is_drawn() {
        let draw = |seed| {
            let mut random = Prng::new(seed);
            (0..300)
                .map(|_| (Operation::draw(&mut random), Manner::draw(&mut random)))
                .collect::<Vec<_>>()
        };
        assert_eq!(draw(7), draw(7));
        assert_ne!(draw(7), draw(8));
        let kinds: BTreeSet<_> = draw(7)
            .iter()
            .map(|(it, _)| format!("{} {:?}", it.task.name(), it.circumstance))
            .collect();
        let manners: BTreeSet<_> = draw(7).iter().map(|(_, manner)| manner.name()).collect();
        assert_eq!((kinds.len(), manners.len()), (13, 8), "{kinds:?} {manners:?}");
    }

    #[test]
    fn a_resize_keeps_a_voter_and_ends_with_the_same_size() {
        let mut sizes = BTreeSet::new();
        for seed in 0..500 {
            let (mut voters, mut learners) = (5, BTreeSet::new());
            for step in resize_steps(&mut Prng::new(seed), 5, 2) {
                match step {
                    ResizeStep::Remove => voters -= 1,
                    ResizeStep::Add(newcomer) => assert!(learners.insert(newcomer)),
                    ResizeStep::Promote(newcomer) => {
                        assert!(learners.remove(&newcomer));
                        voters += 1;
                    }
                }
                assert!(voters + learners.len() <= 7, "seed {seed}");
                sizes.insert(voters);
            }
            assert_eq!((voters, learners.len()), (5, 0), "seed {seed}");
        }
        assert_eq!(sizes, (1..=7).collect());
    }
}
