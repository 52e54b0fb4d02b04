//! Forms a group, starts a replica from its storage, and keeps histories apart.

pub(super) mod bootstrap;
pub(super) mod force_new_group;
pub(super) mod histories;
pub(super) mod restored;
