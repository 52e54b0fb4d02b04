//! What the inference remembers of one operation.

use crate::{
    actors::{
        model::{Encoded, value::encoded_checked},
        workflow_data::control::encoded,
        workflows::replay::Moment,
    },
    codec,
};
use serde::{Serialize, de::DeserializeOwned};

pub(in crate::actors::workflows::replay) type StandIn = fn() -> Option<Encoded>;

#[derive(Clone)]
pub(in crate::actors::workflows::replay) struct Clues {
    /// The name of the Rust type of its value.
    pub(super) value_type: &'static str,
    /// Whether it has only returned the outcome of an earlier run of its undo action.
    pub(super) is_from_earlier_run: bool,
    /// Makes up a value with which a trial can continue.
    pub(super) stand_in: StandIn,
    /// How often its undo action had called `cx.now()` before.
    pub(super) times_read: usize,
    pub(super) taken_at: Option<Moment>,
}

pub(in crate::actors::workflows) fn stand_in<T: Serialize + DeserializeOwned>() -> Option<Encoded> {
    // No sample can be made of a type that takes anything, such as a JSON value.
    let sample = codec::sample::<T>().or_else(|| encoded(&()).decode().ok())?;
    encoded_checked(&sample).ok()
}
