//! Clusters, nodes and supervisors.

mod builder;
mod groups;
mod restarts;
mod stored_groups;
mod supervisor;
