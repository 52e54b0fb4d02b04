//! The types with which a command or the page changes many workflows.
//!
//! The client first collects a [`Selection`], and asks the operator. It then sends back exactly those targets, so a
//! workflow that has come to match the filter meanwhile is left alone.

use super::filter::Filter;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An action for the workflows of one type that match a filter.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BulkChange {
    pub(crate) name: String,
    pub(crate) filter: Filter,
    pub(crate) action: BulkAction,
}

/// Any other answer states a fact about one saga, and so has no variant.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum BulkAction {
    AnswerRetry { note: String },
    AnswerCatchUp { note: String },
    Question,
    Cancel,
    Signal { value: String, idempotency_key: String },
    Retry,
    Resolve { note: String },
}

/// One workflow as it was counted.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Target {
    pub(crate) key: String,
    /// Tells it from a later workflow with the same key.
    pub(crate) started_at: String,
    pub(crate) question: Option<u64>,
    pub(crate) signal_wait: Option<u32>,
}

/// The keys of workflows, by a reason that applies to them.
pub(crate) type KeysByReason = BTreeMap<String, Vec<String>>;

/// One page of the workflows that match a filter.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Selection {
    /// Each batch fits into one request.
    pub(crate) batches: Vec<Vec<Target>>,
    pub(crate) skipped: KeysByReason,
    /// What the operator should know before confirming.
    pub(crate) consequence: String,
}

/// What has become of one batch.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct BatchReport {
    pub(crate) done: usize,
    pub(crate) skipped: KeysByReason,
    pub(crate) failed: KeysByReason,
}
