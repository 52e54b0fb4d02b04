//! The directories within that of a log, which are made when its replica is forced to be a group.

/// The new group, while it is made.
pub(super) const UNFINISHED: &str = "forced.new";
/// The new group is whole. The files beside it are the old ones.
pub(super) const WHOLE: &str = "forced";
/// The old files are aside. Those beside it are the new ones.
pub(super) const ARRIVING: &str = "forced.arriving";
/// The old files.
pub(super) const ASIDE: &str = "before-";

/// Whether it is one of the directories.
pub(super) fn is_below(name: &str) -> bool {
    [UNFINISHED, WHOLE, ARRIVING].contains(&name) || name.starts_with(ASIDE)
}
