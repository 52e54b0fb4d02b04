//! The invariants, and the means by which tests break and observe a replica.

pub(super) mod invariants;
#[cfg(feature = "inject")]
pub(super) mod test_hooks;
pub(super) mod violations;
