//! Clusters, nodes and supervisors.

mod groups;
mod restarts;
mod stored_groups;
mod supervisor;
