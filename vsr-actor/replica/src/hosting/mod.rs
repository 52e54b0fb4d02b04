//! Runs several replicas in one process: a whole group, one replica each of many groups, or supervised
//! replicas that are restarted when they fail.

pub(crate) mod cluster;
pub(crate) mod node;
pub(crate) mod supervisor;
