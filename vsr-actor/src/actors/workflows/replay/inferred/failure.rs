//! Infers whether an undo action has failed.

use crate::actors::{
    workflow_data::journal::Kind,
    workflows::{WorkflowError, replay::history::Record},
};
use std::{any::type_name, mem::discriminant};

/// Returns whether a value is an `Err`, or `None` if it is no `Result`. The type has no bound that would tell.
pub(super) fn is_err<T>(value: &T) -> Option<bool> {
    let variant = || format!("{:?}", discriminant(value));
    let is_result =
        type_name::<T>().split('<').next() == type_name::<Result<(), ()>>().split('<').next();
    is_result.then(|| variant() == format!("{:?}", discriminant(&Err::<(), ()>(()))))
}

/// Finds the failure of an action that has returned `Ok`: its value is an actor's `Err` reply or holds one, or it has
/// never awaited an operation that has failed.
pub(super) fn overlooked_failure(
    records: &[Record],
    value_type: &str,
    is_err: Option<bool>,
) -> Option<WorkflowError> {
    records.iter().rev().find_map(|record| {
        let is_in_value = is_err.unwrap_or(value_type.contains(record.clues.value_type));
        let is_unawaited = record.first_polled_at.is_none();
        match (&record.outcome, record.refusal()) {
            (_, Some(error)) if is_in_value || is_unawaited => {
                Some(format!("{} has replied with the error {error}", record.signature).into())
            }
            (Some(Err(error)), _) if is_unawaited && record.signature.kind != Kind::Step => {
                Some(error.clone())
            }
            _ => None,
        }
    })
}
