//! The request for a page of actors, and its answer.

use super::range::Range;
use crate::actors::model::{Encoded, Position};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) struct Search {
    pub(in crate::actors) type_name: SmolStr,
    pub(in crate::actors) source: Source,
    pub(in crate::actors) select: Select,
    pub(in crate::actors) after: Option<Encoded>,
    pub(in crate::actors) limit: usize,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(in crate::actors) is_partial: bool,
}

/// Which actors a page has.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) enum Source {
    /// It need not exist.
    One(SmolStr),
    All,
    Index(SmolStr, Range),
}

/// What a page has of each actor.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) enum Select {
    Key,
    State,
    Query(SmolStr, Encoded),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) struct Rows {
    pub(in crate::actors) rows: Vec<(String, Encoded)>,
    pub(in crate::actors) next: Option<Encoded>,
    pub(in crate::actors) position: Position,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(in crate::actors) missing: Vec<String>,
}
