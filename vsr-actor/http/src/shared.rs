//! The settings and the budgets that all routes of a router share.

use crate::{access::Authorize, budget::Budget, problem::ShownReason};
use schemars::{Schema, SchemaGenerator};
use vsr_actor::actors::{ActorSystem, workflows::WorkflowError};

pub(crate) type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

pub(crate) struct Shared {
    pub(crate) system: ActorSystem,
    pub(crate) authorize: Authorize,
    pub(crate) body_bytes_max: usize,
    pub(crate) is_strict: bool,
    pub(crate) reasons: Vec<Reason>,
    /// The types of workflows that have the route `result`.
    pub(crate) shown_outputs: Vec<&'static str>,
    pub(crate) bodies: Budget,
    pub(crate) answers: Budget,
}

/// A type of failure that callers of one type of workflow may see.
#[derive(Clone, Copy)]
pub(crate) struct Reason {
    pub(crate) workflow: &'static str,
    pub(crate) schema: SchemaOf,
    pub(crate) show: fn(&WorkflowError) -> Option<Box<ShownReason>>,
}
